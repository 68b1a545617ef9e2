package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/client"
)

// api evaluates a JavaScript expression on r, the response to a GET request, and returns it as a string.
func (b *browser) api(t *testing.T, path, expression string) string {
	t.Helper()
	return ask[string](t, b, `fetch(`+quote("v1/"+path)+`).then((r) => r.json()).then((r) => String(`+expression+`))`)
}

func (b *browser) expectAPI(t *testing.T, path, expression, want string) {
	t.Helper()
	if got := b.api(t, path, expression); got != want {
		t.Errorf("%s: %s is %q, want %q", path, expression, got, want)
	}
}

func (b *browser) closed(t *testing.T) {
	t.Helper()
	b.until(t, "no dialog", `!document.querySelector("dialog")`)
}

// loseResponse lets the next request whose URL has the suffix reach the server, and replaces its response with a proxy's error.
func (b *browser) loseResponse(t *testing.T, method, suffix string) {
	t.Helper()
	ask[chromedp.Void](t, b, `{
		const real = fetch;
		window.fetch = async (url, init) => {
			const response = await real(url, init);
			if (init.method !== `+quote(method)+` || !url.endsWith(`+quote(suffix)+`)) return response;
			window.fetch = real;
			return new Response("<h1>Gateway Time-out</h1>", {status: 504});
		};
		void 0;
	}`)
}

