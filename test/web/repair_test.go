package web

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

func TestRepairRunsDependents(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	openFailedStep := func(t *testing.T, queue string) {
		t.Helper()
		graph := client.NewGraph(queue)
		graph.Add("charge", args("charge"), client.Queue(queue))
		graph.Add("ship", args("ship"), client.Queue(queue), client.After("charge"))
		graph.Add("notify", args("notify"), client.Queue(queue), client.After("ship"))
		receipt, err := s.client.Workflows().Enqueue(t.Context(), graph)
		must(t, err)
		s.decline(t, queue, order{ship: receipt.TaskIDs["notify"]})
		s.fresh(t, "#/tasks/"+receipt.TaskIDs["charge"])
	}
	const counts = "[r.queue.pending, r.queue.blocked, r.queue.dead_letter]"

	t.Run("edit, with a lost response", func(t *testing.T) {
		openFailedStep(t, "edit")
		s.click(t, "Edit and run")
		s.fill(t, "Payload", "{}")
		s.see(t, "Then run 2 dependent steps")
		s.inspect(t, "repair-dependents")
		s.loseResponse(t, "POST", ":retry")
		s.confirm(t, "Run again")
		s.see(t, "a proxy returned status 504")
		s.confirm(t, "Run again")
		s.closed(t)
		s.gone(t, "not retried")
		s.expectAPI(t, "queues/edit", counts, "1,2,0")
	})

	t.Run("retry", func(t *testing.T) {
		openFailedStep(t, "retry")
		s.click(t, "Retry")
		s.confirm(t, "Run again")
		s.closed(t)
		s.expectAPI(t, "queues/retry", counts, "1,2,0")
	})

	t.Run("selected in a list", func(t *testing.T) {
		openFailedStep(t, "selected")
		s.visit(t, "#/tasks?queue=selected&kind=charge")
		s.selectRow(t, "charge")
		s.clickInBar(t, "Retry")
		s.see(t, "Then run 2 dependent steps")
		s.confirm(t, "Retry")
		s.closed(t)
		s.expectAPI(t, "queues/selected", counts, "1,2,0")
	})

	t.Run("by its cause", func(t *testing.T) {
		openFailedStep(t, "cause")
		s.visit(t, "#/dead-letters?queue=cause")
		s.clickInCause(t, "exit status", "Retry")
		s.see(t, "depend on these tasks stay dead letters")
		s.inspect(t, "cause-dependents")
		s.dismiss(t)
		s.clickInCause(t, "exit status", "Edit and retry")
		s.clickOn(t, "the new field", `document.querySelector(".add-field summary")`)
		s.fill(t, "Field name", "fixed")
		s.fill(t, "Field value", "true")
		s.see(t, "Then run 2 dependent steps")
		s.inspect(t, "edit-dependents")
		s.confirm(t, "Edit and retry")
		s.closed(t)
		s.expectAPI(t, "queues/cause", counts, "1,2,0")
	})

	t.Run("only the step", func(t *testing.T) {
		openFailedStep(t, "only")
		s.click(t, "Retry")
		s.confirm(t, "Then run 2")
		s.confirm(t, "Run again")
		s.closed(t)
		s.expectAPI(t, "queues/only", counts, "1,0,2")
		s.clickOn(t, "the workflow", `document.querySelector('main a[href^="#/workflows/"]')`)
		s.see(t, "a retry would run them: ship (dead letter), notify (dead letter).")
	})

	t.Run("retrying steps have not failed", func(t *testing.T) {
		graph := client.NewGraph("flaky")
		for i := range 7 {
			graph.Add(fmt.Sprint("fetch", i), args("fetch"), client.Queue("flaky"), client.Backoff(client.BackoffPolicy{Initial: time.Hour}))
		}
		receipt, err := s.client.Workflows().Enqueue(t.Context(), graph)
		must(t, err)
		s.cli(t, "worker", "--queues", "flaky", "--max-tasks", "7", "--exec", "exit 1")
		s.visit(t, "#/workflows/"+receipt.WorkflowID)
		s.see(t, "2 more steps are retrying.")
	})
	s.quiet(t)
}

