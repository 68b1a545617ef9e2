package web

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// enqueueDelayed enqueues n tasks of the kind "remind" that are due in an hour.
func enqueueDelayed(t *testing.T, address, token, queue string, n int) {
	t.Helper()
	task := fmt.Sprintf(`,{"queue": %q, "kind": "remind", "delay_seconds": 3600}`, queue)
	call(t, http.MethodPost, address+"v1/tasks", token, `{"tasks": [`+strings.Repeat(task, n)[1:]+`]}`, "")
}

// changeAll opens a dialog of the bulk bar for all tasks of a list.
func (b *browser) changeAll(t *testing.T, list, action string) {
	t.Helper()
	b.visit(t, "#/operations") // clears the selection
	b.visit(t, "#/tasks?"+list)
	b.clickOn(t, "a row", `document.querySelector("tbody .box input")`)
	b.click(t, "All that match")
	b.clickInBar(t, action)
}

func (b *browser) clickInBar(t *testing.T, action string) {
	t.Helper()
	b.clickOn(t, action, `[...document.querySelectorAll(".bulk button")].find((b) => b.innerText === `+quote(action)+`)`)
}

// holdAfter lets n requests whose URL has the suffix pass, and holds the following ones until the page calls release(). With
// release(true), they reach the server, but their responses are lost.
func (b *browser) holdAfter(t *testing.T, n int, suffix string) {
	t.Helper()
	ask[chromedp.Void](t, b, fmt.Sprintf(`{
		const real = fetch, released = Promise.withResolvers();
		let left = %d;
		window.holding = false;
		window.release = (lose) => (window.fetch = real, released.resolve(lose));
		window.fetch = async (url, init) => {
			const lose = url.endsWith(%s) && left-- <= 0 && (window.holding = true) && await released.promise;
			const response = await real(url, init);
			if (lose) throw new TypeError("Failed to fetch");
			return response;
		};
		void 0;
	}`, n, quote(suffix)))
}

// startRescheduling gives the 100 tasks of a queue the priority 9. It returns when 40 are changed, and 4 requests are held.
func (b *browser) startRescheduling(t *testing.T, queue string) {
	t.Helper()
	b.changeAll(t, "queue="+queue, "Reschedule")
	b.fill(t, "Priority", "9")
	b.holdAfter(t, 40, ":reschedule")
	b.confirm(t, "Reschedule 100 tasks")
	b.until(t, "a held request", "window.holding")
	b.see(t, "Rescheduled 40 of 100 tasks.")
}

func (b *browser) expectRescheduled(t *testing.T, queue string, want int) {
	t.Helper()
	b.expectAPI(t, "tasks?limit=1000&queue="+queue, "r.tasks.filter((t) => t.priority === 9).length", fmt.Sprint(want))
}

func TestBulkChangesSayWhatHappened(t *testing.T) {
	t.Parallel()
	s := newSite(t)

	for name, stop := range map[string]func(*testing.T){
		"cancel": func(t *testing.T) { s.confirm(t, "Cancel") },
		"escape": func(t *testing.T) { s.press(t, kb.Escape) },
		"leave":  func(t *testing.T) { s.visit(t, "#/queues") },
	} {
		t.Run(name, func(t *testing.T) {
			enqueueDelayed(t, s.url, "", name, 100)
			s.do(t, chromedp.Reload()) // removes the last notification
			s.startRescheduling(t, name)
			stop(t)
			s.closed(t)
			ask[chromedp.Void](t, s.browser, "release()")
			s.see(t, "Stopped. Rescheduled 44 of 100 tasks.")
			s.expectRescheduled(t, name, 44)
		})
	}

	t.Run("lost response", func(t *testing.T) {
		enqueueDelayed(t, s.url, "", "old", 1100)
		s.changeAll(t, "queue=old", "Move")
		s.fill(t, "Queue", "new")
		s.holdAfter(t, 1, ":move")
		s.confirm(t, "Move 1,100 tasks")
		s.until(t, "a held request", "window.holding")
		ask[chromedp.Void](t, s.browser, "release(true)")
		s.see(t, "Moved 500 of 1,100 tasks. 500 of the rest may have been changed.")
		s.until(t, "a locked field", `document.querySelector("dialog input").matches(":disabled")`)
		s.inspect(t, "bulk-interrupted")
		s.confirm(t, "Continue")
		s.see(t, "Moved 1,100 tasks")
		s.expectAPI(t, "audit?action=move", "r.records.reduce((sum, a) => sum + a.changed, 0)", "1100")

		s.changeAll(t, "queue=new", "Move")
		s.fill(t, "Queue", "new")
		s.see(t, "1,100 tasks are left out: already in this queue.")
		s.dismiss(t)
	})

	t.Run("sleeping run", func(t *testing.T) {
		startWorker(t, s.client, worker.Config{Queues: map[string]int{"durable": 1}}, handlers{"trial": trial})
		s.startDurable(t, "trial")
		s.inState(t, "Sleeping")
		s.changeAll(t, "queue=durable&state=scheduled", "Retry")
		s.see(t, "No tasks match.")
		s.dismiss(t)
		s.click(t, "All that match")
		s.clickInBar(t, "Retry")
		s.see(t, "1 task is left out: a retry does not end a sleep")
		s.nothingToConfirm(t)
		s.clickInBar(t, "Reschedule")
		s.see(t, "1 task is sleeping. A new run time ends the sleep")
		s.inspect(t, "reschedule-sleeping")
		s.dismiss(t)
	})

	t.Run("operation without effect", func(t *testing.T) {
		enqueueDelayed(t, s.url, "", "raced", 1)
		s.changeAll(t, "queue=raced", "Cancel")
		s.holdRequest(t, "/operations")
		s.confirm(t, "Cancel 1 task")
		s.until(t, "the request", "window.release")
		s.cli(t, "task", "cancel", "--queue", "raced", "--yes")
		ask[chromedp.Void](t, s.browser, "release()")
		s.inState(t, "Nothing changed")
		s.see(t, "Cancel 0 tasks")
		s.inspect(t, "operation-without-effect")
		s.visit(t, "#/operations")
		s.see(t, "Nothing changed")
	})
	s.quiet(t)
}

