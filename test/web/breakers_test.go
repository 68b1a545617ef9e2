package web

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
)

func TestUnreliableService(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	eventually.Within(t, waitTimeout, "the cluster supports breakers", func() bool {
		return s.client.RequireFeatureLevel(t.Context(), 12, "breakers") == nil
	})
	s.workWithLongBackoff(t, "mail", "hooks", "codes")

	t.Run("a kind's breaker", s.checkKindBreaker)
	t.Run("a key's breaker", s.checkKeyBreaker)
	t.Run("a task's options", s.checkTaskOptions)
	t.Run("a dead letter's reason", s.checkGivingUp)
	t.Run("a schedule's options", s.checkScheduleOptions)
	s.quiet(t, "status of 400")
}

// workWithLongBackoff runs a worker for queues whose failed tasks wait for longer than the test.
func (s *site) workWithLongBackoff(t *testing.T, queues ...string) {
	t.Helper()
	weights := map[string]int{}
	for _, queue := range queues {
		s.cli(t, "queue", "set", queue, "--retry-delays", "10h")
		weights[queue] = 1
	}
	w, err := worker.New(s.client, worker.Config{Queues: weights, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	w.HandleFunc(worker.AnyKind, handle)

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(ctx) }) // it ends with the test
	t.Cleanup(running.Wait)
	t.Cleanup(stop)
}

// setBreaker changes the setting on a queue's page.
func (s *site) setBreaker(t *testing.T, queue, mode string) {
	t.Helper()
	s.visit(t, "#/queues/"+queue)
	s.click(t, "Settings")
	s.until(t, "the choice of a breaker", `(() => {
		const option = document.querySelector("dialog option[value=`+mode+`]");
		if (option) option.selected = true;
		return option?.parentElement.dispatchEvent(new Event("input", { bubbles: true }));
	})()`)
	s.accessible(t)
	s.picture(t, "breaker-setting")
	s.confirm(t, "Save")
	s.closed(t)
}

// openBreaker enqueues enough failing tasks to open a breaker.
func (s *site) openBreaker(t *testing.T, kind string, options ...client.Option) {
	t.Helper()
	for range 5 {
		_, err := s.client.Enqueue(t.Context(), args(kind), options...)
		must(t, err)
	}
}

func (s *site) checkKindBreaker(t *testing.T) {
	s.setBreaker(t, "mail", "kind")
	s.see(t, "For each kind")
	s.openBreaker(t, "fail", client.Queue("mail"))
	s.openBreaker(t, hostile, client.Queue("mail"))
	s.cli(t, "queue", "hold", "mail", "--kind", "fail")

	s.visit(t, "#/queues")
	s.see(t, "2 open breakers")
	s.picture(t, "breaker-queues")
	s.visit(t, "#/queues/mail")
	s.see(t, "is open for kind "+hostile+" and 1 other")
	s.see(t, "Last error: it broke: "+hostile)
	s.see(t, "Lift the breaker and the hold")
	s.inspect(t, "breaker-kinds")

	s.click(t, "Lift the breaker on kind "+hostile)
	s.see(t, "1 open breaker")
	s.click(t, "Lift the breaker and the hold on kind fail")
	s.gone(t, "open breaker")
	s.expectAPI(t, "queues/mail/keys", "r.holds.length + r.breakers.length", "0")

	s.setBreaker(t, "mail", "off")
	s.gone(t, "For each kind")
}

