package web

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestDashboard opens every page and performs its main actions.
func TestDashboard(t *testing.T) {
	t.Parallel()
	b := open(t)
	server := serve(t)
	ctx := context.Background()
	b.do(t, chromedp.Navigate(proxy(t, server.HTTPAddr)))
	b.see(t, "No tasks yet")
	b.visit(t, "#/tasks")
	b.until(t, "an empty list", `document.querySelector("h1").innerText === "Tasks" && document.body.innerText.includes("No tasks yet")`)
	b.quiet(t)
	d := fill(ctx, t, server.Addr)

	t.Run("pages", func(t *testing.T) {
		for _, p := range []struct{ name, place, shows string }{
			{"overview", "", "nobody"},
			{"tasks", "tasks", "No workers"},
			{"completed", "tasks?state=completed", "send"},
			{"task", "tasks/" + d.dead, hostile},
			{"running", "tasks/" + d.busy, hostile},
			{"dead-letters", "dead-letters", "i/o timeout"},
			{"queues", "queues", "No workers"},
			{"queue", "queues/mail", "Dead letters"},
			{"schedules", "schedules", "Monday"},
			{"schedule", "schedules/nightly", "has not fired yet"},
			{"workflows", "workflows", hostile},
			{"workflow", "workflows/" + d.workflow, hostile},
			{"batches", "batches", hostile},
			{"batch", "batches/" + d.batch, hostile},
			{"operations", "operations", "No operations"},
			{"workers", "workers", hostile},
			{"cluster", "cluster", "Leader"},
			{"unknown", "nothing/here", "Page not found"},
			{"unknown-task", "tasks/0000000000000", "All tasks"},
			{"bad-filter", "tasks?where=color", "color"},
		} {
			t.Run(p.name, func(t *testing.T) {
				b.visit(t, "#/"+p.place)
				b.see(t, p.shows)
				b.inspect(t, p.name)
				b.until(t, "no stored HTML", "!document.querySelector('img, #app script, #app b b, #app i i')")
				b.quiet(t, "status of 404", "status of 400")
			})
		}
	})

	t.Run("filter", func(t *testing.T) {
		b.visit(t, "#/tasks")
		b.slash(t)
		b.press(t, "mai")
		b.click(t, "Queue\nmail")
		b.until(t, "the queue in the address", `location.hash.includes("queue=mail")`)
		b.clickOn(t, "the state", `[...document.querySelectorAll(".tabs label")].find((l) => l.innerText.startsWith("Dead letter"))`)
		b.until(t, "the state in the address", `location.hash.includes("state=dead_letter")`)
		b.slash(t)
		b.press(t, `labels.n == "3"`+kb.Enter)
		b.until(t, "one row", `document.querySelectorAll("tbody td.what").length === 1`)
		b.until(t, "the exact count", `document.querySelector(".tabs :checked + span em")?.textContent === "1"`)
		b.press(t, kb.Escape)
		ask[chromedp.Void](t, b, "document.activeElement.blur()")
		b.press(t, "jx")
		b.see(t, "1 task")
		b.click(t, "Retry")
		b.confirm(t, "Retry 1 task")
		b.see(t, "Retried 1 task")
		b.quiet(t)
	})

	t.Run("saved view", func(t *testing.T) {
		b.visit(t, "#/tasks?state=dead_letter&queue=mail")
		b.click(t, "Save view")
		b.fill(t, "Name", hostile)
		b.accessible(t)
		b.confirm(t, "Save")
		b.visit(t, "#/tasks")
		b.click(t, hostile)
		b.until(t, "its filter", `location.hash === "#/tasks?state=dead_letter&queue=mail"`)
		b.click(t, "Rename")
		b.fill(t, "Name", "Lost letters")
		b.confirm(t, "Save")
		b.until(t, "the new name alone", `document.querySelector(".views ul").innerText.trim() === "Lost letters"`)
		b.visit(t, "#/workers")
		b.do(t, chromedp.Reload()) // the saved view survives a reload
		b.ready(t)
		b.press(t, "k", chromedp.KeyModifiers(chromedp.ModifierCtrl))
		b.until(t, "the palette", `document.activeElement.role === "combobox"`)
		b.press(t, "lost"+kb.Enter)
		b.until(t, "its filter", `location.hash === "#/tasks?state=dead_letter&queue=mail" && !document.querySelector("dialog")`)
		b.ready(t)
		b.accessible(t)
		b.picture(t, "view")
		b.click(t, "Delete the view")
		b.confirm(t, "Delete")
		b.until(t, "nothing kept", `!document.querySelector(".views ul") && localStorage.length === 0`)
		b.quiet(t)
	})

	t.Run("long list", func(t *testing.T) {
		b.visit(t, "#/tasks?queue=nobody")
		b.see(t, "wait")
		b.until(t, "all tasks, of which few are drawn", `(() => {
			scrollTo(0, document.body.scrollHeight);
			const last = [...document.querySelectorAll("tbody tr[aria-rowindex]")].at(-1);
			return last.ariaRowIndex === "150" && document.querySelectorAll("tbody tr").length < 100;
		})()`)
		b.quiet(t)
	})

	t.Run("slow filter", func(t *testing.T) {
		b.visit(t, "#/tasks")
		ask[chromedp.Void](t, b, `void (window.counts = [], new MutationObserver(() => {
			window.progressed ||= /Searched [0-9]+ of/.test(document.querySelector(".scan")?.textContent);
			counts.push(document.querySelector(".tabs :checked + span em")?.textContent);
		}).observe(document.body, {subtree: true, childList: true, characterData: true}))`)
		ten := "[0,1,2,3,4,5,6,7,8,9]"
		b.slash(t)
		b.press(t, ten+".all(a, "+ten+".all(b, "+ten+".all(c, "+ten+`.all(d, queue != "none"))))`+kb.Enter)
		b.until(t, "the progress of the search", "window.progressed")
		b.until(t, "what is known at once", `counts.some((c) => /([0-9]\+|…)$/.test(c))`)
		b.until(t, "the exact count", `/^[1-9][0-9,]*$/.test(document.querySelector(".tabs :checked + span em").textContent)`)
		b.quiet(t)
	})

	t.Run("task", func(t *testing.T) {
		b.visit(t, "#/tasks/"+d.dead)
		b.see(t, `"long": 9007199254740993`) // the large number is not rounded
		b.click(t, "Edit and run")
		b.fill(t, "Payload", `{"to":"grace"}`)
		b.confirm(t, "Run again")
		b.see(t, "Saved and retried")
		b.see(t, `"to": "grace"`)
		b.until(t, "the same task", "location.hash.includes("+quote(d.dead)+")")

		b.visit(t, "#/tasks/"+d.step)
		b.until(t, "the name of its workflow, and what it runs after", fmt.Sprintf(
			`[%s, "check"].every((name) => [...document.querySelectorAll("dd a")].some((a) => a.innerText === name))`, quote("close "+hostile)))

		b.visit(t, "#/tasks/"+d.busy)
		b.see(t, "page 1 is drawn "+hostile) // shown while the task is still running
		b.click(t, "Requeue")
		b.confirm(t, "Requeue")
		b.until(t, "both runs", `/Attempt 1 ran.*Requeued.*Attempt 1 started/s.test(document.querySelector(".timeline").innerText)`)

		silent, err := d.client.Enqueue(ctx, args("silent"), client.Queue("images"))
		must(t, err)
		b.visit(t, "#/tasks/"+silent.ID)
		b.see(t, silent.ID)
		b.click(t, "Requeue")
		b.confirm(t, "Requeue")
		b.until(t, "a run without output",
			`/Attempt 1 ran.*interrupted.*Attempt 1 started/s.test(document.querySelector(".timeline").innerText)`)
		_, err = d.client.Cancel(ctx, silent.ID)
		must(t, err)

		b.visit(t, "#/tasks/"+d.scheduled)
		b.click(t, "Run now")
		b.see(t, "Completed")
		b.click(t, "Enqueue a copy")
		b.fill(t, "Kind", "other")
		b.confirm(t, "Enqueue")
		b.see(t, "other")
		info, err := d.client.Get(ctx, strings.TrimSpace(ask[string](t, b, `location.hash.split("/").at(-1)`)))
		must(t, err)
		if info.Kind != "other" || !strings.Contains(string(info.Payload), `"long":9007199254740993`) {
			t.Errorf("the copy is %s with %s", info.Kind, info.Payload)
		}
		b.quiet(t)
	})

	t.Run("a copy keeps the options", func(t *testing.T) {
		made, err := d.client.Enqueue(ctx, client.Raw("send", []byte(`{}`)), client.Queue("mail"), func(n *rowlockv1.NewTask) {
			n.SingletonKey, n.Ordered, n.UniqueKey, n.FairKey, n.TraceContext = "s", true, "u", "f", "trace"
			n.MaxAttempts, n.MaxWorkerDeaths, n.TimeoutSeconds, n.Backoff = 7, 8, 9, &rowlockv1.Backoff{DelaysSeconds: []float64{10}}
			n.Labels, n.Require = map[string]string{"a": "b"}, map[string]string{"no": "worker"}
		})
		must(t, err)
		want, err := d.client.Get(ctx, made.ID)
		must(t, err)
		_, err = d.client.Cancel(ctx, made.ID)
		must(t, err)
		b.visit(t, "#/tasks/"+made.ID)
		b.see(t, "s (ordered)")
		b.click(t, "Enqueue a copy")
		b.confirm(t, "Enqueue")
		b.until(t, "the copy", "!location.hash.includes("+quote(made.ID)+")")
		got, err := d.client.Get(ctx, ask[string](t, b, `location.hash.split("/").at(-1)`))
		must(t, err)
		if want.ID, want.EnqueuedAt = got.ID, got.EnqueuedAt; !reflect.DeepEqual(got, want) {
			t.Errorf("the copy is\n%+v, want\n%+v", got, want)
		}
		_, err = d.client.Cancel(ctx, got.ID)
		must(t, err)
	})

	t.Run("workflow", func(t *testing.T) {
		b.visit(t, "#/workflows/"+d.workflow)
		b.click(t, "Retry")
		b.see(t, "2 tasks match")
		b.visit(t, "#/queues/mail") // navigating closes the dialog
		b.until(t, "no dialog", `!document.querySelector("dialog")`)
		b.quiet(t)
	})

	t.Run("dead letters", func(t *testing.T) {
		b.visit(t, "#/dead-letters")
		b.until(t, "the cause", `document.querySelector(".causes li").innerText.includes("i/o timeout")`)
		b.see(t, "Also others, such as dial tcp")
		b.click(t, "Delete all")
		b.see(t, "such as:")
		b.press(t, kb.Escape)
		b.until(t, "no dialog", `!document.querySelector("dialog")`)
		b.clickOn(t, ".causes li .button", `document.querySelector(".causes li .button")`)
		b.see(t, "such as:")
		b.clickOn(t, "dialog [type=checkbox]", `document.querySelector("dialog [type=checkbox]")`)
		b.clickOn(t, "dialog [type=submit]:enabled", `document.querySelector("dialog [type=submit]:enabled")`)
		b.until(t, "the operation", `location.hash.startsWith("#/operations/")`)
		b.see(t, "Done")
		b.accessible(t)
		b.quiet(t)
	})

	t.Run("queue", func(t *testing.T) {
		b.visit(t, "#/queues/mail")
		b.until(t, "its tasks, finished or not", `["Completed", "Dead letter"].every((state) => document.querySelector(".few")?.innerText.includes(state))`)
		b.until(t, "what fails in it", `document.querySelector(".causes li")?.innerText.includes("i/o timeout")`)
		b.visit(t, "#/queues/nobody")
		b.click(t, "Pause")
		b.confirm(t, "Pause")
		b.see(t, "Paused")
		b.click(t, "Settings")
		b.fill(t, "Concurrency limit", "7")
		b.accessible(t)
		b.confirm(t, "Save")
		b.see(t, "7 tasks")
		b.click(t, "Resume")
		b.gone(t, "Paused")
		b.click(t, "Purge the queue")
		b.confirm(t, "Purge")
		b.until(t, "an empty queue", `document.querySelector(".tile strong").textContent === "0"`)
		b.quiet(t)
	})

	t.Run("schedule", func(t *testing.T) {
		b.visit(t, "#/schedules/nightly")
		b.click(t, "Trigger now")
		b.until(t, "its task", `location.hash.startsWith("#/tasks/")`)
		b.visit(t, "#/schedules/nightly")
		b.see(t, "Fired")
		b.until(t, "what became of its task", `document.querySelector("tbody .state")?.innerText`)
		b.click(t, "Backfill")
		ask[chromedp.Void](t, b, `(() => {
			const from = document.querySelector("dialog input");
			from.value = new Date(Date.now() - 8 * 86400e3).toISOString().slice(0, 16);
			from.dispatchEvent(new Event("input", {bubbles: true}));
		})()`)
		// The number of working days in the range.
		runs := `document.querySelector("dialog [type=submit]").innerText.match(/Enqueue ([5-7]) runs/)?.[1]`
		b.until(t, "the preview", runs)
		want := ask[string](t, b, runs)
		b.accessible(t)
		b.confirm(t, "Enqueue")
		b.see(t, "Enqueued "+want+" runs")
		b.until(t, "them in the history", `[...document.querySelectorAll("tbody tr")].filter((r) => r.innerText.includes("backfill")).length === `+want)
		b.click(t, "Pause")
		b.fill(t, "Reason", "the ledger is closed")
		b.confirm(t, "Pause")
		b.see(t, "The schedule is paused (the ledger is closed)")
		b.visit(t, "#/schedules?health=paused")
		b.see(t, "the ledger is closed")
		b.quiet(t)
	})

	t.Run("schedule form", func(t *testing.T) {
		b.visit(t, "#/schedules")
		b.click(t, "New schedule")
		b.until(t, "the focus in the first field", `document.activeElement === document.querySelector("dialog input")`)
		b.press(t, "nightly")
		b.fill(t, "Cron expression", "0 7 * *")
		b.see(t, `Cron expression "0 7 * *" can't be read: it has 4 fields`)
		b.press(t, " *")
		b.see(t, `Name "nightly" is already in use`)
		b.fill(t, "Name", "weekly")
		b.fill(t, "Time zone", "Asia/Tokio")
		b.see(t, `Time zone "Asia/Tokio" is unknown`)
		for _, l := range looks {
			b.as(t, l)
			b.accessible(t)
			b.picture(t, "schedule-form-"+l.name)
		}
		b.as(t, looks[0])
		b.fill(t, "Time zone", "Asia/Tokyo")
		b.until(t, "the next times, as that zone has them", `(() => {
			const times = [...document.querySelectorAll("dialog .times li")];
			return times.length === 3 && times.every((t) => t.innerText.includes("07:00")) && document.querySelector(".firing").innerText.includes("At 07:00 every day (Asia/Tokyo)");
		})()`)
		b.fill(t, "Kind", "report")
		b.fill(t, "Queue", "no queue"+kb.Enter)
		b.see(t, `Queue "no queue" is not a valid queue name`)
		b.fill(t, "Queue", "mail"+kb.Enter)
		b.see(t, "Created weekly")
		b.until(t, "its page", `location.hash === "#/schedules/weekly"`)
		b.see(t, "report in mail")

		b.visit(t, "#/schedules/nightly")
		b.click(t, "Edit")
		b.until(t, "what it has", `document.querySelector("dialog .code").value === `+quote(nightly(30)))
		_, err := d.client.Schedules().Put(ctx, "nightly", nightly(30), args("changed"), client.TaskOptions(client.Queue("mail"), client.Label("team", "ops")), client.EndAfterFailures(9))
		must(t, err) // the schedule has now changed while its form is open
		b.fill(t, "Cron expression", nightly(45))
		b.saveAgain(t, "Save", "changed")
		b.see(t, fmt.Sprintf("At %02d:45", hour))
		stored := ask[string](t, b, `fetch("v1/schedules/nightly").then((r) => r.json()).then(({schedule: s}) =>
			[s.spec.expression, s.task.kind, s.task.labels.team, s.max_failures, atob(s.task.payload)].join())`)
		if want := nightly(45) + ",changed,ops,9," + payload; stored != want {
			t.Errorf("stored is %s, want %s", stored, want)
		}
		ask[chromedp.Void](t, b, "document.activeElement.blur()") // keeps the next Enter from reopening the form
		b.quiet(t, "status of 400")
	})

	t.Run("palette", func(t *testing.T) {
		b.press(t, "k", chromedp.KeyModifiers(chromedp.ModifierCtrl))
		b.until(t, "the palette", `document.activeElement.role === "combobox" && document.querySelector("dialog[open]")`)
		b.accessible(t)
		b.press(t, "enqueue"+kb.Enter) // the form replaces the palette
		b.see(t, "Enqueue a task")
		b.until(t, "the form", `document.querySelector("dialog[open] form")`)
		b.press(t, kb.Escape)
		b.until(t, "no dialog", `!document.querySelector("dialog")`)
		b.press(t, "k", chromedp.KeyModifiers(chromedp.ModifierCtrl))
		b.until(t, "the palette", `document.activeElement.role === "combobox" && document.querySelector("dialog[open]")`)
		b.press(t, "workers"+kb.Enter)
		b.until(t, "the page", `location.hash === "#/workers" && !document.querySelector("dialog")`)
		b.quiet(t)
	})

	t.Run("worker", func(t *testing.T) {
		_, err := d.client.Enqueue(ctx, args("slow"), client.Queue("images")) // earlier subtests have changed the original slow task
		must(t, err)
		b.visit(t, "#/workers")
		// The page moves the link just after the test has measured it, as a banner or new data can.
		b.clickOn(t, "the worker", `(() => {
			const link = document.querySelector("tbody a[href^='#/workers/']");
			if (link && (window.looks = (window.looks ?? 0) + 1) === 3)
				queueMicrotask(() => (link.closest("table").style.marginTop = "200px"));
			return link;
		})()`)
		b.see(t, "page 2 of 5")
		b.click(t, "Drain")
		b.confirm(t, "Drain")
		b.until(t, "the worker's mark, not only the notification", `document.querySelector("h1").innerText.includes("Draining")`)
		b.quiet(t)
	})
}
