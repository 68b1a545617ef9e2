package rpc

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// enqueueLarge enqueues n tasks with payloads of the given size, in turn to each of some queues.
func (m *member) enqueueLarge(n, queues, size int) (ids []string) {
	m.T.Helper()
	for i := range n {
		ids = append(ids, m.Enqueue(&pb.NewTask{Queue: fmt.Sprint("q", i%queues), Payload: make([]byte, size)})...)
	}
	return ids
}

// TestLargeHistoryIsListedCompletely lists a history that takes many reads of limited size. Some of it is on disk and some in memory, and a
// run of tasks that is larger than one read is deleted but still on disk.
func TestLargeHistoryIsListedCompletely(t *testing.T) {
	for _, queues := range []int{1, 16} { // the first reads of 16 queues exceed maxReadAhead
		t.Run(fmt.Sprint(queues, " queues"), func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				m := start(t, withoutCheckpoints)
				ids := m.enqueueLarge(32, queues, 600<<10)
				for i, id := range ids {
					m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{id}}))
					if i == 26 {
						m.save() // writes a checkpoint
					}
				}
				m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: ids[8:14]}))
				want := slices.Delete(ids, 8, 14)
				for name, req := range map[string]*pb.ListTasksRequest{
					"oldest first":           {},
					"newest first":           {NewestFirst: true},
					"filtered":               {Where: `priority >= 0`},
					"filtered, newest first": {Where: filter.Search("q"), NewestFirst: true},
				} {
					req.States = []pb.Task_State{pb.Task_cancelled}
					got := m.listIDs(req)
					if slices.Reverse(got); !req.GetNewestFirst() {
						slices.Sort(got)
					}
					if !slices.Equal(got, want) {
						t.Errorf("%s: got %v, want %v", name, got, want)
					}
				}
			})
		})
	}
}

func (m *member) listIDs(req *pb.ListTasksRequest) (ids []string) {
	m.T.Helper()
	for {
		page, err := m.Tasks.ListTasks(m.Ctx(), req)
		m.Check(err)
		for _, t := range page.GetTasks() {
			ids = append(ids, t.GetId())
		}
		if req.Cursor = page.GetNextCursor(); req.GetCursor() == "" {
			return ids
		}
	}
}

// TestStreamReceivesAllLargeTasks checks that a lease that stops at its byte limit is followed by another at once.
func TestStreamReceivesAllLargeTasks(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		const n = 24
		m := start(t)
		m.enqueueLarge(n, 1, 1<<20)
		w := m.Work(rpctest.Hello("q0"), n)
		w.Until(func() bool { return len(w.Tasks) == n })
		again := 0
		for _, leased := range w.Tasks {
			if leased.GetAttempt() != 1 {
				t.Errorf("task %s has attempt %d, want 1", leased.GetId(), leased.GetAttempt())
			}
			if leased.GetRedelivered() {
				again++
			}
		}
		if again > 0 || m.LateWakeups() > 0 {
			t.Errorf("%d tasks were leased twice, with %v late wake-ups; want none", again, m.LateWakeups())
		}
	})
}

func TestOperationStepsAreBoundedByBytes(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		const n = 3 * task.WorkBytes >> 20
		m := start(t, withoutCheckpoints, rpctest.WithSlowLog)
		m.enqueueLarge(n, 1, 1<<20)
		started, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{
			Action: pb.Operation_cancel, Selection: &pb.Selection{Queue: "q0"},
		})
		m.Check(err)
		m.AwaitOperation(started.GetOperation().GetId())
		page, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{States: []pb.Task_State{pb.Task_cancelled}, OmitPayload: true})
		m.Check(err)
		steps := map[time.Time]int{} // the tasks of one step finish at the same time
		for _, finished := range page.GetTasks() {
			steps[finished.GetFinishedAt().AsTime()]++
		}
		if len(page.GetTasks()) != n || len(steps) < 3 {
			t.Errorf("got %d cancelled tasks in the steps %v, want %d in at least 3", len(page.GetTasks()), steps, n)
		}
	})
}
