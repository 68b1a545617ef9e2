package web

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// TestChangesSkipWhatAColleagueChanged makes the colleague's change while the dialog is open.
func TestChangesSkipWhatAColleagueChanged(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	enqueue := func(t *testing.T, queue string, n int) []string {
		t.Helper()
		s.dismiss(t)
		enqueueDelayed(t, s.url, "", queue, n)
		return strings.Split(s.api(t, "tasks?queue="+queue, "r.tasks.map((t) => t.id)"), ",")
	}
	move := func(t *testing.T, id string) {
		t.Helper()
		call(t, http.MethodPost, s.url+"v1/tasks:move", "", fmt.Sprintf(`{"ids": [%q], "queue": "theirs"}`, id), "")
	}

	t.Run("move", func(t *testing.T) {
		ids := enqueue(t, "move", 300)
		s.changeAll(t, "queue=move", "Move")
		s.fill(t, "Queue", "ours")
		s.see(t, "Move 300 tasks")
		move(t, ids[0])
		s.cli(t, "task", "retry", ids[1])
		s.confirm(t, "Move 300 tasks")
		s.closed(t)
		s.expectAPI(t, "queues/ours", "[r.queue.scheduled, r.queue.pending]", "298,0")
		s.see(t, "Moved 298 tasks. 2 tasks were skipped")
	})

	t.Run("reschedule", func(t *testing.T) {
		ids := enqueue(t, "later", 3)
		s.changeAll(t, "queue=later", "Reschedule")
		s.fill(t, "Priority", "9")
		s.see(t, "Reschedule 3 tasks")
		call(t, http.MethodPost, s.url+"v1/tasks/"+ids[0]+":reschedule", "", `{"delay_seconds": 7200}`, "")
		s.confirm(t, "Reschedule 3 tasks")
		s.closed(t)
		s.expectRescheduled(t, "later", 2)
		s.see(t, "Rescheduled 2 tasks. 1 task was skipped")
	})

	for _, action := range []string{"Cancel", "Delete"} {
		t.Run(action+" selected", func(t *testing.T) {
			ids := enqueue(t, strings.ToLower(action), 1)
			s.do(t, chromedp.Reload()) // removes the notifications, which would cover the button
			s.ready(t)
			s.visit(t, "#/tasks?queue="+strings.ToLower(action))
			s.clickOn(t, "a row", `document.querySelector("tbody .box input")`)
			s.clickInBar(t, action)
			s.see(t, action+" 1 task")
			move(t, ids[0])
			s.confirm(t, action+" 1 task")
			s.see(t, "No task was changed. 1 task was skipped")
			s.expectAPI(t, "tasks/"+ids[0], "r.task.state", "scheduled")
		})
		t.Run(action+" on the task's page", func(t *testing.T) {
			ids := enqueue(t, strings.ToLower(action), 1)
			s.openForm(t, "#/tasks/"+ids[0], action)
			s.see(t, action+" this task?")
			s.cli(t, "task", "retry", ids[0])
			s.clickOn(t, "the submit button", `document.querySelector("dialog [type=submit]")`)
			s.see(t, "Nothing was done, because the task has changed.")
			s.expectAPI(t, "tasks/"+ids[0], "r.task.state", "pending")
		})
	}

	for _, action := range []string{"Hold tasks", "Pause"} {
		t.Run(action, func(t *testing.T) {
			s.cli(t, "queue", "set", "gone", "--max-attempts", "3")
			s.visit(t, "#/queues")
			s.openForm(t, "#/queues/gone", action)
			if action == "Hold tasks" {
				s.pick(t, "whole_queue")
			}
			call(t, http.MethodDelete, s.url+"v1/queues/gone", "", "", "")
			s.clickOn(t, "the submit button", `document.querySelector("dialog [type=submit]")`)
			s.see(t, "The queue gone has been deleted")
			s.expectAPI(t, "queues", `r.queues.some((q) => q.name === "gone")`, "false")
		})
	}
	s.quiet(t, "status of 404")
}

