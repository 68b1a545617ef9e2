package tasks_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// heavyRequest returns a request for tasks that need about 400 KiB of memory together.
func heavyRequest(queue string, by *pb.BatchMember) *pb.EnqueueRequest {
	labels := map[string]string{}
	for i := range 32 {
		labels[fmt.Sprint("l", i)] = strings.Repeat("x", 245)
	}
	req := &pb.EnqueueRequest{}
	for range 50 {
		req.Tasks = append(req.Tasks, &pb.NewTask{Queue: queue, MaxAttempts: 1, Labels: labels, AddedBy: by})
	}
	return req
}

// repeatUntilRefused sends a request until it fails, and returns the error.
func repeatUntilRefused(m *rpctest.Member, req *pb.EnqueueRequest) error {
	for range 40 {
		if _, err := m.Tasks.Enqueue(m.Ctx(), req); err != nil {
			return err
		}
		synctest.Wait() // until the proposal's reservation has ended
	}
	m.T.Fatal("16 MB were accepted")
	return nil
}

// withFullBudget runs a test on a member whose budget is full of orders, each with one attempt.
func withFullBudget(t *testing.T, test func(t *testing.T, m *rpctest.Member, orders uint64)) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Memory.Limit = raftfsm.MinMemoryLimit })
		if err := repeatUntilRefused(m, heavyRequest("orders", nil)); rpctest.ReasonOf(err) != "no_memory" {
			t.Fatalf("got %v, want no_memory", err)
		}
		test(t, m, m.Session("orders"))
	})
}

func TestFullBudgetAcceptsTheWorkOfRunningTasks(t *testing.T) {
	withFullBudget(t, func(t *testing.T, m *rpctest.Member, orders uint64) {
		ended := m.LeaseNext(orders)
		m.CompleteWith(ended, nil)
		running := m.LeaseNext(orders)
		producer := m.Producer() // a handler's client opens one for its first task
		batches := pb.NewBatchServiceClient(m.Conn)
		open, err := batches.CreateBatch(m.Ctx(), &pb.CreateBatchRequest{AddedBy: addedBy(running)})
		m.Check(err)

		for i, c := range []struct {
			lease *pb.BatchMember
			want  string
		}{{addedBy(running), ""}, {addedBy(ended), "no_memory"}, {nil, "no_memory"}} {
			mail := []*pb.NewTask{{Queue: "mail", AddedBy: c.lease}}
			member := []*pb.NewTask{{Queue: "mail", BatchId: open.GetBatch().GetId(), AddedBy: c.lease}}
			each := &pb.EnqueueRequest{Tasks: mail, RequestIds: []string{fmt.Sprint(i)}, FirstSentAt: timestamppb.Now()}
			_, graph := pb.NewWorkflowServiceClient(m.Conn).EnqueueGraph(m.Ctx(), &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{
				{Queue: "mail", Ref: "child", Dependencies: []*pb.Dependency{{Ref: "parent"}}, AddedBy: c.lease},
				{Queue: "mail", Ref: "parent", AddedBy: c.lease},
			}})
			_, batch := batches.CreateBatch(m.Ctx(), &pb.CreateBatchRequest{AddedBy: c.lease})
			_, start := m.Steps().SignalTask(m.Ctx(), &pb.SignalTaskRequest{
				Queue: "mail", UniqueKey: fmt.Sprint(i), Name: "inbox", MessageId: "1", Start: &pb.NewTask{AddedBy: c.lease},
			})
			for what, got := range map[string]string{
				"a task":                       refusalOf(m.Ctx(), m, &pb.EnqueueRequest{Tasks: mail, ProducerId: producer, Sequence: uint64(i + 1)}),
				"a task with an ID of its own": refusalOf(m.Ctx(), m, each),
				"a task in a batch":            refusalOf(m.Ctx(), m, &pb.EnqueueRequest{Tasks: member}),
				"a workflow":                   rpctest.ReasonOf(graph),
				"a batch":                      rpctest.ReasonOf(batch),
				"a task that a message starts": rpctest.ReasonOf(start),
			} {
				if got != c.want {
					t.Errorf("%s with the lease %v: got the reason %q, want %q", what, c.lease, got, c.want)
				}
			}
		}
		m.Record(running, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "c", Child: &pb.NewTask{Queue: "mail"}})
	})
}

// TestProducerDoesNotHoldUpAFollowUpInItsRequest sends the tasks of two callers together, as the clients do.
func TestProducerDoesNotHoldUpAFollowUpInItsRequest(t *testing.T) {
	withFullBudget(t, func(t *testing.T, m *rpctest.Member, orders uint64) {
		tasks := []*pb.NewTask{{Queue: "other"}, {Queue: "mail", AddedBy: addedBy(m.LeaseNext(orders))}}
		req := &pb.EnqueueRequest{RequestId: "r", Tasks: tasks}
		send := func() []*pb.EnqueueResult {
			out, err := m.Tasks.Enqueue(m.Ctx(), req)
			m.Check(err)
			return out.GetResults()
		}
		first := send()
		if first[0].GetError().GetReason() != "no_memory" || first[1].GetTaskId() == "" {
			t.Fatalf("got %v, want only the producer's task to be refused", first)
		}

		m.Must(m.Queues.PurgeQueue(m.Ctx(), &pb.PurgeQueueRequest{Name: "orders"}))
		m.Until("the budget has room", func() bool { return m.Metric("rowlock_memory_full") == 0 })
		if again := send(); again[0].GetTaskId() == "" || again[1].GetTaskId() != first[1].GetTaskId() {
			t.Errorf("a retry got %v after %v, want it to add only the refused task", again, first)
		}
	})
}