func trial(ctx context.Context, _ *worker.RawTask) error { return steps.Sleep(ctx, "trial", time.Hour) }

// nothingToConfirm checks that the dialog cannot be submitted, and closes it.
func (b *browser) nothingToConfirm(t *testing.T) {
	t.Helper()
	b.until(t, "nothing to confirm", `document.querySelector("dialog [type=submit]").disabled`)
	b.dismiss(t)
}

func TestBulkChangeWithRestrictedRole(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	const grants = `[{"role": "viewer"}, {"role": "operator", "queues": ["mail*"]}]`
	token := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "ann", "grants": `+grants+`}`, "secret")
	enqueueDelayed(t, address, root, "billing", 3)
	enqueueDelayed(t, address, root, "mail", 100)
	b := signedIn(t, address, token)
	b.see(t, "ann ·")

	b.changeAll(t, "state=scheduled", "Move")
	b.fill(t, "Queue", "mail-later")
	b.see(t, "3 tasks are left out: your access does not allow")
	b.confirm(t, "Move 100 tasks")
	b.see(t, "Moved 100 tasks")

	// The token loses its role during a change.
	b.startRescheduling(t, "mail-later")
	call(t, http.MethodPut, address+"v1/tokens/ann/grants", root, `{"grants": [{"role": "viewer"}]}`, "")
	ask[chromedp.Void](t, b, "release()")
	b.until(t, "the refusal", `document.querySelector("dialog [role=alert]")`)
	b.until(t, "an exact count", `document.querySelector(".bulk-progress").innerText.trim() === "Rescheduled 40 of 100 tasks."`)
	b.quiet(t, "status of 401", "status of 403")
}

// TestBulkChangeSurvivesTheLeader kills the leader after it has applied requests whose responses are lost.
func TestBulkChangeSurvivesTheLeader(t *testing.T) {
	t.Parallel()
	b, c, leader := onFollower(t)
	enqueueDelayed(t, b.url, "", "mail", 100)

	b.startRescheduling(t, "mail")
	ask[chromedp.Void](t, b.browser, "release(true)")
	b.see(t, "Rescheduled 40 of 100 tasks. 4 of the rest may have been changed.")
	b.expectRescheduled(t, "mail", 44)
	// A colleague undoes the changes, so that a repeated one would show.
	for id := range strings.SplitSeq(b.api(t, "tasks?limit=1000", "r.tasks.filter((t) => t.priority === 9).map((t) => t.id)"), ",") {
		call(t, http.MethodPost, b.url+"v1/tasks/"+id+":reschedule", "", `{"priority": 1}`, "")
	}
	must(t, c.Node(leader).Kill())
	b.insist(t)
	b.until(t, "the true count", `document.querySelector(".notes").innerText === "Rescheduled 100 tasks"`)
	b.expectRescheduled(t, "mail", 100-44)
}

func TestListsReachEveryQueue(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	tasks := []client.NewTask{{Args: args("send"), Options: []client.Option{client.Queue("webhooks")}}}
	for i := range 1000 {
		options := []client.Option{client.Queue(fmt.Sprint("team", i)), client.Delay(time.Hour)}
		tasks = append(tasks, client.NewTask{Args: args("send"), Options: options})
	}
	_, err := s.client.EnqueueMany(t.Context(), tasks)
	must(t, err)

	s.changeAll(t, "queue=team1", "Move")
	s.fill(t, "Queue", "webhook")
	s.see(t, "This creates a new queue.")
	s.press(t, "s")
	s.see(t, "Each task keeps its ID")
	s.dismiss(t)
	s.visit(t, "#/queues?q=hooks")
	s.see(t, "webhooks")
	s.visit(t, "#/tasks")
	s.until(t, "the count of all queues", `/Pending\s*1\b/.test(document.querySelector(".bar").innerText)`)
	s.quiet(t)
}
