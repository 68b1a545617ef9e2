package web

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

func TestTaskPageTellsTheTasksStory(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	enqueue := func(t *testing.T, queue, kind, payload string) string {
		t.Helper()
		receipt, err := s.client.Enqueue(t.Context(), client.Raw(kind, []byte(payload)), client.Queue(queue), client.MaxAttempts(1))
		must(t, err)
		s.visit(t, "#/tasks/"+receipt.ID)
		return receipt.ID
	}
	var ran atomic.Bool
	hangThenSnooze := func(ctx context.Context, _ *worker.RawTask) error {
		if !ran.Swap(true) {
			<-ctx.Done()
		}
		return worker.Snooze(time.Hour)
	}
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"images": 1, "mail": 1}}, handlers{"draw": hangThenSnooze, "fail": handle})

	t.Run("requeued and cancelled", func(t *testing.T) {
		enqueue(t, "images", "draw", "{}")
		s.inState(t, "Running")
		s.click(t, "Requeue")
		s.confirm(t, "Requeue")
		s.closed(t)
		s.inState(t, "Scheduled") // neither lease counts as an attempt
		s.click(t, "Cancel")
		s.confirm(t, "Cancel the task")
		s.inState(t, "Cancelled")
		s.see(t, "Attempt 1 started")
		s.gone(t, "ran for")
	})

	t.Run("dead-letter queue", func(t *testing.T) {
		s.cli(t, "queue", "set", "mail", "--dead-letter-queue", "graveyard")
		enqueue(t, "mail", "fail", "{}")
		s.see(t, "mail (a retry runs there)")
		s.inspect(t, "task-origin")
		s.visit(t, "#/tasks?queue=graveyard")
		s.see(t, "Failed in mail")
		s.inspect(t, "tasks-origin")
		s.visit(t, "#/dead-letters")
		s.see(t, "failed in mail")
		s.inspect(t, "causes-origin")
	})

	t.Run("escapes", func(t *testing.T) {
		const stored = `{"name":"M\u00fcller"}`
		enqueue(t, "letters", "send", stored)
		s.see(t, `"Müller"`)
		s.clickOn(t, "the search field", `document.querySelector(".viewer input")`)
		s.press(t, "müll")
		s.see(t, "1 matching line")
		if got := s.download(t, "Download payload"); got != stored {
			t.Errorf("downloaded %s, want %s", got, stored)
		}
		s.visit(t, "#/tasks?queue=letters")
		s.see(t, `"Müller"`)
	})
	s.quiet(t)
}
