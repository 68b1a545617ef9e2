package rpc

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/members"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestFollowerForwardsRequests sends unary and streaming requests to a follower.
func TestFollowerForwardsRequests(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 2)
		lead, m := group[0], group[1]
		ids := m.Enqueue(&pb.NewTask{Queue: "q", Payload: []byte("x")})
		got, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: ids[0]})
		if err != nil || string(got.GetTask().GetPayload()) != "x" || got.GetLag() != nil {
			t.Errorf("%v %v", got, err)
		}
		// The leader's errors are passed through unchanged.
		_, err = m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "none"})
		_, want := lead.Queues.GetQueue(lead.Ctx(), &pb.GetQueueRequest{Name: "none"})
		if status.Code(err) != codes.NotFound || err.Error() != want.Error() || fault.Reason(status.Convert(err)) != "not_found" {
			t.Errorf("%v, from the leader itself %v", err, want)
		}
		// A request that is marked as forwarded is not forwarded again.
		marked := metadata.AppendToOutgoingContext(m.Ctx(), members.ForwardedHeader, "1")
		if _, err := m.Queues.GetQueue(marked, &pb.GetQueueRequest{Name: "q"}); fault.Reason(status.Convert(err)) != "not_leader" {
			t.Errorf("forwarded twice: %v", err)
		}
		// A worker stream is proxied through the follower.
		w := m.Work(rpctest.Hello("q"), 4)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		leased := w.Tasks[0]
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{TaskId: leased.GetId(), Token: leased.GetToken(), Result: &pb.Outcome_Completed{
			Completed: []byte("done")}}}})
		w.Until(func() bool { return len(w.Acked) == 1 })
		// A stale read is served by the follower, and reports its lag.
		lead.Until("the follower has it", func() bool {
			got, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: ids[0], Stale: true})
			if err != nil {
				return false
			}
			if got.GetLag() == nil || got.GetLag().GetSeconds() < 0 || got.GetLag().GetSeconds() > 1 {
				t.Fatalf("lag %v", got.GetLag())
			}
			return string(got.GetTask().GetResult()) == "done"
		})
	})
}

// TestRequestsFailWithoutLeader checks that requests fail with a clear error before their deadline, while stale reads and GetStatus still
// work.
func TestRequestsFailWithoutLeader(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 2)
		lead, m := group[0], group[1]
		ids := m.Enqueue(&pb.NewTask{Queue: "q"})
		lead.Until("the follower has it", func() bool {
			_, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: ids[0], Stale: true})
			return err == nil
		})
		w := m.Work(rpctest.Hello("q"), 1)
		lead.handOver(group)
		if s := w.End(); s.Code() != codes.Unavailable {
			t.Errorf("the stream ended with %v, want Unavailable", s)
		}
		lead.Stop()
		m.Until("it leads no longer", func() bool { return !m.Node.Serving() && m.Node.OtherLeader() == "" })
		begun := time.Now()
		_, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: ids[0]})
		if s := status.Convert(err); s.Code() != codes.Unavailable || fault.Reason(s) != "not_leader" || rpctest.Since(begun) != members.LeaderPatience {
			t.Errorf("got %v after %s", err, rpctest.Since(begun))
		}
		if _, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: ids[0], Stale: true}); err != nil {
			t.Errorf("stale: %v", err)
		}
		if st, err := m.Cluster.GetStatus(m.Ctx(), &pb.GetStatusRequest{}); err != nil || len(st.GetMembers()) != 2 {
			t.Errorf("%v %v", st, err)
		}
	})
}
