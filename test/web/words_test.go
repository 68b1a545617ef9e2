package web

import (
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

func TestWordsAndControls(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, key := range []string{"acme", "other"} {
		s.cli(t, "enqueue", "mail", "--kind", "for-"+key, "--fair-key", key)
	}

	t.Run("a held task's row", func(t *testing.T) {
		call(t, http.MethodPost, s.url+"v1/queues/mail:hold", "", `{"target": {"fair_key": "acme"}}`, "")
		s.visit(t, "#/tasks")
		s.until(t, "one held task", `[...document.querySelectorAll("tbody tr")].filter((r) => r.innerText.includes("Held"))
			.map((r) => r.querySelector("a").innerText).join() === "for-acme"`)
	})

	t.Run("only one button says Cancel", func(t *testing.T) {
		s.changeAll(t, "queue=mail", "Cancel")
		s.until(t, "the buttons", `[...document.querySelectorAll("dialog footer button")].map((b) => b.innerText).join() === "Close,Cancel 2 tasks"`)
	})

	t.Run("a retention of 100 seconds", func(t *testing.T) {
		s.cli(t, "queue", "set", "mail", "--retention", "100s")
		s.fresh(t, "#/queues/mail")
		s.click(t, "Settings")
		s.until(t, "a short number", `[...document.querySelectorAll("dialog input")].some((i) => i.value === "0.0278")`)
		s.fill(t, "Concurrency limit", "7")
		s.confirm(t, "Save")
		s.closed(t)
		s.expectAPI(t, "queues/mail", "r.queue.settings.retention_seconds", "100")
	})

	t.Run("an invalid excluded date", func(t *testing.T) {
		s.openForm(t, "#/schedules", "New schedule")
		s.fill(t, "Name", "nightly")
		s.fill(t, "Cron expression", "@daily")
		s.fill(t, "Queue", "mail")
		s.fill(t, "Excluded dates", "2030-13-01")
		s.refusedAt(t, "Excluded dates", `has "2030-13-01"`)
		s.inspect(t, "excluded-date")
	})

	t.Run("a schedule's running batch", func(t *testing.T) {
		call(t, http.MethodPut, s.url+"v1/schedules/rows", "", `{"spec": {"expression": "@yearly"}, "batch": {"tasks": [{"queue": "rows"}]}}`, "")
		call(t, http.MethodPost, s.url+"v1/schedules/rows:trigger", "", "{}", "")
		s.fresh(t, "#/schedules/rows")
		s.until(t, "the run's state", `document.querySelector("tbody .is-running")`)
	})

	t.Run("the timeline is in order of time", func(t *testing.T) {
		id := s.openTask(t, "order", "{}")
		s.cli(t, "worker", "--queues", "order", "--max-tasks", "1", "--exec", "exit 100")
		call(t, http.MethodPost, s.url+"v1/tasks:move", "", `{"ids": ["`+id+`"], "queue": "parked"}`, "")
		s.fresh(t, "#/tasks/"+id)
		s.until(t, "the move after the death", `/Dead-lettered.*Moved/s.test(document.querySelector(".timeline").innerText)`)
		s.inspect(t, "timeline-order")
	})

	t.Run("Back keeps the filter of kinds", func(t *testing.T) {
		s.fresh(t, "#/kinds")
		s.search(t, "Filter by name", "acme")
		s.until(t, "the filter in the URL", `location.hash.includes("acme")`)
		s.visit(t, "#/queues")
		ask[chromedp.Void](t, s.browser, "history.back()")
		s.until(t, "the filter", `document.querySelector('[aria-label="Filter by name"]')?.value === "acme"`)
	})

	t.Run("the zoom buttons cover no step", func(t *testing.T) {
		s.visit(t, "#/workflows/"+s.newOrder(t, "orders").charge)
		s.until(t, "buttons above the graph", `document.querySelector(".zoom")?.getBoundingClientRect().bottom <=
			document.querySelector(".canvas")?.getBoundingClientRect().top`)
		s.inspect(t, "graph-buttons")
	})

	t.Run("pausing by keyboard keeps the focus", func(t *testing.T) {
		s.fresh(t, "#/queues/mail")
		ask[chromedp.Void](t, s.browser, `document.querySelector(".actions .button").focus()`)
		s.press(t, kb.Enter)
		s.until(t, "the dialog's field", `document.activeElement.matches("dialog input")`)
		s.press(t, kb.Enter)
		s.until(t, "the focus on Resume", `document.activeElement.innerText === "Resume"`)
		s.press(t, kb.Enter)
		s.until(t, "the focus on Pause", `document.activeElement.innerText === "Pause"`)
	})

	t.Run("a search finds workers by their marks", func(t *testing.T) {
		openSession(t, s.url, "", "w1", "idle", 300)
		call(t, http.MethodPost, s.url+"v1/workers/"+openSession(t, s.url, "", "w2", "idle", 300)+":drain", "", "{}", "")
		s.visit(t, "#/workers?q=draining")
		s.until(t, "only w2", `[...document.querySelectorAll("tbody th a")].map((a) => a.innerText).join() === "w2"`)
	})
	s.quiet(t, "status of 400") // previews of an invalid schedule
}
