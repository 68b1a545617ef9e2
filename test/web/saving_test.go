package web

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// editable is a resource with a form, of which the tests edit one number.
type editable struct {
	kind   string // the start of its path in the API
	page   string
	button string // opens the form
	label  string // of the number's field
	body   string // of a PUT request, with %s for the number and %s for further fields
	list   string // the path that returns the resource
	object string // selects the resource in that response
	number string // selects the number in the resource
}

// editables returns the resources that a cluster file can declare. Each is named mail.
func editables(webhook string) []editable {
	return []editable{
		{
			kind: "queues", page: "#/queues/mail", button: "Settings", label: "Concurrency limit",
			body: `{"settings": {"max_running": %s}%s}`,
			list: "queues/mail", object: "r.queue", number: "settings.max_running",
		},
		{
			kind: "schedules", page: "#/schedules/mail", button: "Edit", label: "Maximum runs",
			body: `{"spec": {"expression": "0 9 1 1 *"}, "task": {"queue": "mail"}, "max_runs": %s%s}`,
			list: "schedules/mail", object: "r.schedule", number: "max_runs",
		},
		{
			kind: "alerts", page: "#/alerts", button: "Edit mail", label: "Dead letters",
			body: `{"url": ` + quote(webhook) + `, "dead_letters": %s%s}`,
			list: "alerts", object: "r.alerts[0]", number: "dead_letters",
		},
		{
			kind: "quotas", page: "#/quotas", button: "Edit mail", label: "Schedules",
			body: `{"limits": {"schedules": %s}%s}`,
			list: "quotas/mail", object: "r.quota", number: "limits.schedules",
		},
	}
}

// declaration is a request's field as rowlock apply writes it.
const declaration = `, "declared": {"owner": "shop", "fields": {"some_field": "0123456789abcdef"}}`

func (s *site) store(t *testing.T, e editable, number, fields string) {
	t.Helper()
	call(t, http.MethodPut, s.url+"v1/"+e.kind+"/mail", "", fmt.Sprintf(e.body, number, fields), "")
}

func (s *site) expectNumber(t *testing.T, e editable, want string) {
	t.Helper()
	s.expectAPI(t, e.list, e.object+"."+e.number, want)
}

// edit opens a form on a page that is up to date, and types the number.
func (s *site) edit(t *testing.T, e editable, number string) {
	t.Helper()
	s.visit(t, e.page)
	s.do(t, chromedp.Reload())
	s.ready(t)
	s.click(t, e.button)
	s.fill(t, e.label, number)
}

// saveWithoutResponse submits the form. The request arrives, but its response does not.
func (b *browser) saveWithoutResponse(t *testing.T, kind string) {
	t.Helper()
	b.failWrite(t, kind, true)
	b.confirm(t, "Save")
	b.see(t, "a proxy returned status 504")
}

func TestFormsSaveConditionally(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, e := range editables(s.url) {
		t.Run(e.kind+" changed while the request is on its way", func(t *testing.T) {
			s.store(t, e, "7", declaration)
			s.edit(t, e, "21")
			s.see(t, "It is managed by shop. rowlock apply keeps your change")
			s.holdWrite(t)
			s.confirm(t, "Save")
			s.until(t, "the request", "window.release")
			s.store(t, e, "2", declaration)
			ask[chromedp.Void](t, s.browser, "release()")
			s.see(t, conflictText)
			s.see(t, "Changed elsewhere to: 2")
			s.expectNumber(t, e, "2")
			s.until(t, "no dimmed preview", `!document.querySelector("dialog .stale")`)
			s.inspect(t, "changed-"+e.kind)

			s.confirm(t, "Save")
			s.see(t, "Saved mail")
			s.closed(t)
			s.expectNumber(t, e, "21")
			s.expectAPI(t, e.list, e.object+".declared.fields.some_field", "0123456789abcdef")
			s.until(t, "the owner", `/Managed by\s+shop/.test(document.querySelector("main").innerText)`)
			s.picture(t, "owner-"+e.kind)
		})

		t.Run(e.kind+" changed back after a lost response", func(t *testing.T) {
			s.store(t, e, "7", "")
			s.edit(t, e, "21")
			s.saveWithoutResponse(t, e.kind)
			s.expectNumber(t, e, "21")
			s.fill(t, e.label, "7"+kb.Enter)
			s.closed(t)
			s.expectNumber(t, e, "7")
		})

		t.Run(e.kind+" changed by a colleague after a lost response", func(t *testing.T) {
			s.store(t, e, "7", "")
			s.edit(t, e, "21")
			s.saveWithoutResponse(t, e.kind)
			s.store(t, e, "2", "")
			s.saveAgain(t, "Save", "2")
			s.expectNumber(t, e, "21")
		})
	}

	t.Run("an expression that the server rewrites", func(t *testing.T) {
		s.openForm(t, "#/schedules/mail", "Edit")
		s.fill(t, "Cron expression", "quartz: 0 30 8 ? * 6L")
		s.saveWithoutResponse(t, "schedules")
		s.confirm(t, "Save")
		s.closed(t)
		s.expectAPI(t, "schedules/mail", "r.schedule.spec.expression", "30 8 * * friL")
	})

	t.Run("no changes", func(t *testing.T) {
		s.openForm(t, "#/queues/mail", "Settings")
		s.confirm(t, "Save")
		s.see(t, "There were no changes to save")
	})
	s.quiet(t, "status of 400") // outdated etags, and previews of a partly typed schedule
}

