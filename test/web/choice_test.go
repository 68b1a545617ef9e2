package web

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// enqueueFree enqueues n delayed tasks whose payload has the tier "free", and returns their IDs, newest first.
func (b *browser) enqueueFree(t *testing.T, address, token, queue string, n int) []string {
	t.Helper()
	task := fmt.Sprintf(`,{"queue": %q, "payload_json": {"tier": "free"}, "delay_seconds": 3600}`, queue)
	call(t, http.MethodPost, address+"v1/tasks", token, `{"tasks": [`+strings.Repeat(task, n)[1:]+`]}`, "")
	return ask[[]string](t, b, `(async () => {
		const ids = [];
		let cursor = "";
		do { // a search returns what it has found within its time limit
			const response = await fetch("v1/tasks:search?limit=1000&queue=`+queue+`&cursor=" + cursor, {headers: {Authorization: "Bearer `+token+`"}});
			const page = await response.json();
			ids.push(...(page.tasks ?? []).map((t) => t.id));
			cursor = encodeURIComponent(page.next_cursor ?? "");
		} while (cursor);
		return ids;
	})()`)
}

// upgrade takes a task out of the filter tier=free. Its state and queue stay the same.
func upgrade(t *testing.T, address, token, id string) {
	t.Helper()
	call(t, http.MethodPost, address+"v1/tasks:edit", token, `{"corrections": [{"id": "`+id+`", "payload_json": {"tier": "paid"}}]}`, "")
}

func (b *browser) expectChosen(t *testing.T, rows int, count string) {
	t.Helper()
	b.until(t, fmt.Sprintf("%d checked rows and the count %q", rows, count), fmt.Sprintf(
		`document.querySelectorAll("tbody :checked").length === %d && document.querySelector(".bulk b")?.innerText === %q`, rows, count))
}

// fresh shows a page without the dialog, the selection and the notifications of an earlier subtest.
func (b *browser) fresh(t *testing.T, place string) {
	t.Helper()
	b.visit(t, place)
	b.do(t, chromedp.Reload())
	b.ready(t)
}

