package tasks_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestListNewestFirst checks that the finished tasks of several queues are paged in one order, newest first, from memory and disk, and
// after some were deleted.
func TestListNewestFirst(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		rare := m.Enqueue(&pb.NewTask{Queue: "q1", Kind: "rare"})
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: rare}))
		ids := slices.Clone(rare) // in the order in which they finish
		cancelled := []pb.Task_State{pb.Task_cancelled}
		behind := func() { // the rare task is found after skipping all newer ones
			out, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{States: cancelled, NewestFirst: true, Kind: "rare"})
			if err != nil || len(out.GetTasks()) != 1 || out.GetTasks()[0].GetId() != rare[0] || out.GetNextCursor() != "" || out.GetVisited() != uint64(len(ids)) {
				t.Errorf("of one kind: %v, %v, want %s after %d others", out, err, rare[0], len(ids)-1)
			}
		}
		for round := range 40 {
			queue := fmt.Sprintf("q%d", round%3)
			batch := m.Enqueue(rpctest.Some(1+round%4, queue)...)
			for _, id := range batch { // separate requests, so that the finish times differ
				m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{id}}))
			}
			ids = append(ids, batch...)
			if round == 20 {
				m.Until("a checkpoint", func() bool { s := m.Node.Status(); return s.DurableIndex >= s.AppliedIndex })
				behind()
			}
		}
		behind()
		m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: ids[20:30]}))
		ids = slices.Delete(ids, 20, 30)
		slices.Reverse(ids)
		for _, limit := range []uint32{1, 7, 1000} {
			if got := m.ListAll(&pb.ListTasksRequest{States: cancelled, NewestFirst: true, Limit: limit}); !slices.Equal(got, ids) {
				t.Errorf("in pages of %d: %v, want %v", limit, got, ids)
			}
		}
		one := m.ListAll(&pb.ListTasksRequest{States: cancelled, Queue: "q1"})
		slices.Reverse(one)
		if got := m.ListAll(&pb.ListTasksRequest{States: cancelled, Queue: "q1", NewestFirst: true, Limit: 5}); !slices.Equal(got, one) || len(one) == 0 {
			t.Errorf("of one queue: %v, want %v", got, one)
		}
		if got := m.ListAll(&pb.ListTasksRequest{States: cancelled, NewestFirst: true, Limit: 5, Where: `queue == "q1"`}); !slices.Equal(got, one) {
			t.Errorf("by a filter: %v, want %v", got, one)
		}
	})
}

// TestListLiveNewestFirst checks that live tasks are paged by descending ID, with and without a filter.
func TestListLiveNewestFirst(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(30, "q1")...)
		m.Enqueue(rpctest.Some(30, "q2")...)
		m.Enqueue(rpctest.Some(30, "q1")...)
		for _, req := range []*pb.ListTasksRequest{{}, {Queue: "q1"}, {Where: `queue == "q2"`}} {
			want := m.ListAll(req)
			slices.Reverse(want)
			if len(want) < 30 {
				t.Fatalf("%v lists %d tasks", req, len(want))
			}
			req.NewestFirst = true
			for _, limit := range []uint32{1, 7, 1000} {
				req.Limit = limit
				if got := m.ListAll(req); !slices.Equal(got, want) {
					t.Errorf("%v: %v, want %v", req, got, want)
				}
			}
		}
	})
}
