package tasks_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/internal/tasks"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestListTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		each := oneOfEach(m)
		other := m.Enqueue(rpctest.Some(25, "other")...)
		list := func(names ...string) (ids []string) {
			for _, n := range names {
				ids = append(ids, each[n])
			}
			return ids
		}
		states := func(s ...pb.Task_State) []pb.Task_State { return s }
		for name, c := range map[string]struct {
			req  *pb.ListTasksRequest
			want []string
		}{
			"live":      {&pb.ListTasksRequest{Queue: "each"}, list("dead", "running", "pending", "scheduled")},
			"all live":  {&pb.ListTasksRequest{Limit: 7}, append(list("dead", "running", "pending", "scheduled"), other...)},
			"pending":   {&pb.ListTasksRequest{States: states(pb.Task_pending), Queue: "each"}, list("pending")},
			"finished":  {&pb.ListTasksRequest{States: states(pb.Task_completed, pb.Task_cancelled), Limit: 1}, list("completed", "cancelled")},
			"completed": {&pb.ListTasksRequest{States: states(pb.Task_completed), Queue: "each"}, list("completed")},
			"none":      {&pb.ListTasksRequest{States: states(pb.Task_completed), Queue: "other"}, nil},
			"kind":      {&pb.ListTasksRequest{Kind: "scheduled"}, list("scheduled")},
			"worker":    {&pb.ListTasksRequest{WorkerId: "w1", States: states(pb.Task_running)}, list("running")},
			"fresh":     {&pb.ListTasksRequest{OlderThanSeconds: 3600}, nil},
			"stale":     {&pb.ListTasksRequest{Queue: "other", Stale: true, Limit: 10}, other},
		} {
			if got := m.ListAll(c.req); fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("%s: %v, want %v", name, got, c.want)
			}
		}
		m.Until("running for a while", func() bool {
			return len(m.ListAll(&pb.ListTasksRequest{OlderThanSeconds: 0.05})) == 1
		})
	})
}

// Finished tasks are listed with their payloads and results, whether they are still in memory or on disk.
func TestListFinished(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		var want []string
		for round := range 4 {
			want = append(want, m.Enqueue(rpctest.Some(50, "q")...)...)
			for _, l := range m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 50}) {
				m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken(), Result: []byte("r")}))
			}
			if round == 1 {
				before := m.Node.Status().DurableIndex
				m.Until("a checkpoint", func() bool { return m.Node.Status().DurableIndex > before })
			}
		}
		req := &pb.ListTasksRequest{States: []pb.Task_State{pb.Task_completed}, Queue: "q", Limit: 30}
		if got := m.ListAll(req); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%d tasks, want %d", len(got), len(want))
		}
		out, err := m.Tasks.ListTasks(m.Ctx(), req)
		if err != nil || string(out.GetTasks()[0].GetPayload()) != "payload 0" || string(out.GetTasks()[0].GetResult()) != "r" {
			t.Errorf("got %v, error %v", out.GetTasks()[0], err)
		}
	})
}

// Finished tasks are found after a long run of deleted tasks that are still on disk.
func TestListSkipsDeletedTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.Enqueue(rpctest.Some(700, "q")...)
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids}))
		m.Until("a checkpoint", func() bool { s := m.Node.Status(); return s.DurableIndex >= s.AppliedIndex })
		m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: ids[:600]}))
		req := &pb.ListTasksRequest{States: []pb.Task_State{pb.Task_cancelled}, Queue: "q", Limit: 1000}
		for _, where := range []string{"", `queue == "q"`} {
			req.Where = where
			if got := m.ListAll(req); fmt.Sprint(got) != fmt.Sprint(ids[600:]) {
				t.Errorf("where %q: %d tasks, want 100", where, len(got))
			}
		}
	})
}

