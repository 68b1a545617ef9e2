package web

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// agent records two steps and a race, and waits for a message. If that wait is interrupted, its compensation outlasts any grace period.
type agent struct{ quotes, charges atomic.Int32 }

func (a *agent) handle(ctx context.Context, _ *worker.RawTask) error {
	if err := steps.Exec(ctx, "quote", func(context.Context) error { a.quotes.Add(1); return nil }); err != nil {
		return err
	}
	if err := steps.Exec(ctx, "charge", func(context.Context) error { a.charges.Add(1); return nil }); err != nil {
		return err
	}
	var timers []*steps.Future[struct{}]
	for _, d := range []time.Duration{time.Millisecond, time.Hour} {
		timer, err := steps.Timer(ctx, d.String(), d)
		if err != nil {
			return err
		}
		timers = append(timers, timer)
	}
	if _, err := steps.First(ctx, "sooner", timers); err != nil {
		return err
	}
	for _, turn := range []string{"turn-1", "turn-2", "turn-3"} {
		if _, err := steps.Receive[int](ctx, turn, "chat", time.Hour); err != nil {
			break
		}
	}
	return steps.Sleep(ctx, "refund", 2*time.Hour)
}

func TestMailboxesAndRepairs(t *testing.T) {
	t.Parallel()
	s, a := newSite(t), &agent{}
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"durable": 1}}, handlers{"agent": a.handle, "refund": refund})
	task, err := s.client.Enqueue(t.Context(), args("agent"), client.Queue("durable"))
	must(t, err)
	_, err = s.client.Enqueue(t.Context(), args("refund"), client.Queue("durable"))
	must(t, err)

	s.visit(t, `#/tasks?where=reason=="waiting_for_signal"`)
	s.see(t, "Waits for approval")
	s.visit(t, "#/queues/durable")
	s.click(t, "Blocked")
	s.see(t, "Waits for approval")
	s.see(t, "Waits for chat")
	s.uncut(t, "awaited-signals")
	s.click(t, "chat")
	s.gone(t, "approval")
	s.click(t, "agent")
	s.see(t, "between “1ms”, “1h0m0s” · won by “1ms”")

	for _, next := range []string{"turn-2", "turn-3"} { // equal messages are not duplicates
		s.click(t, "Send signal chat")
		s.see(t, "The payload is empty")
		s.fill(t, "Payload", "7")
		s.confirm(t, "Send")
		s.see(t, next)
	}
	call(t, "POST", s.url+"v1/tasks/"+task.ID+":signal", "", `{"name": "notes", "message_id": "1", "payload_json": 1}`, "")
	s.see(t, "notes\nmessage")

	s.click(t, "Retry from this step: quote")
	s.click(t, "Retry only this step")
	s.see(t, "permanently removes 1 entry: “quote”.")
	s.until(t, "a missing choice", `document.querySelector("dialog [type=submit]").disabled`)
	s.click(t, "Keep them")
	s.uncut(t, "retry-only")
	s.confirm(t, "Retry")
	eventually.Within(t, waitTimeout, "the step runs again", func() bool { return a.quotes.Load() == 2 })
	s.until(t, "the wait", `document.querySelector("h1 .state")?.textContent === "Waiting for signal"`)
	s.until(t, "the repeated step at the end, as in the CLI",
		`[...document.querySelectorAll(".journal strong")].at(-1)?.textContent === "quote"`)

	cancel := func(seconds string) {
		s.gone(t, "Retry only this step?")
		s.click(t, "Cancel")
		s.fill(t, "Grace period (seconds)", seconds)
		s.confirm(t, "Cancel the task")
		s.gone(t, "Cancel this task?")
	}
	cancel("3600")
	s.see(t, "The task is being cancelled")
	s.see(t, "Interrupted")
	s.see(t, "refund\nsleep")
	s.uncut(t, "compensating")
	s.accessible(t)
	cancel("0.01")
	s.see(t, "Cancelled: its grace period ended")
	if n := a.charges.Load(); n != 1 {
		t.Errorf("the later step ran %d times, want 1", n)
	}
	s.quiet(t)
}