func TestChangesReachTheChosenTasks(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	allButOne := func(t *testing.T, queue string) (unchecked string) {
		t.Helper()
		ids := s.enqueueFree(t, s.url, "", queue, 4)
		s.fresh(t, "#/tasks?queue="+queue)
		s.clickOn(t, "all rows", `document.querySelector("thead .box input")`)
		s.click(t, "All that match")
		s.selectRow(t, ids[1])
		return ids[1]
	}

	t.Run("an operation leaves out an unchecked row", func(t *testing.T) {
		unchecked := allButOne(t, "delete")
		ask[chromedp.Void](t, s.browser, `{
			const real = fetch;
			window.selections = [];
			window.fetch = (url, init) => (selections.push(...init?.body?.match(/"selection":.*/g) ?? []), real(url, init));
			void 0;
		}`)
		s.clickInBar(t, "Delete")
		s.confirm(t, "Delete 3 tasks")
		s.inState(t, "Done")
		s.expectAPI(t, "tasks?queue=delete", "r.tasks.map((t) => t.id)", unchecked)
		s.until(t, "no empty criterion", `selections.length > 1 && !selections.some((s) => /"(queue|kind|where|states)":(""|\[\])/.test(s))`)
	})

	t.Run("an operation leaves out a task that arrives while its dialog is open", func(t *testing.T) {
		allButOne(t, "race")
		s.clickInBar(t, "Delete")
		s.see(t, "3 tasks match")
		s.enqueueFree(t, s.url, "", "race", 30)
		s.confirm(t, "Delete 3 tasks")
		s.inState(t, "Done")
		s.see(t, "tasks in race, except 1 task, as of ")
		s.expectAPI(t, "tasks?queue=race", "String(r.tasks.length)", "31")
	})

	t.Run("the rows, the count, the export and the change agree", func(t *testing.T) {
		unchecked := allButOne(t, "move")
		s.expectChosen(t, 3, "3 tasks")
		s.inspect(t, "all-but-one")
		s.click(t, "Export")
		if file := s.download(t, "Download 3 tasks"); strings.Contains(file, unchecked) {
			t.Errorf("the export has the unchecked task %s:\n%s", unchecked, file)
		}
		s.closed(t)
		s.clickInBar(t, "Move")
		s.fill(t, "Queue", "moved")
		s.confirm(t, "Move 3 tasks")
		s.see(t, "Moved 3 tasks")
		s.expectAPI(t, "tasks?queue=move", "r.tasks.map((t) => t.id)", unchecked)
	})

	t.Run("more unchecked rows than a filter can name", func(t *testing.T) {
		s.enqueueFree(t, s.url, "", "many", 320)
		s.fresh(t, "#/tasks?queue=many&sort=kind") // a sorted list loads all of its rows
		s.rows(t, 320)
		s.clickOn(t, "all rows", `document.querySelector("thead .box input")`)
		s.click(t, "All that match")
		for row := 1; row <= 300; row++ {
			ask[chromedp.Void](t, s.browser, fmt.Sprintf(`(async () => {
				const box = (row) => document.querySelector("[aria-rowindex='" + row + "'] input");
				for (; !box(%[1]d); await new Promise(requestAnimationFrame)) box(%[1]d - 1)?.scrollIntoView({block: "center"});
				box(%[1]d).click();
			})()`, row))
		}
		s.until(t, "the count", `document.querySelector(".bulk b").innerText === "20 tasks"`)
		s.clickInBar(t, "Delete")
		s.confirm(t, "Delete 20 tasks")
		s.inState(t, "Done")
		s.see(t, "in many, except 300 tasks")
		s.expectAPI(t, "queues/many", "r.queue.scheduled", "300")
	})

	t.Run("the page exports the selected row", func(t *testing.T) {
		ids := s.enqueueFree(t, s.url, "", "export", 150)
		s.fresh(t, "#/tasks?queue=export")
		s.selectRow(t, ids[0])
		s.click(t, "Export")
		if file := s.download(t, "Download 1 task"); strings.Count(file, "\n") != 1 || !strings.Contains(file, ids[0]) {
			t.Errorf("want only task %s, got:\n%s", ids[0], file)
		}
		s.closed(t)
		s.click(t, "All that match")
		s.until(t, "the rows that are not loaded in the count", `document.querySelector(".bulk b").innerText === "150 tasks"`)
		s.click(t, "All that match")
		s.expectChosen(t, 1, "1 task")
		s.visit(t, "#/tasks?queue=export&state=scheduled")
		s.gone(t, "All that match")
	})

	for action, c := range map[string]struct{ field, value, done string }{
		"Move":       {"Queue", "elsewhere", "Moved"},
		"Reschedule": {"Priority", "9", "Rescheduled"},
		"Edit":       {"tier", "trial", "Edited"},
		"Delete":     {done: "Deleted"},
	} {
		t.Run(action+" skips a task that has left the filter", func(t *testing.T) {
			queue := "left-" + action
			ids := s.enqueueFree(t, s.url, "", queue, 3)
			s.fresh(t, "#/tasks?q=tier%3Dfree&queue="+queue)
			s.clickOn(t, "all rows", `document.querySelector("thead .box input")`)
			if action == "Move" {
				s.click(t, "All that match")
			}
			s.clickInBar(t, action)
			if c.field != "" {
				s.fill(t, c.field, c.value)
			}
			s.see(t, action+" 3 tasks")
			upgrade(t, s.url, "", ids[0])
			s.confirm(t, action+" 3 tasks")
			s.see(t, c.done+" 2 tasks. 1 task was skipped")
			s.expectAPI(t, "tasks/"+ids[0], "[r.task.queue, r.task.priority, JSON.parse(atob(r.task.payload)).tier]", queue+",5,paid")
		})
	}

	t.Run("a filter of the maximum length", func(t *testing.T) {
		ids := s.enqueueFree(t, s.url, "", "long", 60)
		s.fresh(t, `#/tasks?queue=long&q=tier%3Dfree&where=kind != "`+strings.Repeat("x", 3900)+`"`)
		s.clickOn(t, "all rows", `document.querySelector("thead .box input")`)
		s.selectRow(t, ids[1])
		upgrade(t, s.url, "", ids[0])
		s.clickInBar(t, "Cancel")
		s.see(t, "1 task is left out: changed since the page was loaded.")
		s.confirm(t, "Cancel 58 tasks")
		s.see(t, "Cancelled 58 tasks")
		s.expectAPI(t, "tasks:search?queue=long&states=scheduled", "r.tasks.map((t) => t.id)", ids[0]+","+ids[1])
	})
	s.quiet(t)
}

