package web

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
)

// countInteractions counts what a user does: a click, a shortcut, Enter and a run of typed characters count one each. Choosing from a
// <select>, which the tests do by script, counts two.
const countInteractions = `window.interactions = 0; window.counting ??= (() => {
	let typing = false;
	const count = (n, types) => { if (!(typing && types)) interactions += n; typing = types; };
	addEventListener("mousedown", () => count(1, false), true);
	addEventListener("change", (e) => e.target.matches("select") && count(2, false), true);
	addEventListener("keydown", (e) => count(1, !e.ctrlKey && (e.key.length === 1 || e.key === "Backspace")), true);
	return true;
})(); void 0`

// fromOverview runs a job from the overview and checks that it takes at most four interactions.
func (s *site) fromOverview(t *testing.T, job func()) {
	t.Helper()
	s.visit(t, "#/")
	ask[chromedp.Void](t, s.browser, countInteractions)
	job()
	if n := ask[int](t, s.browser, "interactions"); n < 1 || n > 4 {
		t.Errorf("the job took %d interactions, want 1 to 4", n)
	}
}

func (s *site) choose(t *testing.T, label, option string) {
	t.Helper()
	s.until(t, "the option "+option, `(() => {
		const select = document.querySelector('select[aria-label=`+quote(label)+`]');
		const option = [...select?.options ?? []].find((o) => o.text === `+quote(option)+`);
		if (option) { option.selected = true; select.dispatchEvent(new Event("change", {bubbles: true})); }
		return option;
	})()`)
}

func (s *site) searchTasks(t *testing.T, text string) {
	t.Helper()
	s.clickOn(t, "the search box", `document.querySelector("[role=search] input")`)
	s.press(t, text+kb.Enter)
}

func (s *site) rows(t *testing.T, n int) {
	t.Helper()
	s.until(t, fmt.Sprint(n, " rows"), fmt.Sprintf(`document.querySelector("table.tasks")?.ariaRowCount === "%d"`, n))
}

// selectRow ticks the row that contains a text.
func (s *site) selectRow(t *testing.T, text string) {
	t.Helper()
	s.clickOn(t, "the row "+text,
		`[...document.querySelectorAll("tbody tr")].find((r) => r.innerText.includes(`+quote(text)+`))?.querySelector("input")`)
}

func (s *site) clickInCause(t *testing.T, cause, button string) {
	t.Helper()
	s.clickOn(t, button+" of "+cause, `[...document.querySelectorAll(".causes li")].filter((c) => c.innerText.includes(`+quote(cause)+`))
		.flatMap((c) => [...c.querySelectorAll("button")]).find((b) => (b.ariaLabel ?? b.innerText) === `+quote(button)+`)`)
}

func (s *site) tasks(t *testing.T, q client.Query) (tasks []*client.TaskInfo) {
	t.Helper()
	for info, err := range s.client.List(t.Context(), q) {
		must(t, err)
		tasks = append(tasks, info)
	}
	return tasks
}