// A page of large tasks stays within the size that clients accept.
func TestListOfLargeTasksIsPaged(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for range 20 {
			m.Enqueue(&pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)})
		}
		if got := m.ListAll(&pb.ListTasksRequest{Queue: "q", Limit: 1000}); len(got) != 20 {
			t.Errorf("%d tasks, want 20", len(got))
		}
	})
}

func TestInvalidListsAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(5, "q")...)
		out, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{Limit: 2})
		m.Check(err)
		for name, req := range map[string]*pb.ListTasksRequest{
			"limit":          {Limit: 1001},
			"queue":          {Queue: "?"},
			"cursor":         {Cursor: "garbage"},
			"another cursor": {Cursor: out.GetNextCursor(), Queue: "q"},
			"mixed states":   {States: []pb.Task_State{pb.Task_pending, pb.Task_completed}},
			"no state":       {States: []pb.Task_State{pb.Task_unspecified}},
			"unknown state":  {States: []pb.Task_State{99}},
			"old finished":   {OlderThanSeconds: 5, States: []pb.Task_State{pb.Task_completed}},
			"negative age":   {OlderThanSeconds: -5},
		} {
			if _, err := m.Tasks.ListTasks(m.Ctx(), req); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%s: %v, want InvalidArgument", name, err)
			}
		}
	})
}

// TestFilteredListHasPosition checks that a filtered page has a position, and that a watch from it misses no later event.
func TestFilteredListHasPosition(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(5, "q")...)
		for _, states := range [][]pb.Task_State{nil, {pb.Task_completed}} {
			out, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{Queue: "q", Where: `priority >= 0`, States: states})
			if err != nil || out.GetPosition() == "" {
				t.Fatalf("the position of a filtered list is %q, %v", out.GetPosition(), err)
			}
			id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
			stream, err := pb.NewWatchServiceClient(m.Conn).Watch(m.Ctx(), &pb.WatchRequest{Queue: "q", After: out.GetPosition()})
			m.Check(err)
			for seen := false; !seen; {
				message, err := stream.Recv()
				m.Check(err)
				for _, e := range message.GetEvents() {
					seen = seen || e.GetTaskId() == id
				}
			}
		}
	})
}

// TestFilteredListOfBatch checks that a filter and a batch ID both restrict the list.
func TestFilteredListOfBatch(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		b := createBatch(m, &pb.CreateBatchRequest{})
		ids := m.Enqueue(
			&pb.NewTask{Queue: "q", BatchId: b.GetId()}, &pb.NewTask{Queue: "q", BatchId: b.GetId(), Priority: new(uint32(9))},
			&pb.NewTask{Queue: "q", Priority: new(uint32(9))},
		)
		got := m.ListAll(&pb.ListTasksRequest{BatchId: b.GetId(), Where: "priority == 9"})
		if fmt.Sprint(got) != fmt.Sprint(ids[1:2]) {
			t.Errorf("the batch's tasks of priority 9 are %v, want %v", got, ids[1:2])
		}
	})
}

// TestListEndsInTime checks that a page that runs out of time returns a cursor for the rest.
func TestListEndsInTime(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.Enqueue(rpctest.Some(200, "q")...)
		req := &pb.ListTasksRequest{Where: "priority >= 0", Limit: 1000}
		out, err := tasks.ListUntil(m.Ctx(), m.Node, req, time.Now().Add(-time.Nanosecond))
		m.Check(err)
		found := len(out.GetTasks())
		if found == 0 || found == len(ids) || out.GetNextCursor() == "" || out.GetVisited() == 0 {
			t.Fatalf("found %d tasks, looked at %d, next %q: want a part of them, and a cursor", found, out.GetVisited(), out.GetNextCursor())
		}
		if got := m.ListAll(&pb.ListTasksRequest{Where: req.GetWhere(), Cursor: out.GetNextCursor()}); !slices.Equal(got, ids[found:]) {
			t.Errorf("the cursor returns %d tasks, want the remaining %d", len(got), len(ids)-found)
		}
	})
}
