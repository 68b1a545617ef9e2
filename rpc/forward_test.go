package rpc

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/founding"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// startGroup runs a leader and members that follow it as voters.
func startGroup(t *testing.T, size int, options ...memberOption) []*member {
	t.Helper()
	// A machine that stands still for some seconds doesn't cost the leader its place. The first elects itself at once all the same, as the lease
	// is shorter than the heartbeat's timeout.
	steadily := func(n *raftfsm.Config, c *Config) {
		n.ClusterID = "test"
		n.Raft.HeartbeatTimeout, n.Raft.ElectionTimeout, n.Raft.LeaderLeaseTimeout = 10*time.Second, 10*time.Second, 9*time.Second
		for _, o := range options {
			o(n, c)
		}
	}
	list := []*member{start(t, steadily)}
	lead := list[0]
	for i := 1; i < size; i++ {
		m := start(t, func(n *raftfsm.Config, c *Config) {
			steadily(n, c)
			n.Bootstrap, n.NodeID = false, "n"+string(rune('1'+i))
		})
		founding.Announce(bearing(m.ctx(), m.server.cfg.Bootstrap.Token), m.node, nil, []string{lead.server.APIAddr()}, m.server.cfg.Logger)
		list = append(list, m)
	}
	lead.until("all vote", func() bool {
		voters := 0
		for _, m := range lead.node.Status().Members {
			if m.Voter {
				voters++
			}
		}
		return voters == size
	})
	t.Cleanup(func() { // who leads stops last, so that none is elected who then waits for the others
		var leads []*member
		for _, m := range list {
			if m.node.Serving() {
				leads = append(leads, m)
			} else {
				m.stop()
			}
		}
		for _, m := range leads {
			m.stop()
		}
	})
	return list
}

// TestAnyMemberTakesAnyCall makes calls at a follower.
func TestAnyMemberTakesAnyCall(t *testing.T) {
	t.Parallel()
	group := startGroup(t, 2)
	lead, m := group[0], group[1]
	ids := m.enqueue(&pb.NewTask{Queue: "q", Payload: []byte("x")})
	got, err := m.tasks.GetTask(m.ctx(), &pb.GetTaskRequest{Id: ids[0]})
	if err != nil || string(got.GetTask().GetPayload()) != "x" || got.GetLag() != nil {
		t.Errorf("%v %v", got, err)
	}
	// The leader's refusals arrive as they are.
	_, err = m.queues.GetQueue(m.ctx(), &pb.GetQueueRequest{Name: "none"})
	_, want := lead.queues.GetQueue(lead.ctx(), &pb.GetQueueRequest{Name: "none"})
	if status.Code(err) != codes.NotFound || err.Error() != want.Error() || fault.Reason(status.Convert(err)) != "not_found" {
		t.Errorf("%v, from the leader itself %v", err, want)
	}
	// Caller's metadata and deadline are the leader's too; what was forwarded isn't forwarded again.
	marked := metadata.AppendToOutgoingContext(m.ctx(), members.ForwardedHeader, "1")
	if _, err := m.queues.GetQueue(marked, &pb.GetQueueRequest{Name: "q"}); fault.Reason(status.Convert(err)) != "not_leader" {
		t.Errorf("forwarded twice: %v", err)
	}
	// A worker's whole life through the follower.
	w := m.work(hello("q"), 4)
	w.until(func() bool { return len(w.tasks) == 1 })
	leased := w.tasks[0]
	w.send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{TaskId: leased.GetId(), Token: leased.GetToken(), Result: &pb.Outcome_Completed{
		Completed: []byte("done")}}}})
	w.until(func() bool { return len(w.acked) == 1 })
	// HTTP passes the same way.
	lead.until("the follower has it", func() bool {
		got, err := m.tasks.GetTask(m.ctx(), &pb.GetTaskRequest{Id: ids[0], Stale: true})
		if err != nil {
			return false
		}
		if got.GetLag() == nil || got.GetLag().GetSeconds() < 0 || got.GetLag().GetSeconds() > patience.Seconds() {
			t.Fatalf("lag %v", got.GetLag())
		}
		return string(got.GetTask().GetResult()) == "done"
	})
}