// importShop creates the tasks of an example shop. It imports them, because an import can give a failure a time in the past.
func (s *site) importShop(t *testing.T, lastNight time.Time) {
	t.Helper()
	var lines []string
	add := func(queue, kind, payload, state, more string, at time.Time) {
		lines = append(lines, fmt.Sprintf(`{"id":"%013d","queue":%q,"kind":%q,"state":%q,"priority":5,"enqueued_at":%q,"payload":%s%s}`,
			1000+len(lines), queue, kind, state, at.Add(-time.Minute).Format(time.RFC3339), payload, more))
	}
	dead := func(queue, kind, payload, labels, message string, at time.Time) {
		add(queue, kind, payload, "dead_letter", fmt.Sprintf(`,"reason":"failed","attempt":1,"retry_count":1,"labels":{%s},"finished_at":%q,`+
			`"errors":[{"at":%[2]q,"attempt":1,"cause":"permanent","message":%q}]`, labels, at.Format(time.RFC3339), message), at)
	}
	const traceback = "exit status 1: Traceback (most recent call last):\n  File \"/app/mailer.py\", line 57, in call\n    send(task)\n"
	earlier := lastNight.Add(-48 * time.Hour)
	for i := range 300 {
		dead("payments", "payment.capture", fmt.Sprintf(`{"order":%d,"currency":"EURO","account":9007199254740993}`, i), "",
			"java.lang.IllegalArgumentException: unknown currency EURO\n\tat shop.Money.of(Money.java:41)", earlier)
	}
	for order := 4709; order < 4715; order++ {
		cause := []string{"KeyError: 'first_name'", "smtplib.SMTPRecipientsRefused: (552, b'5.2.2 mailbox full')"}[order%2]
		dead("mail", "order.confirmation", fmt.Sprintf(`{"order":%d,"to":"ada@example.com"}`, order),
			fmt.Sprintf(`"customer":"%d"`, order%500), traceback+cause, earlier)
	}
	dead("stock", "", `{}`, "", "column price_net does not exist", lastNight)
	dead("stock", "stock.sync", `{}`, "", "column price_net does not exist", earlier)
	due := fmt.Sprintf(`,"run_at":%q`, time.Now().Add(24*time.Hour).Format(time.RFC3339))
	for i := range 20 {
		add("reminders", "cart.remind", fmt.Sprintf(`{"cart":%d,"lang":"de"}`, i), "scheduled", due, earlier)
	}
	file := filepath.Join(t.TempDir(), "tasks.jsonl")
	must(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	s.cli(t, "backup", "import", file, "--yes")

	label, err := s.client.Enqueue(t.Context(), client.Raw("label.print", []byte(`{"order":4711}`)), client.Queue("shipping"))
	must(t, err)
	s.cli(t, "task", "cancel", label.ID)
	call(t, http.MethodPost, "http://"+s.server.HTTPAddr+"/v1/workflows", "", `{"name":"order-4711","tasks":[{"ref":"a","queue":"flows"}]}`, "")
}

// TestOnCall does the jobs of an on-call engineer.
func TestOnCall(t *testing.T) {
	s := newSite(t)
	// It is between 12:00 and 13:00 in the browser's zone, so last night does not depend on when the test runs.
	zone := fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12)
	_, err := chromedp.Call(s.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: zone})
	must(t, err)
	s.importShop(t, time.Now().Add(-10*time.Hour))
	s.do(t, chromedp.Reload())
	s.ready(t)
	palette := func(t *testing.T) {
		s.press(t, "k", chromedp.KeyModifiers(chromedp.ModifierCtrl))
		s.until(t, "the palette", `document.activeElement.role === "combobox" && document.querySelector("dialog[open]")`)
	}

	t.Run("why the mail of order 4711 was not sent", func(t *testing.T) {
		s.fromOverview(t, func() {
			palette(t)
			s.press(t, "4711")
			s.see(t, "Workflow\norder-4711")
			s.press(t, kb.Enter)
			s.rows(t, 2)
			s.until(t, "the cause in the first row", `/"order":4711.*customer=211.*mailbox full/s.test(document.querySelector("tbody tr").innerText)`)
		})
		s.gone(t, "Traceback")
		s.until(t, "a count on each tab", `[...document.querySelectorAll(".tabs em")].map((e) => e.textContent).join("") === "20000101"`)
		s.inspect(t, "search")
		s.as(t, looks[2])
		s.until(t, "the queue and the error on a phone", `((row) => row.querySelector(".where").checkVisibility() &&
			row.innerText.includes("mailbox full"))(document.querySelector("tbody tr"))`)
		s.as(t, looks[0])
	})

	t.Run("what failed last night", func(t *testing.T) {
		s.fromOverview(t, func() {
			s.click(t, "Dead letters")
			s.see(t, "308 tasks with 5 causes")
			s.choose(t, "Time range", "Last night")
			s.see(t, "1 task with 1 cause")
			s.see(t, "column price_net does not exist")
		})
		s.inspect(t, "last-night")
		s.click(t, "Show all tasks that failed in this range")
		s.rows(t, 1)
	})

	t.Run("search box", func(t *testing.T) {
		s.visit(t, "#/tasks")
		top := `document.querySelector("[role=search]").getBoundingClientRect().top`
		before := ask[float64](t, s.browser, top)
		s.searchTasks(t, "customer=211")
		s.rows(t, 1)
		if after := ask[float64](t, s.browser, top); after != before {
			t.Errorf("the first filter moved the search box from %v to %v", before, after)
		}
		s.searchTasks(t, "mailbox full")
		s.rows(t, 3)
		s.click(t, "Edit Text")
		s.until(t, "the chip's text in the box", `document.activeElement.value === "mailbox full"`)
		s.press(t, " 4709"+kb.Enter)
		s.rows(t, 1)
		ask[chromedp.Void](t, s.browser, "history.back()")
		s.rows(t, 3)

		s.visit(t, "#/tasks")
		s.searchTasks(t, `payload.order == "4711"`)
		s.click(t, "Search for 4711")
		s.rows(t, 2)
		s.visit(t, "#/tasks")
		s.clickOn(t, "the search box", `document.querySelector("[role=search] input")`)
		s.press(t, "confirm")
		s.click(t, "Kind\norder.confirmation")
		s.rows(t, 6)
	})

	t.Run("Back returns to the same place", func(t *testing.T) {
		s.visit(t, "#/tasks?queue=payments")
		s.until(t, "all rows", `(scrollTo(0, document.body.scrollHeight), document.querySelector("[aria-rowindex='300']"))`)
		s.clickOn(t, "a late row", `document.querySelector("[aria-rowindex='290'] a")`)
		s.until(t, "the task", `location.hash.startsWith("#/tasks/") && !document.querySelector("table.tasks") && scrollY === 0`)
		ask[chromedp.Void](t, s.browser, "history.back()")
		s.until(t, "the row in view", `(() => {
			const top = document.querySelector("[aria-rowindex='290']")?.getBoundingClientRect().top;
			return top > 0 && top < innerHeight;
		})()`)
	})

	t.Run("a cause without a kind covers only its own tasks", func(t *testing.T) {
		s.visit(t, "#/dead-letters?queue=stock&sort=-last")
		s.clickInCause(t, "price_net", "Delete")
		s.see(t, "Delete 1 task")
		s.press(t, kb.Escape)
	})

	t.Run("fix and rerun 300 dead letters", func(t *testing.T) {
		s.fromOverview(t, func() {
			s.clickInCause(t, "unknown currency", "Edit and retry")
			s.clickOn(t, "the currency", `[...document.querySelectorAll("dialog textarea")].find((i) => i.value === "EURO")`)
			s.press(t, kb.Backspace)
			s.see(t, "Edit and retry 300 tasks")
			s.inspect(t, "edit")
			s.press(t, kb.Enter)
			s.see(t, "Edited and retried 300 tasks")
		})
		tasks := s.tasks(t, client.Query{Queue: "payments", States: []client.State{client.Pending}})
		for i, info := range tasks {
			if want := fmt.Sprintf(`{"order":%d,"currency":"EUR","account":9007199254740993}`, i); string(info.Payload) != want {
				t.Fatalf("payload %s, want %s", info.Payload, want)
			}
		}
		if len(tasks) != 300 {
			t.Errorf("%d tasks are pending, want 300", len(tasks))
		}
	})

	t.Run("a list stands still", func(t *testing.T) {
		enqueue := func(kind string) {
			s.cli(t, "enqueue", "live", "--kind", kind)
		}
		enqueue("first")
		s.visit(t, "#/tasks?queue=live&state=pending")
		s.selectRow(t, "first")
		s.see(t, "Resume updates")
		enqueue("second")
		s.until(t, "the new count", `document.querySelector(".tabs :checked + span em").textContent === "2"`)
		s.rows(t, 1)
		s.click(t, "Clear the selection")
		s.rows(t, 2)
		s.click(t, "Pause updates")
		s.see(t, "Resume updates")
		enqueue("third")
		s.until(t, "the new count", `document.querySelector(".tabs :checked + span em").textContent === "3"`)
		s.rows(t, 2)
		s.click(t, "Resume updates")
		s.rows(t, 3)

		// The task changes state while the dialog is open, so the server refuses to delete it.
		s.selectRow(t, "third")
		s.click(t, "Delete")
		s.see(t, "Delete 1 task")
		s.cli(t, "task", "cancel", "--queue", "live", "--kind", "third", "--yes")
		s.confirm(t, "Delete 1 task")
		s.see(t, "No task was changed")
		s.gone(t, "Deleted 1 task")
		s.press(t, kb.Escape)
	})

	t.Run("edit, reschedule, move and export", func(t *testing.T) {
		all := func(action string) {
			s.gone(t, "All that match")
			s.selectRow(t, "cart.remind")
			s.click(t, "All that match")
			s.clickOn(t, action, `[...document.querySelectorAll(".bulk button")].find((b) => b.innerText === `+quote(action)+`)`)
			s.until(t, "the tasks", `document.querySelector("dialog .state-counts")?.innerText.includes("20")`)
		}
		s.visit(t, "#/tasks?q=cart")
		all("Edit")
		s.fill(t, "lang", "en")
		s.confirm(t, "Edit 20 tasks")
		all("Reschedule")
		s.fill(t, "Priority", "9")
		s.confirm(t, "Reschedule 20 tasks")
		all("Move")
		s.fill(t, "Queue", "later")
		s.confirm(t, "Move 20 tasks")
		s.see(t, "Moved 20 tasks")
		where := `payload.lang == "en" && priority == 9 && state == "scheduled"`
		if n := len(s.tasks(t, client.Query{Queue: "later", Where: where})); n != 20 {
			t.Errorf("%d tasks have all the changes and are still scheduled, want 20", n)
		}

		s.visit(t, "#/dead-letters?queue=mail")
		s.click(t, "Export")
		s.see(t, "Download 6 tasks")
		file := filepath.Join(t.TempDir(), "tasks.jsonl")
		must(t, os.WriteFile(file, []byte(s.download(t, "Download 6 tasks")), 0o600))
		want := s.cli(t, "dlq", "export", "--queue", "mail")
		s.cli(t, "dlq", "purge", "--queue", "mail", "--yes")
		s.cli(t, "backup", "import", file, "--yes")
		if got := s.cli(t, "dlq", "export", "--queue", "mail"); got != want {
			t.Errorf("after importing the export:\n%s\nwant:\n%s", got, want)
		}
	})

	t.Run("retrying all leaves delayed tasks alone", func(t *testing.T) {
		s.visit(t, "#/tasks?q=a")
		s.selectRow(t, "order.confirmation")
		s.click(t, "All that match")
		s.inspect(t, "bulk-bar")
		s.click(t, "Retry")
		s.see(t, "Retry 6 tasks")
		s.until(t, "a count by state", `/^6\s+Dead letter$/.test(document.querySelector(".state-counts").innerText)`)
		s.picture(t, "retry-all")
		s.click(t, "Try a few first")
		s.confirm(t, "Retry 6 tasks")
		s.see(t, "Done")
		if n := len(s.tasks(t, client.Query{States: []client.State{client.Scheduled}})); n != 20 {
			t.Errorf("%d tasks are still scheduled, want 20", n)
		}
	})
	s.quiet(t)
}