func TestQueueNamesItsDeadLetterQueue(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.cli(t, "queue", "set", "shop.mail", "--dead-letter-queue", "shop.dead")
	s.cli(t, "enqueue", "shop.mail")
	s.cli(t, "worker", "--queues", "shop.mail", "--max-tasks", "1", "--exec", "exit 100")
	for name, page := range map[string]string{"queue": "#/queues/shop.mail", "list": "#/dead-letters?queue=shop.mail"} {
		s.visit(t, page)
		s.see(t, "The dead letters of shop.mail go to shop.dead, which has 1 dead letter in all.")
		s.inspect(t, "dead-letter-queue-"+name)
		s.click(t, "shop.dead")
		s.see(t, "1 task with 1 cause")
	}
	s.quiet(t)
}

func TestSecondAttemptToCreate(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	b := open(t)
	b.do(t, chromedp.Navigate(address))
	b.fill(t, "Token", root+kb.Enter)
	b.ready(t)
	lose := func(t *testing.T, resource, button string) {
		t.Helper()
		b.failWrite(t, resource, true)
		b.confirm(t, button)
		b.see(t, "a proxy returned status 504")
	}

	t.Run("quota", func(t *testing.T) {
		b.openForm(t, "#/quotas", "New quota")
		b.fill(t, "Pattern", "shop.*")
		b.fill(t, "Queues", "3")
		b.fill(t, "Schedules", "4")
		lose(t, "quotas", "Save")
		b.fill(t, "Queues", kb.Backspace)
		b.confirm(t, "Save")
		b.see(t, "Created shop.*")
		b.closed(t)
		stored := ask[string](t, b, `fetch("v1/quotas", {headers: {Authorization: "Bearer `+root+`"}})
			.then((r) => r.json()).then(({quotas: [{limits}]}) => limits.queues + " and " + limits.schedules)`)
		if stored != "0 and 4" {
			t.Errorf("the limits of queues and schedules are %s, want only the second", stored)
		}
	})

	t.Run("another name", func(t *testing.T) {
		b.openForm(t, "#/quotas", "New quota")
		b.fill(t, "Pattern", "mial")
		b.fill(t, "Queues", "3")
		lose(t, "quotas", "Save")
		b.fill(t, "Pattern", "mail")
		b.confirm(t, "Save")
		b.see(t, "The quota mial of your earlier attempt exists too.")
		b.closed(t)
	})

	t.Run("unchanged token", func(t *testing.T) {
		b.openForm(t, "#/access", "New token")
		b.fill(t, "Name", "c1")
		lose(t, "tokens", "Create")
		b.confirm(t, "Create")
		b.see(t, "Copy the token now")
		b.click(t, "Done")
		audit := ask[string](t, b, `fetch("v1/audit?action=create+token", {headers: {Authorization: "Bearer `+root+`"}}).then((r) => r.text())`)
		if !strings.Contains(audit, "c1") || strings.Contains(audit, "modified concurrently") {
			t.Errorf("want the creation without a failure, got %s", audit)
		}
	})

	t.Run("token", func(t *testing.T) {
		b.openForm(t, "#/access", "New token")
		b.fill(t, "Name", "c2")
		const queues = `document.querySelector(".grant-list input")`
		b.clickOn(t, "the queues", queues)
		b.press(t, " , ")
		b.until(t, "a refused list", queues+`.validationMessage.includes("has no names")`)
		b.press(t, "mail")
		lose(t, "tokens", "Create")
		b.fill(t, "Requests per second", "5")
		b.confirm(t, "Create")
		b.see(t, "Your earlier attempt created this token")
		b.picture(t, "token-of-earlier-attempt")
		secret := ask[string](t, b, `document.querySelector(".secret").innerText.match(/rowlock_\w+/)[0]`)
		if name := call(t, http.MethodGet, address+"v1/whoami", secret, "", "name"); name != "c2" {
			t.Errorf("the token belongs to %q", name)
		}
	})
}