func TestRunawayFanOutStopsAtTheMargin(t *testing.T) {
	withFullBudget(t, func(t *testing.T, m *rpctest.Member, orders uint64) {
		runaway := m.LeaseNext(orders)
		err := repeatUntilRefused(m, heavyRequest("mail", addedBy(runaway)))
		if rpctest.ReasonOf(err) != "overloaded" || !strings.Contains(err.Error(), "stop a runaway fan-out") {
			t.Errorf("got %v, want an attempt that has added follow-ups to wait", err)
		}
		if memory := m.Node.Status().Memory; !memory.MarginFull() || memory.Used > memory.Budget*3/2 {
			t.Errorf("got %+v, want a full margin", memory)
		}

		other := m.LeaseNext(orders)
		_, err = m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "mail", AddedBy: addedBy(other)}}})
		if rpctest.ReasonOf(err) != "no_memory" || !strings.Contains(err.Error(), "workers for the last stage") {
			t.Errorf("got %v, want any other attempt to be refused", err)
		}
		for _, l := range []*pb.LeasedTask{runaway, other} {
			m.FailWith(l, "refused")
			if state := m.Get(l.GetId()).GetState(); state != pb.Task_scheduled {
				t.Errorf("task %s is %v, want the refusal to use no attempt", l.GetId(), state)
			}
		}

		// The remedy works.
		mail := m.Session("mail")
		for m.Node.Status().Memory.MarginFull() {
			m.CompleteWith(m.LeaseNext(mail), nil)
		}
		l := m.LeaseNext(orders)
		if refusal := addFollowUp(m, l, "mail", 1); refusal != "" {
			t.Errorf("got %q after the last stage has run", refusal)
		}
		m.FailWith(l, "a bug")
		if state := m.Get(l.GetId()).GetState(); state != pb.Task_dead_letter {
			t.Errorf("task %s is %v, want a failure of its own to count", l.GetId(), state)
		}
	})
}

// TestRefusalOfAFollowUpIsCommittedFirst protects a task whose leader crashes right after the refusal.
func TestRefusalOfAFollowUpIsCommittedFirst(t *testing.T) {
	withFullBudget(t, func(t *testing.T, m *rpctest.Member, orders uint64) {
		_ = repeatUntilRefused(m, heavyRequest("mail", addedBy(m.LeaseNext(orders))))
		followUp, lease := followUpOf(m, m.LeaseNext(orders))

		var delay task.FollowUpDelay
		refused := make(chan error, 1)
		m.Node.Submit([]task.Command{&task.Enqueue{Tasks: []task.NewTask{followUp}}}, false, func(_ []task.Result, err error) {
			m.Node.Inspect(func(state task.View) { delay, _ = state.DelayOf(lease) })
			refused <- err
		})
		if err := <-refused; !errors.Is(err, raftfsm.ErrNoMemory) || delay != task.FollowUpRefused {
			t.Errorf("got %v while the delay was %d, want ErrNoMemory after FollowUpRefused", err, delay)
		}
	})
}

// Only the second task of this request is refused, because the attempt of the first has begun.
func TestRefusalOfOneFollowUpInARequestIsCommittedFirst(t *testing.T) {
	withFullBudget(t, func(t *testing.T, m *rpctest.Member, orders uint64) {
		begun := m.LeaseNext(orders)
		_ = repeatUntilRefused(m, heavyRequest("mail", addedBy(begun)))
		first, _ := followUpOf(m, begun)
		second, lease := followUpOf(m, m.LeaseNext(orders))

		admission, err := m.Node.AdmitQuotas([]task.Command{&task.Enqueue{Tasks: []task.NewTask{first, second}}})
		m.Check(err)
		defer admission.Release(true)
		m.Node.Inspect(func(state task.View) {
			if delay, _ := state.DelayOf(lease); delay != task.FollowUpRefused {
				t.Errorf("got the delay %d, want FollowUpRefused", delay)
			}
		})
	})
}

// followUpOf returns a follow-up of a running task, and the lease of that task.
func followUpOf(m *rpctest.Member, running *pb.LeasedTask) (task.NewTask, task.LeaseRef) {
	id, err := task.ParseID(running.GetId())
	m.Check(err)
	lease := task.LeaseRef{ID: id, Token: running.GetToken()}
	followUp := task.NewTask{Queue: "mail"}
	followUp.Follow(lease)
	return followUp, lease
}
