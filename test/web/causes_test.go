package web

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// TestFailureCauses checks that pages show enough of a failure to act on it, and that a fixed task no longer looks failed.
func TestFailureCauses(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const long = "webhook: 422 Unprocessable Entity: java.lang.IllegalArgumentException: unknown currency EURO"
	w, err := worker.New(s.client, worker.Config{Queues: map[string]int{"shop": 1}, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
		if string(task.Payload) != `{"fixed":true}` {
			return errors.New(task.Labels["error"])
		}
		return nil
	})
	var ids []string
	for _, text := range []string{"KeyError: 'first_name'", "KeyError: 'address'", long} {
		added, err := s.client.Enqueue(t.Context(), client.Raw("order", []byte(`{"fixed":false}`)),
			client.Queue("shop"), client.Label("error", text), client.MaxAttempts(1))
		must(t, err)
		ids = append(ids, added.ID)
	}
	<-time.After(100 * time.Millisecond) // the chart of wait times needs a peak
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.Run(t.Context()) // it ends with the test
	}()
	t.Cleanup(func() { <-done })
	for _, id := range ids {
		_, err = s.client.Wait(t.Context(), id)
		must(t, err)
	}
	s.do(t, chromedp.Reload())

	s.see(t, "KeyError: 'first_name'")
	s.see(t, "KeyError: 'address'")
	s.until(t, "whole errors", `[...document.querySelectorAll(".error-text")].every((e) => e.scrollHeight <= e.clientHeight + 1)`)
	s.clickInCause(t, "KeyError", "Delete")
	s.until(t, "both messages", `["first_name", "address"].every((m) => document.querySelector("dialog")?.innerText.includes(m))`)
	s.press(t, kb.Escape)
	s.closed(t)

	// Click the link by script, not with the mouse: the link is hidden if scrolling leaves the pointer over a chart.
	const peak = `document.querySelector('[aria-label="Tasks at the peak of Wait time"]')`
	s.until(t, "the link to the peak", peak)
	ask[chromedp.Void](t, s.browser, peak+".click()")
	if query := taskListQuery(t, s.browser); query.Get("where") == "" {
		t.Errorf("the peak opens %v, want the tasks that started then", query)
	}
	s.until(t, "a task that started at the peak", linkToAny(ids))

	s.visit(t, "#/dead-letters")
	s.see(t, "Also KeyError")
	s.clickInCause(t, "unknown currency", "Edit and retry")
	s.until(t, "the cause in the dialog", `document.querySelector("dialog")?.innerText.includes("unknown currency EURO")`)
	s.fill(t, "fixed", "true")
	s.confirm(t, "Edit and retry 1 task")
	s.closed(t)
	s.visit(t, "#/tasks?state=completed")
	s.see(t, "Earlier error: "+long)
	s.until(t, "no red error", `!document.querySelector(".last-error")`)

	s.visit(t, "#/tasks?state=dead_letter&q=EURO&from=1h")
	s.see(t, "have since been retried or deleted")

	s.as(t, looks[2])
	s.visit(t, "#/tasks?state=completed")
	s.until(t, "two lines of status on a phone", `document.querySelector(".tasks .status")?.clientHeight > 30`)
	s.quiet(t)
}
