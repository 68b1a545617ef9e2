package web

import (
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// refusedAt submits the dialog, and waits until the field with the given label has the focus and shows an error.
func (b *browser) refusedAt(t *testing.T, label, problem string) {
	t.Helper()
	b.clickOn(t, "the submit button", `document.querySelector("dialog [type=submit]")`)
	b.until(t, label+" "+problem, `document.activeElement.closest(".field")?.querySelector(".error")?.innerText.startsWith(`+quote(label+" "+problem)+`)`)
}

// refuses types a text that the dialog must refuse, and clears it again.
func (b *browser) refuses(t *testing.T, label, text, problem string) {
	t.Helper()
	b.fill(t, label, text)
	b.refusedAt(t, label, problem)
	b.fill(t, label, kb.Backspace)
}

// pick chooses the dialog's option with the given value.
func (b *browser) pick(t *testing.T, value string) {
	t.Helper()
	b.until(t, "the option "+value, `(() => {
		const option = document.querySelector("dialog option[value=`+value+`]");
		if (option) option.selected = true;
		return option?.parentElement.dispatchEvent(new Event("input", {bubbles: true}));
	})()`)
}

// openForm shows a page, and presses the button that opens a dialog.
func (b *browser) openForm(t *testing.T, place, button string) {
	t.Helper()
	b.press(t, kb.Escape)
	b.closed(t)
	b.visit(t, place)
	b.click(t, button)
}

func TestFormsRefuseAtTheField(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.cli(t, "queue", "set", "mail", "--max-attempts", "3")

	t.Run("queue", func(t *testing.T) {
		s.openForm(t, "#/queues/mail", "Settings")
		s.refuses(t, "Rate period (seconds)", "60", "has no effect without a rate limit")
		s.refuses(t, "Burst (tasks)", "5", "has no effect without a rate limit")
		s.refuses(t, "Concurrency limit", "0", "must be more than 0")
		s.refuses(t, "Attempt timeout (seconds)", "1,5", "must be a number")
		s.refuses(t, "Concurrency limit", "99999999999", "99999999999: out of range")
		s.fill(t, "Rate limit (tasks)", "5")
		s.fill(t, "Rate period (seconds)", "100000")
		s.refusedAt(t, "Rate period (seconds)", "must be 0.001 to 86400")
		s.inspect(t, "form-refused")
	})

	t.Run("a rate is removed by clearing its tasks", func(t *testing.T) {
		s.cli(t, "queue", "set", "limited", "--rate", "5/m", "--rate-burst", "2")
		s.openForm(t, "#/queues/limited", "Settings")
		s.fill(t, "Rate limit (tasks)", kb.Backspace)
		s.confirm(t, "Save")
		s.closed(t)
		s.expectAPI(t, "queues/limited", "r.queue.settings.rate?.tasks ?? 0", "0")
	})

	t.Run("quota", func(t *testing.T) {
		s.openForm(t, "#/quotas", "New quota")
		s.fill(t, "Pattern", "billing.*")
		s.refuses(t, "Queues", "0", "must be more than 0")
		s.refuses(t, "Memory", "0", "must be a size")
		s.refuses(t, "Rate limit (tasks)", "2000000", "must be 1 to 1000000")
	})

	t.Run("alert", func(t *testing.T) {
		s.openForm(t, "#/alerts", "New alert")
		s.fill(t, "Name", "slow")
		s.fill(t, "Webhook URL", s.url)
		s.refuses(t, "Wait time (minutes)", "0.1", "is 0.1, want 0.167 or more")
		s.refuses(t, "Failure rate (%)", "100", "is 100, want 0 to less than 100")
		s.confirm(t, "Create")
		s.see(t, "Failure rate (%), Wait time (minutes) or Dead letters")
	})

	t.Run("task", func(t *testing.T) {
		s.openForm(t, "#/queues/mail", "New task")
		s.fill(t, "Kind", "k")
		ask[bool](t, s.browser, `document.execCommand("insertText", false, "k".repeat(129))`) // as if it were pasted
		s.refusedAt(t, "Kind", "has 130 bytes")
		s.fill(t, "Kind", "send")
		s.refuses(t, "Cost", "2000000", "must be 1 to 1,000,000")
		s.refuses(t, "Priority", "10", "must be 0 to 9")
	})

	t.Run("hidden fields", func(t *testing.T) {
		s.openForm(t, "#/queues/mail", "Hold tasks")
		s.fill(t, "Fair key", "acme")
		s.pick(t, "whole_queue")
		s.refusedAt(t, "Fair key", "has no effect")

		s.cli(t, "schedule", "put", "report", "mail", "--cron", "0 9 * * *", "--jitter", "5s")
		s.openForm(t, "#/schedules/report", "Edit")
		s.fill(t, "Maximum runs", "ten")
		s.clickOn(t, "More options", `document.querySelector("dialog summary")`)
		s.refusedAt(t, "Maximum runs", "must be a whole number")
		s.pick(t, "catch_up")
		s.fill(t, "Maximum ticks to catch up", "4")
		s.pick(t, "fire_once")
		s.refusedAt(t, "Maximum ticks to catch up", "has no effect")
	})

	t.Run("focus", func(t *testing.T) {
		s.as(t, looks[2])
		for _, button := range []string{"Edit", "Pause", "Backfill"} {
			s.openForm(t, "#/schedules/report", button)
			s.until(t, "the first field of "+button, `document.activeElement === document.querySelector("dialog input")
				&& document.querySelector("dialog").scrollTop === 0`)
			s.picture(t, "form-top-"+button)
		}
	})
	s.quiet(t, "status of 400")
}

func TestCreateAgainAfterALostResponse(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	b := signedIn(t, address, root)
	b.ready(t)

	for _, form := range []struct {
		resource, page, open, submit string
		fields                       []string // labels and texts; the first field is the name
		theirs                       string
	}{
		{
			"schedules", "schedules", "New schedule", "Create",
			[]string{"Name", "Cron expression", "quartz: 0 30 8 ? * 6L", "Queue", "mail"},
			`{"spec": {"expression": "@daily"}, "task": {"queue": "mail"}}`,
		},
		{
			"alerts", "alerts", "New alert", "Create",
			[]string{"Name", "Queues", "none", "Failure rate (%)", "7", "Webhook URL", address + "hook"},
			`{"queues": ["none"], "dead_letters": 5, "url": ` + quote(address) + `}`,
		},
		{
			"quotas", "quotas", "New quota", "Save",
			[]string{"Pattern", "Memory", "1.5 GB", "Rate limit (tasks)", "5"},
			`{"limits": {"queues": 3}}`,
		},
		{
			"tokens", "access", "New token", "Create",
			[]string{"Name"},
			`{"name": "theirs", "grants": [{"role": "producer"}], "ttl_seconds": 7776000}`,
		},
	} {
		// lose fills the form and submits it. The request reaches the server only if it arrives.
		lose := func(t *testing.T, name string, arrives bool) {
			t.Helper()
			b.openForm(t, "#/"+form.page, form.open)
			b.fill(t, form.fields[0], name+" ")
			for i := 1; i < len(form.fields); i += 2 {
				b.fill(t, form.fields[i], form.fields[i+1])
			}
			b.failWrite(t, form.resource, arrives)
			b.confirm(t, form.submit)
			b.see(t, "a proxy returned status 504")
		}
		t.Run(form.resource, func(t *testing.T) {
			lose(t, "theirs", false)
			method, path := http.MethodPut, form.resource+"/theirs"
			if form.resource == "tokens" {
				method, path = http.MethodPost, form.resource
			}
			call(t, method, address+"v1/"+path, root, form.theirs, "")
			b.refusedAt(t, form.fields[0], `"theirs" is already in use`)

			lose(t, "ours", true)
			b.confirm(t, form.submit)
			if form.resource == "tokens" {
				b.see(t, "Copy the token now")
				secret := ask[string](t, b, `document.querySelector(".secret").innerText.match(/rowlock_\w+/)[0]`)
				if name := call(t, http.MethodGet, address+"v1/whoami", secret, "", "name"); name != "ours" {
					t.Errorf("the token belongs to %q", name)
				}
				b.click(t, "Done")
			}
			b.closed(t)
		})
	}
}

// failWrite answers the next change of a resource with a proxy's error, whether or not the request arrives at the server.
func (b *browser) failWrite(t *testing.T, resource string, arrives bool) {
	t.Helper()
	forward := ""
	if arrives {
		forward = "await real(url, init);"
	}
	ask[chromedp.Void](t, b, `{
		const real = fetch;
		window.fetch = async (url, init) => {
			if (init.method === "GET" || !url.includes(`+quote("v1/"+resource)+`) || init.body.includes("dry_run")) return real(url, init);
			window.fetch = real;
			`+forward+`
			return new Response("<h1>Gateway Time-out</h1>", {status: 504});
		};
		void 0;
	}`)
}

// TestPastedNames works as an operator of one queue.
func TestPastedNames(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	send := func(path, body, field string) string {
		return call(t, http.MethodPost, address+"v1/"+path, root, body, field)
	}
	token := send("tokens", `{"name": "support", "grants": [{"role": "operator", "queues": ["sync"]}]}`, "secret")
	send("tasks", `{"tasks": [{"queue": "sync", "fair_key": "acme", "kind": "export"}, {"queue": "sync", "fair_key": "spaced "}]}`, "")
	b := signedIn(t, address, token)
	b.ready(t)

	for _, hold := range []struct{ scope, label, typed, result string }{
		{"fair_key", "Fair key", "acme ", "Holding key acme"},
		{"fair_key", "Fair key", `"spaced "`, `Holding key "spaced "`},
		{"kind", "Kind", " export", "Holding kind export"},
		{"fair_key", "Fair key", "acne", "Holding key acne, but no pending or running task has it."},
		{"kind", "Kind", "import", "Holding kind import, but no pending or running task has it."},
	} {
		b.openForm(t, "#/queues/sync", "Hold tasks")
		b.pick(t, hold.scope)
		b.fill(t, hold.label, hold.typed+kb.Enter)
		b.until(t, hold.result, `document.querySelector(".notes > :last-child")?.textContent === `+quote(hold.result))
	}
	b.see(t, "2 held")
	b.inspect(t, "pasted-names")
	b.click(t, `Lift the hold on key "spaced "`)
	b.see(t, "1 held")

	b.holdRequest(t, ":lift")
	b.click(t, "Lift the hold on key acne")
	b.until(t, "the request", "window.release")
	send("queues/sync:lift", `{"target": {"fair_key": "acne"}}`, "")
	ask[chromedp.Void](t, b, "release()")
	b.see(t, "There is no hold or open breaker on key acne")

	b.click(t, "New task")
	b.fill(t, "Queue", "billing"+kb.Enter)
	b.until(t, "the refusal of another queue", `document.querySelector("dialog .error")`)
	b.fill(t, "Queue", " sync "+kb.Enter)
	b.see(t, "Enqueued")
	b.quiet(t, "status of 401", "status of 403")
}

func TestSignalThatNothingWaitsFor(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	startWorker(t, s.client, worker.Config{Queues: map[string]int{"durable": 1}}, handlers{"refund": refund})
	s.startDurable(t, "refund")
	s.inState(t, "Waiting for signal")
	for _, signal := range [][2]string{{"sign-off", "The task is not waiting for “sign-off”"}, {"approval ", "Sent the signal"}} {
		s.click(t, "Send signal")
		s.fill(t, "Payload", "1")
		s.fill(t, "Name", signal[0]+kb.Enter)
		s.see(t, signal[1])
	}
	s.inState(t, "Sleeping")
	s.quiet(t)
}

// TestSaveDuringAChangeOfLeader loses the response to a request, and kills the leader before the user repeats it.
func TestSaveDuringAChangeOfLeader(t *testing.T) {
	t.Parallel()
	members := newCluster(t)
	must(t, members.Start(t.Context()))
	awaitHealthy(t, members)
	c := connect(t, members)
	_, err := c.Enqueue(t.Context(), args("send"), client.Queue("mail"))
	must(t, err)
	leader, err := members.Leader(t.Context(), members.AddrList())
	must(t, err)
	b := open(t)
	b.do(t, chromedp.Navigate(proxy(t, members.Members[(leader+1)%3].HTTP)))
	b.ready(t)

	b.openForm(t, "#/queues/mail", "New task")
	b.fill(t, "Kind", "once")
	b.loseResponse(t, http.MethodPost, "v1/tasks")
	b.confirm(t, "Enqueue")
	b.see(t, "a proxy returned status 504")
	must(t, members.Node(leader).Kill())
	// The user presses the button again after each error, until the election is over.
	b.until(t, "success", `(document.querySelector("dialog [type=submit]")?.click(), document.querySelector(".notes").innerText === "Enqueued")`)
	b.expectAPI(t, "tasks?kind=once", `r.tasks.map((t) => location.hash.endsWith(t.id))`, "true")
}
