package web

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// refund catches a failed step and a timeout, waits for a signal, and then sleeps.
func refund(ctx context.Context, _ *worker.RawTask) error {
	if _, err := steps.Run(ctx, "quote <b>", func(context.Context) (string, error) { return "<i>42 euros</i>", nil }); err != nil {
		return err
	}
	_ = steps.Exec(ctx, "notify", func(context.Context) error { return errors.New("the mailbox is full") }, steps.MaxAttempts(1))
	if _, err := steps.Wait[bool](ctx, "veto", time.Millisecond); !errors.Is(err, steps.ErrSignalTimeout) {
		return err
	}
	if _, err := steps.Wait[int64](ctx, "approval", 72*time.Hour); err != nil {
		return err
	}
	return steps.Sleep(ctx, "settle", time.Hour)
}

// fanOut waits for children in a queue without a worker. Their long names make the journal too large for the single page that is returned
// with a task.
func fanOut(ctx context.Context, _ *worker.RawTask) error {
	children := make([]steps.Child, 1100)
	for i := range children {
		name := fmt.Sprint("page-", i, "/", strings.Repeat("x", 240))
		children[i] = steps.Child{Name: name, Args: client.Raw("page", nil), Options: []client.Option{client.Queue("pages")}}
	}
	futures, err := steps.SpawnAll[int](ctx, children)
	if err == nil {
		_, err = steps.All(ctx, futures...)
	}
	return err
}

func TestDurableSteps(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"durable": 1}}, handlers{"refund": refund, "crawl": fanOut})
	signal := func(name, result string) {
		s.fill(t, "Name", name)
		s.click(t, "Send")
		s.see(t, result)
	}

	s.startDurable(t, "refund")
	s.see(t, `is waiting for signal "approval"`)
	s.inState(t, "Waiting for signal")
	s.see(t, "the mailbox is full")
	s.click(t, "Details of quote <b>")
	s.see(t, "42 euros")
	s.inspect(t, "steps")

	s.click(t, "Send signal")
	s.until(t, "the signal's name", `document.querySelector("dialog[open] input")?.value === "approval"`)
	s.fill(t, "Payload", "{")
	signal("veto", "is not valid JSON")
	s.fill(t, "Payload", "9007199254740993")
	signal("veto", "too late")
	signal("approval", "Sent the signal")
	s.inState(t, "Sleeping")
	s.see(t, "Resumed")
	s.gone(t, "Run now")
	s.click(t, "Details of approval")
	s.see(t, "9007199254740993")
	s.click(t, "Send signal")
	s.fill(t, "Payload", "9007199254740993")
	signal("approval", "this one was not delivered")
	s.click(t, "Cancel")

	s.click(t, "Retry from this step: approval")
	s.see(t, "permanently removes 2 entries: “approval”, “settle”")
	s.confirm(t, "Retry")
	s.gone(t, "Retry from this step?")
	s.inState(t, "Waiting for signal")

	s.click(t, "Cancel")
	s.confirm(t, "Cancel the task")
	s.inState(t, "Cancelled")
	s.click(t, "Retry from this step: approval")
	s.see(t, "A new task is enqueued")
	s.see(t, "only if its name stays the same")
	cancelled := ask[string](t, s.browser, "location.hash")
	s.confirm(t, "Retry")
	s.see(t, "Enqueued to repeat task")
	s.inState(t, "Waiting for signal")
	repeat := ask[string](t, s.browser, "location.hash")

	s.visit(t, cancelled)
	s.click(t, "Find the new task")
	s.until(t, "the new task", `!!document.querySelector('a[href="`+repeat+`"]')`)
	s.visit(t, repeat)
	s.inState(t, "Waiting for signal")

	call(t, "POST", s.url+"v1/"+ask[string](t, s.browser, "location.hash.slice(2)")+":signal", "", `{"name": "early"}`, "")
	s.click(t, "Send signal")
	s.fill(t, "Payload", "1")
	signal("early", "queued for the next wait")

	s.until(t, "the signal in the journal", `document.querySelector(".journal").innerText.includes("early")`)
	s.click(t, "Retry from this step: notify")
	s.see(t, "received signals after this step: “early”")
	s.click(t, "Discard them")
	s.inspect(t, "retry-discards-signals")
	s.confirm(t, "Retry")
	s.closed(t)
	s.expectAPI(t, strings.TrimPrefix(repeat, "#/")+"/steps", `r.journal.entries.some((e) => e.name === "early")`, "false")

	s.startDurable(t, "crawl")
	s.inState(t, "Waiting for children")
	s.see(t, "1–25 of 1,100")
	s.click(t, "Next")
	s.see(t, "26–50 of 1,100")
	s.picture(t, "steps-children")
	s.clickOn(t, "the search field", `document.querySelector(".journal-bar input[type=search]")`)
	s.press(t, "-1099")
	s.click(t, "page-1099")
	s.inState(t, "Pending")
	s.clickOn(t, "the parent", `[...document.querySelectorAll("dt")].find((e) => e.textContent === "Parent")?.nextSibling.firstChild`)
	s.inState(t, "Waiting for children")
	s.visit(t, "#/tasks?queue=durable")
	s.see(t, "Waiting for signal")
	s.picture(t, "steps-list")
	s.quiet(t, "400")
}