// failNext leases a task of the queue "mail", fails it permanently, and returns its ID.
func failNext(t *testing.T, b *browser, root string) string {
	t.Helper()
	return ask[string](t, b, `(async () => {
		const post = (path, body) => fetch("v1/" + path, {method: "POST", body: JSON.stringify(body),
			headers: {"Authorization": `+quote("Bearer "+root)+`, "Content-Type": "application/json"}}).then((r) => r.json());
		const {session_id} = await post("sessions", {worker: {worker_id: "w", queues: [{queue: "mail"}]}});
		const {tasks: [{id, token}]} = await post("sessions/" + session_id + ":lease", {wait_seconds: 30, max_tasks: 1});
		await post("tasks/" + id + ":fail", {token, failure: {message: "no route", permanent: true}});
		return id;
	})()`)
}

// A stopped operation names who started it and shows the task that failed again.
func TestStoppedOperation(t *testing.T) {
	address, root := secured(t)
	token := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "ann", "grants": [{"role": "operator"}]}`, "secret")
	const task = `{"queue": "mail", "kind": "send", "max_attempts": 1}`
	call(t, http.MethodPost, address+"v1/tasks", root, `{"tasks": [`+task+`,`+task+`]}`, "")
	b := open(t)
	b.do(t, chromedp.Navigate(address+"#/dead-letters"))
	b.fill(t, "Token", token+kb.Enter)
	b.see(t, "No dead letters")
	failNext(t, b, root)
	failNext(t, b, root)
	b.see(t, "2 tasks with 1 cause")
	b.click(t, "Retry all")
	b.confirm(t, "Retry 2 tasks")
	b.see(t, "ann (dashboard)")
	id := failNext(t, b, root)
	b.see(t, "the canary task failed again")
	b.until(t, "the task that failed again", `[...document.querySelectorAll(".few tbody small")].map((e) => e.innerText).join() === `+quote(id))
	b.accessible(t)
	b.quiet(t, "status of 401")
}

func TestEmptySearchExplainsRetention(t *testing.T) {
	s := newSite(t)
	const expire = "Finished tasks expire by age and size"
	s.visit(t, "#/tasks?q=4711")
	s.see(t, expire)
	s.gone(t, "oldest retained task")

	id := strings.TrimSpace(s.cli(t, "enqueue", "mail"))
	s.visit(t, "#/tasks?q=4711&queue=mail")
	s.see(t, "Queue mail has no finished tasks.")

	s.cli(t, "task", "cancel", id)
	s.cli(t, "enqueue", "mail", "--delay", "1s")
	s.cli(t, "worker", "--queues", "mail", "--max-tasks", "1", "--exec", "true")
	oldest := s.tasks(t, client.Query{Queue: "mail", States: []client.State{client.Cancelled}})[0]
	s.until(t, "when the oldest task finished", fmt.Sprintf(
		`/The oldest retained task of queue mail finished on .*:\d\d:%02d/.test(document.body.innerText)`, oldest.FinishedAt.Second()))
	s.inspect(t, "empty-search")

	s.visit(t, "#/tasks?q=4711&state=pending")
	s.see(t, "Search all states")
	s.gone(t, expire)
}