// holdWrite delays the next PUT request that is not a dry run until the page calls release().
func (b *browser) holdWrite(t *testing.T) {
	t.Helper()
	ask[chromedp.Void](t, b, `{
		const real = fetch;
		window.release = undefined;
		window.fetch = async (url, init) => {
			if (init.method === "PUT" && !init.body.includes("dry_run")) {
				window.fetch = real;
				await new Promise((resolve) => (window.release = resolve));
			}
			return real(url, init);
		};
		void 0;
	}`)
}

// TestFormsSaveWithoutETags uses a cluster whose upgrade is not complete.
func TestFormsSaveWithoutETags(t *testing.T) {
	t.Parallel()
	members := cluster.ForTest(t, binary, 1, "--max-feature-level", "14")
	must(t, members.Start(t.Context()))
	s := &site{browser: open(t), url: proxy(t, members.Members[0].HTTP)}
	s.do(t, chromedp.Navigate(s.url))
	s.ready(t)
	for _, e := range editables(s.url) {
		t.Run(e.kind, func(t *testing.T) {
			s.store(t, e, "7", "")
			s.edit(t, e, "21")
			s.saveWithoutResponse(t, e.kind)
			s.fill(t, e.label, "7"+kb.Enter)
			s.closed(t)
			s.expectAPI(t, e.list, "["+e.object+"."+e.number+", "+e.object+".etag]", "7,")
		})
	}

	t.Run("new quota", func(t *testing.T) {
		s.openForm(t, "#/quotas", "New quota")
		s.fill(t, "Pattern", "mail")
		s.fill(t, "Queues", "3")
		s.refusedAt(t, "Pattern", `"mail" is already in use`)
		s.fill(t, "Pattern", "shop"+kb.Enter)
		s.see(t, "Created shop")
	})
	s.quiet(t)
}

// TestSavingWithARestrictedRole works as an operator of one queue, who becomes a viewer while a form is open.
func TestSavingWithARestrictedRole(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	put := func(path, body string) { call(t, http.MethodPut, address+"v1/"+path, root, body, "") }
	const ann = `{"name": "ann", "grants": [{"role": "operator", "queues": ["mail"]}]}`
	token := call(t, http.MethodPost, address+"v1/tokens", root, ann, "secret")
	put("schedules/theirs", `{"spec": {"expression": "@daily"}, "task": {"queue": "billing"}}`)
	b := signedIn(t, address, token)
	b.ready(t)

	for _, e := range editables(address)[:2] {
		put(e.kind+"/mail", fmt.Sprintf(e.body, "7", declaration))
		b.openForm(t, e.page, e.button)
		b.fill(t, e.label, "21")
		put(e.kind+"/mail", fmt.Sprintf(e.body, "2", declaration))
		b.saveAgain(t, "Save", "2")
		b.until(t, "the value and the owner", `/Managed by\s+shop.*\b21\b/s.test(document.querySelector("main").innerText)`)
	}

	b.openForm(t, "#/schedules", "New schedule")
	b.fill(t, "Name", "theirs") // the operator cannot see that this name is in use
	b.fill(t, "Cron expression", "@hourly")
	b.fill(t, "Queue", "mail"+kb.Enter)
	b.until(t, "a refusal in sight", `document.querySelector("dialog .error")?.getBoundingClientRect().bottom
		< document.querySelector("dialog").getBoundingClientRect().bottom`)
	b.picture(t, "name-of-another-team")
	b.fill(t, "Name", "ours"+kb.Enter)
	b.see(t, "Created ours")

	b.openForm(t, "#/queues/mail", "Settings")
	b.fill(t, "Concurrency limit", "3")
	put("tokens/ann/grants", `{"grants": [{"role": "viewer", "queues": ["mail"]}]}`)
	b.confirm(t, "Save")
	b.until(t, "a refusal, and the input", `document.querySelector("dialog .error")?.innerText.includes("operator")
		&& document.querySelector("dialog input").value === "3"`)
}