func TestFailedBatchIsRepaired(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	callback := &client.NewTask{Args: client.Raw("report", nil), Options: []client.Option{client.Queue("import")}}
	batch, err := s.client.Batches().Create(t.Context(), client.NewBatch{Name: "rows", OnSuccess: callback})
	must(t, err)
	call(t, http.MethodPost, s.url+"v1/tasks", "", `{"tasks": [{"batch_id": "`+batch.ID+`", "queue": "import"}]}`, "")
	call(t, http.MethodPost, s.url+"v1/batches/"+batch.ID+":close", "", `{}`, "")
	s.importDead(t, 100, 2, "not of this batch")
	work := func(command string) { s.cli(t, "worker", "--queues", "import", "--max-tasks", "1", "--exec", command) }
	retry := func() {
		s.click(t, "Retry")
		s.confirm(t, "Retry 1 task")
		s.inState(t, "Done")
		s.visit(t, "#/batches/"+batch.ID)
	}
	s.visit(t, "#/batches/"+batch.ID)
	s.inState(t, "Running")

	work("echo bad row >&2; exit 100")
	s.see(t, "bad row")
	s.gone(t, "not of this batch")
	retry()
	work("true")
	s.until(t, "a pending callback", `document.querySelector("dd .is-pending")`)

	work("echo no printer >&2; exit 100")
	s.until(t, "a dead callback", `document.querySelector("dd .is-dead_letter")?.parentElement.innerText.includes("no printer")`)
	s.inspect(t, "failed-batch")
	retry()
	work("true")
	s.until(t, "a completed callback", `document.querySelector("dd .is-completed")`)
	s.click(t, "report")
	s.see(t, "Callback of")
	s.inspect(t, "callback-task")
	s.click(t, "Batch "+batch.ID)
	s.see(t, "On success")
	s.quiet(t)
}

func TestEditAndExportFinishTheJob(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const payloads = "r.tasks.map((t) => atob(t.payload)).sort().join(' ')"

	t.Run("different values become empty", func(t *testing.T) {
		for _, payload := range []string{`{"cc":"a","to":"x"}`, `{"cc":"b","to":"y"}`} {
			s.cli(t, "enqueue", "mail", "--payload", payload)
		}
		s.changeAll(t, "queue=mail", "Edit")
		s.fill(t, "to", "z\b")
		s.click(t, "Keep the different values")
		s.click(t, "Make all empty")
		s.inspect(t, "edit-empty")
		s.confirm(t, "Edit 2 tasks")
		s.closed(t)
		s.expectAPI(t, "tasks?queue=mail", payloads, `{"cc":"","to":"x"} {"cc":"","to":"y"}`)
	})

	t.Run("plain text", func(t *testing.T) {
		id := strings.TrimSpace(s.cli(t, "enqueue", "text", "--raw", "--payload", "say hello", "--delay", "1h"))
		s.fresh(t, "#/tasks/"+id)
		s.click(t, "Edit")
		s.fill(t, "Whole payload", `say "bye"`)
		s.confirm(t, "Edit 1 task")
		s.closed(t)
		s.expectAPI(t, "tasks?queue=text&states=scheduled", payloads, `say "bye"`)
	})

	t.Run("an export leaves out a task with steps", func(t *testing.T) {
		startWorker(t, s.client, worker.Config{Queues: map[string]int{"durable": 1}}, handlers{"trial": trial})
		s.fresh(t, "#/")
		id := s.startDurable(t, "trial")
		s.inState(t, "Sleeping")
		enqueueDelayed(t, s.url, "", "durable", 2)
		s.visit(t, "#/tasks?queue=durable")
		s.click(t, "Export")
		s.until(t, "the task's ID", `document.querySelector("dialog")?.innerText.includes(`+quote(id)+`)`)
		s.click(t, "Leave out 1 task")
		s.inspect(t, "export-leave-out")
		if file := s.download(t, "Download 2 tasks"); strings.Count(file, "\n") != 2 || strings.Contains(file, id) {
			t.Errorf("want the two other tasks, got:\n%s", file)
		}
	})
	s.quiet(t)
}