// TestActionsApplyOnce checks that an action is applied exactly once, and does what the page showed.
func TestActionsApplyOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	finished := func(t *testing.T, queue string) {
		t.Helper()
		receipt, err := s.client.Enqueue(t.Context(), args("send"), client.Queue(queue))
		must(t, err)
		_, err = s.client.Cancel(t.Context(), receipt.ID)
		must(t, err)
		s.visit(t, "#/tasks/"+receipt.ID)
		s.see(t, receipt.ID)
	}

	t.Run("double click", func(t *testing.T) {
		finished(t, "twice")
		s.click(t, "Run again")
		s.see(t, "Run this task again?")
		ask[chromedp.Void](t, s.browser, `{ const button = document.querySelector("dialog [type=submit]"); button.click(); button.click() }`)
		s.see(t, "Enqueued to repeat task")
		s.expectAPI(t, "queues/twice", "r.queue.pending", "1")
		s.expectAPI(t, "audit?action=retry", "r.records.map((a) => a.error || a.changed)", "1")

		// The second click of a double click does nothing, also if the first has put Resume in its place.
		s.visit(t, "#/queues/twice")
		s.click(t, "Pause")
		s.confirm(t, "Pause")
		s.closed(t)
		s.see(t, "Resume")
		if ask[bool](t, s.browser, `{
			const button = document.querySelector(".actions .button"), real = fetch;
			let sent = false;
			window.fetch = (...request) => (sent = true, real(...request));
			button.dispatchEvent(new MouseEvent("click", {detail: 2}));
			window.fetch = real;
			sent;
		}`) {
			t.Error("the second click of a double click resumed the queue")
		}
	})

	t.Run("lost response", func(t *testing.T) {
		finished(t, "lost")
		s.loseResponse(t, "POST", ":retry")
		s.click(t, "Run again")
		s.confirm(t, "Run again")
		s.see(t, "a proxy returned status 504")
		s.confirm(t, "Run again")
		s.see(t, "Enqueued to repeat task")
		s.expectAPI(t, "queues/lost", "r.queue.pending", "1")
	})

	t.Run("delayed task", func(t *testing.T) {
		receipt, err := s.client.Enqueue(t.Context(), args("send"), client.Queue("later"), client.Delay(time.Hour))
		must(t, err)
		s.visit(t, "#/tasks/"+receipt.ID)
		s.see(t, receipt.ID)
		s.click(t, "Edit")
		s.fill(t, "to", "grace")
		s.confirm(t, "Edit 1 task")
		s.closed(t)
		s.expectAPI(t, "tasks/"+receipt.ID, "[r.task.state, JSON.parse(atob(r.task.payload)).to]", "scheduled,grace")
	})

	t.Run("queue settings", func(t *testing.T) {
		s.cli(t, "queue", "set", "shipping", "--max-attempts", "3")
		s.visit(t, "#/queues/shipping")
		s.click(t, "Settings")
		s.fill(t, "Concurrency limit", "7")
		s.cli(t, "queue", "set", "shipping", "--rate", "5/s", "--retention", "168h", "--max-attempts", "4")
		s.do(t, chromedp.MouseClickXY(5, 5)) // the backdrop does not discard the input
		s.saveAgain(t, "Save", "5", "168", "4")
		s.expectAPI(t, "queues/shipping", `["max_running", "max_attempts", "retention_seconds"].map((k) => r.queue.settings[k])`, "7,4,604800")
		s.expectAPI(t, "queues/shipping", "r.queue.settings.rate.tasks", "5")
	})

	t.Run("queue scheduling", func(t *testing.T) {
		s.cli(t, "queue", "set", "reports", "--rate", "5/s")
		s.visit(t, "#/queues/reports")
		s.click(t, "Settings")
		for _, value := range []string{"time", "first"} {
			s.until(t, "the option "+value, `(() => {
				const option = document.querySelector("dialog option[value=`+value+`]");
				if (option) { option.selected = true; option.parentElement.dispatchEvent(new Event("input")); }
				return option;
			})()`)
		}
		s.picture(t, "queue-scheduling-form")
		s.confirm(t, "Save")
		s.closed(t)
		s.expectAPI(t, "queues/reports", "[r.queue.settings.fairness, r.queue.settings.begun_first]", "time,true")
		s.see(t, "By time, but a queue with a rate keeps turns")
		s.see(t, "Goes first")
		s.picture(t, "queue-scheduling")
	})

	t.Run("schedule", func(t *testing.T) {
		s.cli(t, "schedule", "put", "payroll", "books", "--cron", "0 9 * * *", "--except", "*-12-25", "--paused", "--label", "team=hr")
		s.visit(t, "#/schedules/payroll")
		s.see(t, "team=hr")
		s.click(t, "Edit")
		s.fill(t, "Cron expression", "quartz: 0 30 8 ? * 6L")
		s.fill(t, "Payload", "{{nominal_tme}}")
		s.see(t, "on the last Friday")
		s.see(t, "Stored as 30 8 * * friL")
		s.until(t, "a warning", `document.querySelector(".warning")?.innerText.includes("nominal_tme")`)
		s.picture(t, "schedule-dialect")
		s.confirm(t, "Save")
		s.closed(t)
		s.expectAPI(t, "schedules/payroll", "r.schedule.spec.expression", "30 8 * * friL\nexcept *-12-25")
	})

	t.Run("alert", func(t *testing.T) {
		webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		defer webhook.Close()
		s.click(t, "Alerts")
		s.click(t, "New alert")
		s.fill(t, "Name", "slow")
		s.fill(t, "Failure rate (%)", "7")
		s.fill(t, "Webhook URL", webhook.URL+"/confidential")
		s.inspect(t, "alert-form")
		s.confirm(t, "Create")
		s.see(t, "Failure rate above 7%")
		s.click(t, "Test slow")
		s.see(t, "was delivered")
		s.click(t, "Edit slow")
		s.fill(t, "Wait time (minutes)", "15")
		call(t, http.MethodPut, s.url+"v1/alerts/slow", "", `{"failure_rate": 0.5, "dead_letters": 0, "queue_warnings": true}`, "")
		s.saveAgain(t, "Save", "50", "0", "On")
		s.see(t, "Failure rate above 50%\nA task pending for over 15 min\nAny dead letter\nAll attempts fail, handlers hang, a breaker stays open, or a batch fails")
		s.gone(t, "confidential")
		s.inspect(t, "alerts")
		s.click(t, "Delete slow")
		s.confirm(t, "Delete")
		s.see(t, "No alerts yet")
	})

	t.Run("time zones", func(t *testing.T) {
		_, err := chromedp.Call(s.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "America/Los_Angeles"})
		must(t, err)
		s.cli(t, "schedule", "put", "digest", "mail", "--cron", "0 8 * * *", "--zone", "Asia/Tokyo", "--paused")
		s.visit(t, "#/schedules/digest")
		s.do(t, chromedp.Reload())
		s.click(t, "Backfill")
		s.see(t, "Times are in Asia/Tokyo")
		day := ask[string](t, s.browser, `{
			const day = new Date(Date.now() - 3 * 86400e3).toISOString().slice(0, 10);
			document.querySelectorAll("dialog [type=datetime-local]").forEach((input, i) => {
				input.value = day + ["T00:00", "T23:59"][i];
				input.dispatchEvent(new Event("input", {bubbles: true}));
			});
			day;
		}`)
		s.until(t, "the preview of that day", `/ `+strings.TrimLeft(day[8:], "0")+`, (\d{4}, )?08:00/.test(document.querySelector("dialog li")?.innerText)`)
		s.confirm(t, "Enqueue 1 run")
		s.closed(t)
		s.expectAPI(t, "schedules/digest/history", `new Date(Date.parse(r.ticks[0].nominal_at) + 9 * 3600e3).toISOString()`, day+"T08:00:00.000Z")
		s.see(t, "Enqueued 1 run. 0 of 1 tick had already fired")
		s.click(t, "Backfill")
		ask[chromedp.Void](t, s.browser, `document.querySelectorAll("dialog [type=datetime-local]").forEach((input, i) => {
			input.value = new Date(Date.parse("`+day+`") + i * 86400e3).toISOString().slice(0, 10) + ["T00:00", "T23:59"][i];
			input.dispatchEvent(new Event("input", {bubbles: true}));
		})`)
		s.see(t, "1 of 2 ticks had already fired")
		s.see(t, "so 1 tick before that may have fired")
		s.see(t, "Enqueue 1 run")
		s.clickOn(t, "the choice to run ticks again", `document.querySelector("dialog [type=checkbox]")`)
		s.confirm(t, "Enqueue 2 runs")
		s.closed(t)

		s.clickOn(t, "the task", `document.querySelector("tbody a")`)
		s.until(t, "a local time with its zone", `/\d\d:\d\d:\d\d P[SD]T$/.test(document.querySelector(".timeline time")?.innerText)`)
		s.click(t, "Times in UTC")
		s.until(t, "a time in UTC", `/\d\d:\d\d:\d\d UTC$/.test(document.querySelector(".timeline time").innerText)`)
	})
	s.quiet(t, "status of 400") // outdated etags, and previews of a partly typed schedule
}
