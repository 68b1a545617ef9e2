package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

var traceback = "Traceback (most recent call last):\n" +
	strings.Repeat("  File \"/app/shop/mailer.py\", line 57, in call\n    return self.next.call(task, context)\n", 6) + "KeyError: 'first_name'"

// runShop runs a worker that fails tasks whose payload has "broken":true.
func (s *site) runShop(t *testing.T) {
	t.Helper()
	w, err := worker.New(s.client, worker.Config{
		Queues: map[string]int{"shop": 1, "limited": 1}, Name: "shop-1", Concurrency: 4, Logger: slog.New(slog.DiscardHandler), GracePeriod: -1,
	})
	must(t, err)
	w.HandleFunc(worker.AnyKind, func(_ context.Context, task *worker.RawTask) error {
		for i := 1; task.Kind == "export" && i <= 30; i++ {
			fmt.Fprintf(task.Output(), "\x1b[32mINFO\x1b[0m page %d written, see https://shop.example/exports/%d\n", i, i)
		}
		if strings.Contains(string(task.Payload), `"broken":true`) {
			return errors.New(traceback)
		}
		return nil
	})
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.Run(ctx) // it ends with the test
	}()
	t.Cleanup(func() { stop(); <-done })
}

// search types into the search field with the given label.
func (b *browser) search(t *testing.T, label, text string) {
	t.Helper()
	b.clickOn(t, label, `document.querySelector(`+quote(`[aria-label="`+label+`"]`)+`)`)
	b.press(t, text)
}

// download presses a download button and returns the content of the file, which is not saved.
func (b *browser) download(t *testing.T, button string) string {
	t.Helper()
	ask[chromedp.Void](t, b, `{
		window.saved = undefined;
		URL.createObjectURL = (blob) => (window.saved = blob, "");
		HTMLAnchorElement.prototype.click = () => {};
		void 0;
	}`)
	b.click(t, button)
	b.until(t, "a download", "window.saved")
	return ask[string](t, b, "window.saved.text()")
}

