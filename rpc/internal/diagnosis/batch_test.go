package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// nightly is a server with the schedule "nightly", whose first task, in the queue "start", is running.
type nightly struct {
	*rpctest.Member
	batches pb.BatchServiceClient
	start   *pb.LeasedTask
}

// startNightly schedules the task alone, or in the given batch.
func startNightly(t *testing.T, batch *pb.ScheduledBatch) *nightly {
	t.Helper()
	m := servertest.Start(t, rpctest.WithTTL(time.Hour))
	req := &pb.PutScheduleRequest{Name: "nightly", Spec: rpctest.OnceADay(), Batch: batch}
	if batch == nil {
		req.Task = &pb.NewTask{Queue: "start"}
	} else {
		batch.Tasks = rpctest.Some(1, "start")
	}
	m.Must(m.Schedules().PutSchedule(m.Ctx(), req))
	m.Trigger("nightly")
	return &nightly{Member: m, batches: pb.NewBatchServiceClient(m.Conn), start: m.LeaseNext(m.Session("start"))}
}

func (n *nightly) lease() *pb.BatchMember {
	return &pb.BatchMember{TaskId: n.start.GetId(), Token: n.start.GetToken()}
}

// fanOut makes the first task add one task of the queue "billing" to its own batch, or to the one that it creates, and complete.
func (n *nightly) fanOut(create *pb.CreateBatchRequest) (batch string) {
	n.T.Helper()
	batch = n.start.GetRelated().GetBatchId()
	if create != nil {
		create.AddedBy = n.lease()
		out, err := n.batches.CreateBatch(n.Ctx(), create)
		n.Check(err)
		batch = out.GetBatch().GetId()
	}
	n.Enqueue(rpctest.Some(10, "other")...) // so that the members' IDs are not consecutive
	n.Enqueue(&pb.NewTask{Queue: "billing", BatchId: batch, AddedBy: n.lease()})
	n.Must(n.batches.CloseBatch(n.Ctx(), &pb.CloseBatchRequest{Id: batch}))
	n.CompleteWith(n.start, nil)
	return batch
}

func (n *nightly) kill(queue string) string {
	lease := n.LeaseNext(n.Session(queue))
	n.Kill(lease, "no such customer")
	return lease.GetId()
}

func (n *nightly) hasOutcome(id, want string) *pb.Batch {
	n.T.Helper()
	out, err := n.batches.GetBatch(n.Ctx(), &pb.GetBatchRequest{Id: id})
	n.Check(err)
	if out.GetBatch().GetOutcome() != want {
		n.T.Fatalf("got the batch %v, want the outcome %q", out.GetBatch(), want)
	}
	return out.GetBatch()
}

// warns checks a queue's batch warning and its metric. An empty text means that there is none.
func (n *nightly) warns(queue, says string) {
	n.T.Helper()
	out, err := n.Queues.GetQueue(n.Ctx(), &pb.GetQueueRequest{Name: queue})
	n.Check(err)
	warning := out.GetQueue().GetHealth().GetBatchWarning()
	count := rpctest.Series(n.T, n.Registry)["rowlock_queue_failed_batches "+queue]
	if !strings.Contains(warning, says) || (warning == "") != (says == "") || (count == 0) != (says == "") {
		n.T.Fatalf("queue %s has %v failed batches and the warning %q, want %q", queue, count, warning, says)
	}
}

func TestBatchOfAScheduledTaskFailsUntilItIsRetried(t *testing.T) {
	hook := rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		n := startNightly(t, nil)
		n.Must(pb.NewAlertServiceClient(n.Conn).PutAlert(n.Ctx(), &pb.PutAlertRequest{Name: "all", Url: hook.URL, QueueWarnings: true}))
		n.SetQueue("billing", &pb.QueueSettings{DeadLetterQueue: "dead"})
		batch := n.fanOut(&pb.CreateBatchRequest{OnSuccess: &pb.NewTask{Queue: "ledger"}})

		// A poller's batches may outlast its interval.
		n.Trigger("nightly")
		n.CompleteWith(n.LeaseNext(n.Session("start")), nil)
		n.HasHealth("nightly", "ok", "")

		dead := n.kill("billing")
		if b := n.hasOutcome(batch, "failed"); b.GetFailedTaskId() != dead || b.GetOutcomeReason() != "on_success is held up by 1 dead letter" {
			t.Errorf("got %v, want the reason and task %s", b, dead)
		}
		n.warns("billing", "no such customer")
		n.warns("dead", "")
		time.Sleep(time.Minute)
		if got := hook.Texts(); !strings.Contains(got, "billing: Batch "+batch+" has failed") {
			t.Errorf("got the notifications %q, want one about the batch", got)
		}

		// The failure holds back no run, and a later success does not hide it.
		n.Trigger("nightly")
		n.CompleteWith(n.LeaseNext(n.Session("start")), nil)
		n.HasHealth("nightly", "failing", "batch "+batch+" has failed")

		n.Must(n.Tasks.RetryTasks(n.Ctx(), &pb.RetryTasksRequest{Ids: []string{dead}}))
		n.CompleteWith(n.LeaseNext(n.Session("billing")), nil)
		n.hasOutcome(batch, "succeeded") // although the callback has no worker yet
		n.warns("billing", "")
		n.HasHealth("nightly", "ok", "")
	})
}