func (s *site) checkKeyBreaker(t *testing.T) {
	s.setBreaker(t, "hooks", "key")
	s.openBreaker(t, "fail", client.Queue("hooks"), client.FairKey("acme"))
	s.cli(t, "enqueue", "hooks", "--fair-key", "acme", "--delay", "1h") // scheduled, but not in a backoff
	s.cli(t, "queue", "hold", "hooks", "--fair-key", "globex")
	s.see(t, "Last error: dial tcp")
	s.see(t, "globex")
	s.inspect(t, "breaker-keys")
	s.click(t, "Breaker open")
	s.gone(t, "globex")

	s.click(t, "List the tasks in a backoff")
	s.rows(t, 5)

	s.visit(t, "#/queues/hooks")
	s.click(t, "Hold key acme")
	s.confirm(t, "Hold")
	s.closed(t)
	s.click(t, "Lift the breaker and the hold on key acme")
	s.gone(t, "open breaker")
	s.expectAPI(t, "queues/hooks/keys", "r.keys.map((k) => k.key).join()", "globex")
}

func (s *site) checkTaskOptions(t *testing.T) {
	s.visit(t, "#/queues/codes")
	s.click(t, "New task")
	s.fill(t, "Kind", "send")
	s.fill(t, "Cost", "1200")
	s.fill(t, "Give up after (seconds)", "9999999999")
	s.confirm(t, "Enqueue")
	s.see(t, "at most 100 years")
	s.accessible(t)
	s.picture(t, "give-up-form")
	s.fill(t, "Give up after (seconds)", "3600")
	s.confirm(t, "Enqueue")
	s.closed(t)
	s.see(t, "Give up after\n1 h\nCost\n1,200")

	for _, buttons := range [][2]string{{"Edit and run", "Run again"}, {"Enqueue a copy", "Enqueue"}} {
		original := ask[string](t, s.browser, "location.hash")
		s.click(t, buttons[0])
		s.fill(t, "Payload", "{}")
		s.confirm(t, buttons[1])
		s.until(t, "the new task", "location.hash !== "+quote(original))
		s.closed(t)
		s.see(t, "Give up after\n1 h\nCost\n1,200")
	}
}

func (s *site) checkGivingUp(t *testing.T) {
	expired := s.cli(t, "enqueue", "idle", "--ttl", "50ms", "--give-up-after", "1h")
	s.visit(t, "#/tasks/"+strings.TrimSpace(expired))
	s.see(t, "Expired before it started")

	gaveUp := s.cli(t, "enqueue", "idle", "--give-up-after", "50ms", "--cost", "7")
	s.visit(t, "#/tasks/"+strings.TrimSpace(gaveUp))
	s.see(t, "Dead-lettered: gave up after 50 ms")
	s.gone(t, "before it started")
	s.inspect(t, "gave-up")

	s.click(t, "Edit and run")
	s.fill(t, "Priority", "8")
	s.confirm(t, "Run again")
	s.closed(t)
	const options = "[r.task.priority, r.task.give_up_after_seconds, r.task.cost].join()"
	s.expectAPI(t, "tasks/"+strings.TrimSpace(gaveUp), options, "8,0.05,7")

	s.visit(t, "#/tasks?queue=idle")
	s.rows(t, 2)
	s.see(t, "Expired before it started")
	s.see(t, "Gave up after 50 ms")
}

func (s *site) checkScheduleOptions(t *testing.T) {
	const options = "[r.schedule.task.give_up_after_seconds, r.schedule.task.cost].join()"
	s.visit(t, "#/schedules")
	s.click(t, "New schedule")
	s.fill(t, "Name", "digest")
	s.fill(t, "Cron expression", nightly(0))
	s.fill(t, "Queue", "mail")
	s.clickOn(t, "more options", `document.querySelector("dialog summary")`)
	s.fill(t, "Give up after (seconds)", "600")
	s.fill(t, "Cost", "30")
	s.until(t, "a preview that is not dimmed", `!!document.querySelector("dialog .firing:not(.stale) .times")`)
	s.accessible(t)
	s.picture(t, "give-up-schedule")
	s.confirm(t, "Create")
	s.closed(t)
	s.see(t, "Give up after\n10 min\nCost\n30")

	s.click(t, "Edit")
	s.fill(t, "Cost", kb.Backspace)
	s.confirm(t, "Save")
	s.closed(t)
	s.expectAPI(t, "schedules/digest", options, "600,")
}