// TestNoLeader: without a leader calls end with a clear error, in time; stale reads and the status are answered.
func TestNoLeader(t *testing.T) {
	t.Parallel() // it waits until a leader's lease has run out
	group := startGroup(t, 2)
	lead, m := group[0], group[1]
	ids := m.enqueue(&pb.NewTask{Queue: "q"})
	lead.until("the follower has it", func() bool {
		_, err := m.tasks.GetTask(m.ctx(), &pb.GetTaskRequest{Id: ids[0], Stale: true})
		return err == nil
	})
	w := m.work(hello("q"), 1)
	if err := lead.node.Transfer(lead.ctx(), ""); err != nil {
		t.Fatal(err)
	}
	if s := w.end(); s.Code() != codes.Unavailable {
		t.Errorf("the stream ended with %v", s)
	}
	lead.stop()
	m.until("it leads no longer", func() bool { return !m.node.Serving() && m.node.OtherLeader() == "" })
	_, err := m.tasks.GetTask(m.ctx(), &pb.GetTaskRequest{Id: ids[0]}) // before the caller's deadline
	if s := status.Convert(err); s.Code() != codes.Unavailable || fault.Reason(s) != "not_leader" {
		t.Errorf("%v", err)
	}
	if _, err := m.tasks.GetTask(m.ctx(), &pb.GetTaskRequest{Id: ids[0], Stale: true}); err != nil {
		t.Errorf("stale: %v", err)
	}
	if st, err := m.cluster.GetStatus(m.ctx(), &pb.GetStatusRequest{}); err != nil || len(st.GetMembers()) != 2 {
		t.Errorf("%v %v", st, err)
	}
}

// deposedNode is a member that refuses to read, once.
type deposedNode struct {
	node.Node
	why     error
	deposed atomic.Bool
}

func (n *deposedNode) Read(ctx context.Context, stale bool, fn func(*raftfsm.View) error) error {
	if !n.deposed.Swap(true) {
		return n.why
	}
	return n.Node.Read(ctx, stale, fn)
}

// TestLeaderChangesWithinACall: a call of which a part was executed isn't taken for one of which nothing was, and made once more.
func TestLeaderChangesWithinACall(t *testing.T) {
	m := start(t)
	parent := m.enqueue(&pb.NewTask{Queue: "parents"})[0]
	w := m.work(hello("parents"), 1)
	w.until(func() bool { return len(w.tasks) == 1 })
	w.send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{TaskId: parent, Token: w.tasks[0].GetToken(), Result: &pb.Outcome_Completed{}}}})
	w.until(func() bool { return len(w.acked) == 1 })

	for queue, why := range map[string]error{"deposed": &raftfsm.NotLeaderError{}, "stopped": raftfsm.ErrStopped} {
		tasks := &taskService{node: &deposedNode{Node: m.node, why: why}, limits: m.server.cfg.Limits, now: time.Now}
		list := some(message.PartTasks+1, queue)
		list[message.PartTasks].DependsOn = []string{parent} // it has finished: the second part takes a look at the history
		info := &grpc.UnaryServerInfo{FullMethod: pb.TaskService_Enqueue_FullMethodName}
		_, err := m.server.forward.Unary(node.BeginCall(t.Context(), m.node.Timeline()), &pb.EnqueueRequest{Tasks: list}, info, func(ctx context.Context, req any) (any, error) {
			return tasks.Enqueue(ctx, req.(*pb.EnqueueRequest))
		})
		if fault.Reason(fault.Status(err)) != "unknown_outcome" {
			t.Errorf("%s: the call ended with %v", queue, err)
		}
		if n := m.count(queue); n != message.PartTasks {
			t.Errorf("%s: %d tasks, want %d", queue, n, message.PartTasks)
		}
	}
}