func TestCancellingAFailedRunEndsItsReports(t *testing.T) {
	for queue, says := range map[string]string{"billing": "on_success is held up", "ledger": "on_success is a dead letter"} {
		t.Run(queue, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				n := startNightly(t, &pb.ScheduledBatch{OnSuccess: &pb.NewTask{Queue: "ledger"}})
				batch := n.fanOut(nil)
				if queue == "ledger" {
					n.CompleteWith(n.LeaseNext(n.Session("billing")), nil)
				}
				dead := n.kill(queue)
				n.hasOutcome(batch, "failed")
				n.Must(n.Queues.PauseQueue(n.Ctx(), &pb.PauseQueueRequest{Name: queue}))
				n.warns(queue, says)
				if h := n.HasHealth("nightly", "failing", says); h.GetTaskId() != dead || rpctest.RecentOutcomes(h) != "failed" || h.GetLastSuccess() != nil {
					t.Errorf("got %v, want a failed run and task %s", h, dead)
				}

				n.Must(n.batches.CancelBatch(n.Ctx(), &pb.CancelBatchRequest{Id: batch}))
				state := n.hasOutcome(batch, "cancelled").GetOnSuccess().GetState()
				if (state == pb.BatchCallback_never) != (queue == "billing") {
					t.Errorf("%s: on_success has the state %v", queue, state)
				}
				n.warns(queue, "")
				if h := n.Health("nightly"); h.GetUnhealthy() {
					t.Errorf("%s: got %v after the cancellation, want a healthy schedule", queue, h)
				}
			})
		})
	}
}

func TestCrawlerWithOnlyOnCompleteGetsNoWarning(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		n := startNightly(t, nil)
		batch := n.fanOut(&pb.CreateBatchRequest{OnComplete: &pb.NewTask{Queue: "ledger"}})
		n.kill("billing")
		n.hasOutcome(batch, "incomplete")
		n.warns("billing", "")
		n.HasHealth("nightly", "ok", "")
	})
}

func TestHealthSeesTasksAddedToAScheduledBatch(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		n := startNightly(t, &pb.ScheduledBatch{})
		n.fanOut(nil)
		time.Sleep(2 * time.Minute)
		n.HasHealth("nightly", "no_worker", "billing")
	})
}

func TestAdviceCoversTheDeadLettersThatJoinedABatch(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		n := startNightly(t, nil)
		var ids []string
		for _, keys := range [][]string{{"a"}, {"a", "b"}} { // two attempts of a handler
			out, err := n.batches.CreateBatch(n.Ctx(), &pb.CreateBatchRequest{OnSuccess: &pb.NewTask{Queue: "ledger"}})
			n.Check(err)
			id := out.GetBatch().GetId()
			ids = append(ids, id)
			for _, key := range keys {
				n.Enqueue(&pb.NewTask{Queue: "billing", BatchId: id, UniqueKey: key, UniqueMode: pb.UniqueMode_return})
			}
		}
		n.Must(n.batches.CloseBatch(n.Ctx(), &pb.CloseBatchRequest{Id: ids[1]}))
		n.kill("billing")
		n.kill("billing")

		where := `batch_id in ["` + ids[0] + `", "` + ids[1] + `"]`
		n.warns("billing", "rowlock dlq retry --where '"+where+"'")
		list, err := n.Tasks.ListTasks(n.Ctx(), &pb.ListTasksRequest{Where: where})
		if err != nil || len(list.GetTasks()) != 2 {
			t.Errorf("the filter selects %v, error %v, want both dead letters", list, err)
		}
	})
}
