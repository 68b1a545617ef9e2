package web

import (
	"context"
	"errors"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// TestJobsAreNamed checks that schedules whose tasks have the same kind and error can be told apart, and repaired one at a time.
func TestJobsAreNamed(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	startWorker(t, s.client, worker.Config{}, handlers{"command": func(context.Context, *worker.RawTask) error { return errors.New("exit status 1") }})
	ids := map[string]string{}
	for _, name := range []string{"dump-database", "rotate-logs"} {
		_, err := s.client.Schedules().Put(t.Context(), name, nightly(0), args("command"), client.TaskOptions(client.MaxAttempts(1)))
		must(t, err)
		ids[name], err = s.client.Schedules().Trigger(t.Context(), name)
		must(t, err)
		_, err = s.client.Wait(t.Context(), ids[name])
		must(t, err)
	}

	s.visit(t, "#/tasks")
	s.see(t, "dump-database · command")
	s.see(t, "rotate-logs · command")
	s.picture(t, "jobs-tasks")
	s.visit(t, "#/tasks/"+ids["rotate-logs"])
	s.until(t, "the schedule in the title", `document.querySelector("h1")?.innerText.startsWith("rotate-logs")`)

	s.visit(t, "#/schedules/rotate-logs")
	s.see(t, "after the tick (default)")
	s.until(t, "the run's duration", `/^[\d.]+ m?s$/.test(document.querySelector('[data-is="Duration"]')?.innerText)`)
	s.picture(t, "jobs-schedule")
	s.click(t, "Edit")
	s.see(t, "also delays the report that no worker has started a run")
	s.picture(t, "jobs-form")
	s.press(t, kb.Escape)
	s.closed(t)

	s.visit(t, "#/dead-letters")
	s.see(t, "2 tasks with 1 cause")
	s.see(t, "Runs of dump-database (1), rotate-logs (1)")
	s.picture(t, "jobs-dead-letters")
	s.click(t, "rotate-logs")
	s.see(t, "1 task with 1 cause")
	s.clickInCause(t, "rotate-logs", "Delete")
	s.confirm(t, "Delete 1 task")
	s.inState(t, "Done")
	s.expectAPI(t, "dead-letter-groups?by_schedule=true", "r.groups.map((g) => g.schedule).join()", "dump-database")
	s.quiet(t)
}
