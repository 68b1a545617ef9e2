package web

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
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
	s.quiet(t)
}