func TestGrantsChangedBackAfterALostResponse(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "shop", "grants": [{"role": "producer", "queues": ["mail"]}]}`, "")
	b := signedIn(t, address, root)
	b.ready(t)

	b.openForm(t, "#/access", "Edit the grants of shop")
	b.click(t, "Add a role")
	b.saveWithoutResponse(t, "tokens")
	b.see(t, "reader all queues")
	b.click(t, "Remove reader")
	b.confirm(t, "Save")
	b.closed(t)
	b.gone(t, "reader all queues")

	b.click(t, "Edit the grants of shop")
	b.click(t, "Add a role")
	call(t, http.MethodPut, address+"v1/tokens/shop/grants", root, `{"grants": [{"role": "viewer", "queues": ["mail"]}]}`, "")
	b.confirm(t, "Save")
	b.see(t, "Changed elsewhere to: viewer on mail")
	b.inspect(t, "changed-grants")
}

// TestFormsThatReadFirst saves again after a lost response. Tasks and the limits of keys have no etags.
func TestFormsThatReadFirst(t *testing.T) {
	t.Parallel()
	s := newSite(t)

	for name, c := range map[string]struct{ label, lost, final, want string }{
		"a key's limit is changed back": {"Concurrency limit", "21", "7", "7,5,3"},
		"a key's limit is restored":     {"Concurrency limit", kb.Backspace, "7", "7,5,3"},
		"a burst that is the default":   {"Burst (tasks)", "5", "2", "7,5,2"},
	} {
		t.Run(name, func(t *testing.T) {
			const limits = `{"keys": [{"fair_key": "acme", "max_running": 7, "rate": {"tasks": 5, "burst": 3}}]}`
			call(t, http.MethodPost, s.url+"v1/queues/shops:limit", "", limits, "")
			s.fresh(t, "#/queues/shops")
			s.click(t, "Limits of acme")
			s.fill(t, c.label, c.lost)
			s.saveWithoutResponse(t, "queues")
			s.fill(t, c.label, c.final+kb.Enter)
			s.see(t, "Saved the limits of acme")
			s.expectAPI(t, "queues/shops/keys", "r.keys.map((k) => [k.max_running, k.rate.tasks, k.rate.burst])", c.want)
		})
	}

	for name, payload := range map[string]string{"a task's payload is changed back": "first", "a task's payload is repeated": "second"} {
		t.Run(name, func(t *testing.T) {
			s.fresh(t, "#/")
			id := s.openTask(t, payload, "first")
			s.cli(t, "worker", "--queues", payload, "--max-tasks", "1", "--exec", "exit 100")
			s.inState(t, "Dead letter")
			s.click(t, "Edit and run")
			s.fill(t, "Payload", "second")
			s.loseResponse(t, http.MethodPost, ":correct")
			s.confirm(t, "Run again")
			s.see(t, "a proxy returned status 504")
			s.expectPayload(t, id, "second")
			s.fill(t, "Payload", payload)
			s.confirm(t, "Run again")
			s.see(t, "Saved and retried")
			s.expectPayload(t, id, payload)
		})
	}

	t.Run("a task that has completed since is not run again", func(t *testing.T) {
		s.fresh(t, "#/")
		s.openTask(t, "once", "first")
		s.click(t, "Edit and run")
		s.fill(t, "Payload", "second")
		s.loseResponse(t, http.MethodPost, ":correct")
		s.confirm(t, "Run again")
		s.see(t, "a proxy returned status 504")
		s.cli(t, "worker", "--queues", "once", "--max-tasks", "1", "--exec", "true")
		s.fill(t, "Payload", "third")
		s.confirm(t, "Run again")
		s.until(t, "a refusal", `/completed|finished/.test(document.querySelector("dialog [role=alert]")?.innerText)`)
		s.expectAPI(t, "queues/once", "r.queue.pending", "0")
	})
	s.quiet(t)
}

func TestMessagesComeFromTheServer(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	finish := func(t *testing.T, queue string) {
		t.Helper()
		s.cli(t, "worker", "--queues", queue, "--max-tasks", "1", "--exec", "true")
	}

	t.Run("workflow", func(t *testing.T) {
		graph := client.NewGraph("order").Add("ship", args("ship"), client.Queue("orders"))
		receipt, err := s.client.Workflows().Enqueue(t.Context(), graph)
		must(t, err)
		s.openForm(t, "#/workflows/"+receipt.WorkflowID, "Cancel")
		finish(t, "orders")
		s.confirm(t, "Cancel the workflow")
		s.see(t, "The workflow has already ended")
	})

	t.Run("batch", func(t *testing.T) {
		id := ask[string](t, s.browser, `fetch("v1/batches", {method: "POST", headers: {"Content-Type": "application/json"}, body: "{}"})
			.then((r) => r.json()).then((r) => r.batch.id)`)
		call(t, http.MethodPost, s.url+"v1/tasks", "", `{"tasks": [{"queue": "rows", "batch_id": "`+id+`"}]}`, "")
		call(t, http.MethodPost, s.url+"v1/batches/"+id+":close", "", "{}", "")
		s.openForm(t, "#/batches/"+id, "Cancel")
		finish(t, "rows")
		s.confirm(t, "Cancel the batch")
		s.see(t, "The batch has already ended")
	})

	t.Run("hold", func(t *testing.T) {
		s.cli(t, "enqueue", "sync", "--fair-key", "acme")
		for _, hold := range []struct{ minutes, result string }{
			{"60", "Holding key acme"},
			{"5", "An earlier hold on key acme stays until"},
			{"90", "Holding key acme"},
		} {
			s.openForm(t, "#/queues/sync", "Hold tasks")
			s.fill(t, "Fair key", "acme")
			s.fill(t, "Duration (minutes)", hold.minutes+kb.Enter)
			s.until(t, hold.result, `document.querySelector(".notes > :last-child")?.textContent.startsWith(`+quote(hold.result)+`)`)
		}
	})
	s.quiet(t)
}