func TestChoiceWithRestrictedRole(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	token := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "ann", "grants": [{"role": "operator", "queues": ["mail*"]}]}`, "secret")
	b := signedIn(t, address, token)
	b.enqueueFree(t, address, root, "billing", 2)
	ids := b.enqueueFree(t, address, root, "mail", 4)

	b.visit(t, "#/tasks?q=tier%3Dfree")
	b.click(t, "Pause updates")
	b.clickOn(t, "all rows", `document.querySelector("thead .box input")`)
	b.click(t, "All that match")
	b.clickOn(t, "the first row", `document.querySelector("tbody .box input")`)
	b.clickInBar(t, "Move")
	b.fill(t, "Queue", "mail-later")
	b.see(t, "Move 3 tasks")
	upgrade(t, address, root, ids[1])
	b.confirm(t, "Move 3 tasks")
	b.see(t, "Moved 2 tasks. 1 task was skipped")
	b.quiet(t, "status of 401")
}

// TestChoiceSurvivesTheLeader loses the response to a request that takes its tasks out of the filter, and then kills the leader.
func TestChoiceSurvivesTheLeader(t *testing.T) {
	t.Parallel()
	b, c, leader := onFollower(t)
	ids := b.enqueueFree(t, b.url, "", "old", 600)

	b.changeAll(t, "queue=old&q=tier%3Dfree", "Move")
	b.fill(t, "Queue", "new")
	b.loseResponse(t, "POST", ":move")
	b.confirm(t, "Move 600 tasks")
	b.see(t, "Moved 0 of 600 tasks. 500 of the rest may have been changed.")
	upgrade(t, b.url, "", ids[599])
	must(t, c.Node(leader).Kill())
	b.insist(t)
	b.see(t, "Moved 599 tasks. 1 task was skipped")
	b.expectAPI(t, "tasks?queue=old", "r.tasks.map((t) => t.id)", ids[599])
}

// importDead imports n dead letters of the queue "hooks". Their IDs count from first, which is also their time of death in seconds.
func (s *site) importDead(t *testing.T, first, n int, message string) {
	t.Helper()
	var lines strings.Builder
	for id := first; id < first+n; id++ {
		at := time.Now().Add(time.Duration(id-7200) * time.Second).Format(time.RFC3339Nano)
		fmt.Fprintf(&lines, `{"id":"%013d","queue":"hooks","kind":"call","state":"dead_letter","reason":"failed","priority":5,"attempt":1,`+
			`"retry_count":1,"enqueued_at":%[2]q,"finished_at":%[2]q,"errors":[{"at":%[2]q,"attempt":1,"cause":"permanent","message":%[3]q}]}`+"\n",
			id, at, message)
	}
	file := filepath.Join(t.TempDir(), "tasks.jsonl")
	must(t, os.WriteFile(file, []byte(lines.String()), 0o600))
	s.cli(t, "backup", "import", file, "--yes")
}

func TestCauseShowsEveryError(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.importDead(t, 100, 20, "exit status 2")
	s.importDead(t, 200, 10, "exit status 3")
	s.importDead(t, 300, 1100, "exit status 137")
	s.visit(t, "#/dead-letters")
	s.see(t, "1,130 tasks with 1 cause")
	for _, action := range []string{"Edit and retry", "Delete", "Retry"} {
		s.dismiss(t)
		s.clickInCause(t, "exit status 137", action)
		s.until(t, "every error", `/exit status 137\s+1,100 tasks\s+exit status 2\s+20 tasks\s+exit status 3\s+10 tasks/.test(document.querySelector("dialog")?.innerText)`)
	}
	s.see(t, "Retry 1,130 tasks")
	s.inspect(t, "cause-errors")

	s.click(t, "20 tasks")
	s.see(t, "20 tasks with 1 cause")
	s.clickInCause(t, "exit status 2", "Delete")
	s.confirm(t, "Delete 20 tasks")
	s.inState(t, "Done")
	const cause = "with errors like “exit status 2”"
	s.see(t, cause)
	s.inspect(t, "operation-cause")
	s.visit(t, "#/operations")
	s.see(t, cause)
	s.inspect(t, "operations-cause")

	// Nothing can be confirmed before the errors are shown, and an error that appears later is not covered.
	s.visit(t, "#/dead-letters")
	s.see(t, "1,110 tasks with 1 cause")
	s.holdAfter(t, 0, "&limit=1000")
	s.clickInCause(t, "exit status 137", "Delete")
	s.see(t, "Delete 1,110 tasks")
	s.until(t, "nothing to confirm", `window.holding && document.querySelector("dialog [type=submit]").disabled`)
	ask[chromedp.Void](t, s.browser, "release()")
	s.see(t, "2 different errors")
	s.importDead(t, 2000, 5, "exit status 9")
	s.confirm(t, "Delete 1,110 tasks")
	s.inState(t, "Done")
	s.expectAPI(t, "queues/hooks", "r.queue.dead_letter", "5")
	s.quiet(t)
}

func TestDialogsNameWhatIsLost(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	token := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "ada", "grants": [{"role": "admin"}]}`, "secret")
	b := signedIn(t, address, token)
	hold := func(t *testing.T, queue, target string) {
		t.Helper()
		call(t, http.MethodPost, address+"v1/queues/"+queue+":hold", root, `{"target": `+target+`, "for_seconds": 600, "reason": "unpaid"}`, "")
	}

	for scope, target := range map[string]string{"fair_key": `"acme"`, "kind": `"acme"`, "whole_queue": "true"} {
		t.Run("a longer hold keeps the reason: "+scope, func(t *testing.T) {
			hold(t, scope, fmt.Sprintf(`{%q: %s}`, scope, target))
			b.fresh(t, "#/queues/"+scope)
			b.click(t, "Hold tasks")
			b.pick(t, scope)
			if label := map[string]string{"fair_key": "Fair key", "kind": "Kind"}[scope]; label != "" {
				b.fill(t, label, "acme")
			}
			b.confirm(t, "Hold")
			b.closed(t)
			b.see(t, "Until it is lifted: unpaid")
		})
	}

	t.Run("the form shows the hold in force", func(t *testing.T) {
		hold(t, "shown", `{"fair_key": "acme"}`)
		b.fresh(t, "#/queues/shown")
		b.click(t, "Hold tasks")
		b.fill(t, "Fair key", "acme")
		b.until(t, "the hold", `document.querySelector("dialog").innerText.includes("unpaid")`)
		b.inspect(t, "hold-again")
	})

	t.Run("a queue's holds", func(t *testing.T) {
		hold(t, "mail", `{"fair_key": "acme"}`)
		hold(t, "mail", `{"kind": "invoice"}`)
		b.fresh(t, "#/queues/mail")
		b.click(t, "Delete the queue")
		b.see(t, "These holds end, so their next tasks will run: kind invoice (unpaid), key acme (unpaid).")
		b.inspect(t, "delete-held-queue")
	})

	t.Run("the user's own access", func(t *testing.T) {
		const warning = "You are signed in with this token."
		call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "bob", "grants": [{"role": "admin"}]}`, "")
		demote := func(name string) {
			b.openForm(t, "#/access", "Edit the grants of "+name)
			b.gone(t, warning)
			b.until(t, "the role", `((role) => role && (role.value = "viewer") && role.dispatchEvent(new Event("change")))(
				document.querySelector("dialog [aria-label=Role]"))`)
			b.see(t, "sees tasks and queues")
		}
		demote("bob")
		b.gone(t, warning)
		demote("ada")
		b.see(t, warning)
		b.inspect(t, "own-grants")
	})
	b.quiet(t, "status of 401")
}