// TestFailures checks that pages lead with what failed, and never show a failure as a success.
func TestFailures(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.cli(t, "queue", "set", "shop", "--max-attempts", "3", "--retry-delays", "1ms")
	s.runShop(t)
	post := func(t *testing.T, path, body, field string) string {
		t.Helper()
		return call(t, http.MethodPost, s.url+"v1/"+path, "", body, field)
	}
	const broken = `"queue": "shop", "max_attempts": 1, "payload_json": {"broken":true}`

	t.Run("task", func(t *testing.T) {
		payload := `{"broken":true,"price":1.10,"rows":[` + strings.Repeat(`{"id":1},`, 3000) + `{"id":4711}]}`
		receipt, err := s.client.Enqueue(t.Context(), client.Raw("export", []byte(payload)), client.Queue("shop"))
		must(t, err)
		s.visit(t, "#/tasks/"+receipt.ID)
		s.until(t, "the cause", `document.querySelector(".cause summary")?.innerText.includes("KeyError: 'first_name'")`)
		s.see(t, "Attempts 1–3 failed on shop-1")
		s.gone(t, "Traceback")
		s.until(t, "the payload on the first screen", `document.querySelector(".lines.json").getBoundingClientRect().bottom < innerHeight`)
		s.see(t, "3,001 items")
		s.until(t, "colors and links", `document.querySelectorAll("details[open] .ansi-green").length === 30 &&
			document.querySelector(".lines a[href='https://shop.example/exports/30']") && document.querySelectorAll(".viewer details").length === 3`)
		s.inspect(t, "failed-task")
		s.as(t, looks[2])
		s.clickOn(t, "the cause", `document.querySelector(".cause summary")`)
		s.until(t, "a trace whose lines do not wrap on a phone",
			`((pre) => pre.scrollWidth > pre.clientWidth)(document.querySelector(".cause pre"))`)
		s.as(t, looks[0])

		s.click(t, "Fold line 1")
		s.see(t, "3 fields")
		s.search(t, "Search the payload", "4711")
		s.until(t, "the match in its array", `document.querySelector(".lines.json").innerText.replace(/\s/g, "") === '{"rows":[{"id":4711}]}'`)
		if got := s.download(t, "Download payload"); got != payload {
			t.Errorf("the downloaded payload differs: %.100s", got)
		}
		s.search(t, "Search the output", "page 17")
		s.see(t, "3 matching lines")
		s.click(t, "Times")
		s.until(t, "the times of lines", `/^\d\d:\d\d:\d\d INFO page 17/.test(document.querySelector("details .lines").innerText)`)
		if got := s.download(t, "Download output"); strings.Count(got, "Z INFO page") != 90 {
			t.Errorf("the downloaded output is incomplete:\n%s", got)
		}
		s.click(t, "Retry")
		s.until(t, "two rounds", `/Attempts 1–3 failed.*Retried.*Attempts 1–3 failed/s.test(document.querySelector(".timeline").innerText)`)
	})

	t.Run("workflow", func(t *testing.T) {
		steps := []string{`{"ref": "begin", "queue": "shop"}`}
		for i := range 60 {
			options := `"queue": "shop"`
			if i == 37 {
				options = broken
			}
			steps = append(steps, fmt.Sprintf(`{"ref": "convert-%d", %s, "dependencies": [{"ref": "begin"}]}`, i, options),
				fmt.Sprintf(`{"ref": "load-%d", "queue": "shop", "dependencies": [{"ref": "convert-%[1]d"}]}`, i))
		}
		post(t, "workflows", `{"name": "close-month", "tasks": [`+strings.Join(steps, ",")+`]}`, "")
		for i := range 100 { // these workflows push close-month off the first page
			post(t, "workflows", fmt.Sprintf(`{"name": "order-%d", "tasks": [{"ref": "a", "queue": "shop"}]}`, i), "")
		}
		s.visit(t, "#/workflows")
		s.search(t, "Find a workflow", "month")
		s.gone(t, "order-")
		s.see(t, "119 / 121")
		s.click(t, "close-month")
		s.see(t, "Step convert-37 failed\nKeyError: 'first_name'")
		s.see(t, "1 dependent step did not run")
		s.until(t, "the failed step in view", `(() => {
			const step = document.querySelector(".node.is-dead_letter").getBoundingClientRect();
			const box = document.querySelector(".canvas").getBoundingClientRect();
			return step.top > box.top && step.bottom < Math.min(box.bottom, innerHeight);
		})()`)
		s.until(t, "only the cause marked as failed", `document.querySelectorAll(".node.failed").length === 1`)
		s.inspect(t, "failed-workflow")
		s.until(t, "a time axis", `document.querySelectorAll(".waterfall .axis div span").length > 1`)
		s.click(t, "Show more")
		s.until(t, "a lane for every step", `document.querySelectorAll(".lane").length === 121`)
		s.click(t, "Fit the graph")
		s.until(t, "the whole graph", `document.querySelector(".canvas").scrollHeight <= document.querySelector(".canvas").clientHeight + 1`)
		s.search(t, "Filter steps", "keyerror")
		s.until(t, "the step and its neighbors", `document.querySelectorAll(".node").length === 3 && document.querySelectorAll(".lane").length === 1`)
		s.click(t, "convert-37")
		s.click(t, "Edit and run")
		s.fill(t, "Payload", "{}")
		s.confirm(t, "Run again")
		s.until(t, "success", `document.querySelector("h1 .is-completed")`)
	})

	t.Run("schedule", func(t *testing.T) {
		spec := `"spec": {"expression": "@yearly"}`
		post(t, "schedules/close-day", `{`+spec+`, "workflow": {"name": "day", "tasks": [{"ref": "sum", `+broken+`}]}}`, "")
		post(t, "schedules/other", `{`+spec+`, "task": {"queue": "shop"}}`, "")
		post(t, "schedules/close-day:trigger", `{}`, "")
		s.visit(t, "#/schedules")
		s.search(t, "Find a schedule", "day")
		s.gone(t, "other")
		s.until(t, "a mark in the list", `document.querySelector("tbody .tag.bad")`)
		s.click(t, "close-day")
		s.until(t, "the workflow's outcome", `document.querySelector("tbody .is-failed") && !document.querySelector("tbody .good")`)
		s.picture(t, "failed-schedule")
	})

	t.Run("batch", func(t *testing.T) {
		for _, name := range []string{"north", "south"} {
			batch, err := s.client.Batches().Create(t.Context(), client.NewBatch{Name: name, OnSuccess: &client.NewTask{Args: client.Raw("close", nil)}})
			must(t, err)
			post(t, "tasks", `{"tasks": [{"batch_id": "`+batch.ID+`", "queue": "shop"}, {"batch_id": "`+batch.ID+`", `+broken+`}]}`, "")
			post(t, "batches/"+batch.ID+":close", `{}`, "")
		}
		s.visit(t, "#/batches")
		s.search(t, "Find a batch", "north")
		s.gone(t, "south")
		s.until(t, "the batch's outcome", `document.querySelector("tbody .state.is-failed")`)
		s.see(t, "1 dead letter")
		s.picture(t, "failed-batches")

		s.click(t, "north")
		s.see(t, "on_success is held up by 1 dead letter")
		s.until(t, "the link to the waiting tasks", `document.querySelector('a[href*="scheduled"]')`)
		s.click(t, "Cancel")
		s.confirm(t, "Cancel the batch")
		s.see(t, "Will never run")
	})

	t.Run("a replaced task links to the new one", func(t *testing.T) {
		const task = `{"tasks": [{"queue": "idle", "kind": "sync", "payload_json": "%s", "unique_key": "k", "unique_mode": "replace"}]}`
		post(t, "tasks", fmt.Sprintf(task, "older"), "")
		post(t, "tasks", fmt.Sprintf(task, "newer"), "")
		s.visit(t, "#/tasks?queue=idle")
		s.clickOn(t, "the older task", `[...document.querySelectorAll("tbody tr")].find((r) => r.innerText.includes("older"))?.querySelector("a")`)
		s.see(t, "Cancelled: replaced by another task")
		s.click(t, "Find the new task")
		s.see(t, "newer")
	})

	t.Run("rate limit", func(t *testing.T) {
		s.cli(t, "queue", "set", "limited", "--rate", "1/h")
		post(t, "tasks", `{"tasks": [`+strings.Repeat(`{"queue": "limited"},`, 5)+`{"queue": "limited"}]}`, "")
		s.visit(t, "#/queues")
		s.see(t, "Rate limited to 1 per 1 h")
		s.until(t, "no focus ring around the page", `getComputedStyle(document.querySelector("main")).outlineStyle === "none"`)
	})
	s.quiet(t)
}
