package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/internal/tasks"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// A request that is sent twice is applied once, even if it is split into several parts.
func TestRetriedEnqueueIsAppliedOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		producer := m.Producer()
		long := strings.Repeat("r", message.MaxRequestID)
		for name, identify := range map[string]func(*pb.EnqueueRequest){
			"producer":        func(r *pb.EnqueueRequest) { r.ProducerId, r.Sequence = producer, 1 },
			"request":         func(r *pb.EnqueueRequest) { r.RequestId = "request" },
			"long-request-id": func(r *pb.EnqueueRequest) { r.RequestId = long },
		} {
			req := &pb.EnqueueRequest{Tasks: rpctest.Some(5000, name)}
			for _, x := range req.Tasks {
				x.Payload = make([]byte, 300)
			}
			identify(req)
			var ids [2][]string
			for i := range ids {
				out, err := m.Tasks.Enqueue(m.Ctx(), req)
				m.Check(err)
				for _, r := range out.GetResults() {
					if r.GetError() != nil || r.GetTaskId() == "" {
						t.Fatalf("%s: %v", name, r)
					}
					ids[i] = append(ids[i], r.GetTaskId())
				}
			}
			if fmt.Sprint(ids[0]) != fmt.Sprint(ids[1]) || len(ids[0]) != 5000 {
				t.Errorf("%s: the repeated call got other IDs", name)
			}
			if n := m.Enqueued(name); n != 5000 {
				t.Errorf("%s: %d tasks", name, n)
			}
		}
	})
}

func TestEnqueueIdentity(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		producer := m.Producer()
		one := rpctest.Some(1, "q")
		for name, c := range map[string]struct {
			req  *pb.EnqueueRequest
			code codes.Code
		}{
			"both":             {&pb.EnqueueRequest{Tasks: one, ProducerId: producer, Sequence: 1, RequestId: "x"}, codes.InvalidArgument},
			"no sequence":      {&pb.EnqueueRequest{Tasks: one, ProducerId: producer}, codes.InvalidArgument},
			"no producer":      {&pb.EnqueueRequest{Tasks: one, Sequence: 1}, codes.InvalidArgument},
			"acked ahead":      {&pb.EnqueueRequest{Tasks: one, ProducerId: producer, Sequence: 1, AckedBelow: 2}, codes.InvalidArgument},
			"long request ID":  {&pb.EnqueueRequest{Tasks: one, RequestId: strings.Repeat("r", 65)}, codes.InvalidArgument},
			"unknown producer": {&pb.EnqueueRequest{Tasks: one, ProducerId: 9999, Sequence: 1}, codes.FailedPrecondition},
		} {
			if _, err := m.Tasks.Enqueue(m.Ctx(), c.req); status.Code(err) != c.code {
				t.Errorf("%s: %v", name, err)
			}
		}
		m.Must(m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: one, ProducerId: producer, Sequence: 5, AckedBelow: 5}))
		_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: one, ProducerId: producer, Sequence: 4})
		if s := status.Convert(err); s.Code() != codes.FailedPrecondition || fault.Reason(s) != "sequence_forgotten" {
			t.Errorf("a sequence whose response was discarded: %v", err)
		}
		// A request ID that another method used is not mistaken for this request's.
		m.Must(m.Queues.PauseQueue(m.Ctx(), &pb.PauseQueueRequest{Name: "q", RequestId: "shared"}))
		_, err = m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: one, RequestId: "shared"})
		if status.Code(err) != codes.AlreadyExists {
			t.Errorf("a request ID of another call: %v, want AlreadyExists", err)
		}
	})
}

// TestLateRetryIsRejected checks that a retry is not applied if the original request may have been forgotten.
func TestLateRetryIsRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		again := func(request string, ago time.Duration) error {
			_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: rpctest.Some(1, "q"), RequestId: request, FirstSentAt: timestamppb.New(time.Now().Add(-ago))})
			return err
		}
		if err := errors.Join(again("a", 0), again("a", 25*time.Hour), again("b", 23*time.Hour)); err != nil {
			t.Error(err)
		}
		if s := status.Convert(again("c", 25*time.Hour)); s.Code() != codes.FailedPrecondition || fault.Reason(s) != "request_forgotten" {
			t.Errorf("one that may have been forgotten: %v", s)
		}
		if code := status.Code(again("", 0)); code != codes.InvalidArgument {
			t.Errorf("without a name: %v, want InvalidArgument", code)
		}
		if n := m.Enqueued("q"); n != 2 {
			t.Errorf("%d tasks, want 2", n)
		}
	})
}

func TestUniqueModes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		first := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "k"})[0]
		try := func(mode pb.UniqueMode) *pb.EnqueueResult {
			out, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", UniqueKey: "k", UniqueMode: mode}}})
			m.Check(err)
			return out.GetResults()[0]
		}
		for _, mode := range []pb.UniqueMode{pb.UniqueMode_unique_default, pb.UniqueMode_reject} {
			r := try(mode)
			if codes.Code(r.GetError().GetCode()) != codes.AlreadyExists || r.GetTaskId() != first || !r.GetExisting() ||
				!strings.Contains(r.GetError().GetMessage(), first) || r.GetError().GetReason() != "unique_taken" {
				t.Errorf("%v: %v", mode, r)
			}
		}
		if r := try(pb.UniqueMode_return); r.GetError() != nil || r.GetTaskId() != first || !r.GetExisting() {
			t.Errorf("return: %v", r)
		}
		r := try(pb.UniqueMode_replace)
		if r.GetError() != nil || r.GetTaskId() == first || r.GetExisting() {
			t.Errorf("replace: %v", r)
		}
		if got := m.Get(first); got.GetState() != pb.Task_cancelled || got.GetReason() != "replaced" {
			t.Errorf("the replaced task: %v", got)
		}
	})
}

// Each child gets the result that matches its parent, which is live, completed, cancelled or missing.
func TestEnqueueResolvesParents(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("parents")
		ids := m.Enqueue(rpctest.Some(4, "parents")...)
		live, done, cancelled := ids[1], ids[0], ids[2]
		leased := m.Lease(&pb.LeaseRequest{SessionId: s})
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: done, Token: leased[0].GetToken()}))
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{cancelled}}))
		child := func(parents ...string) *pb.NewTask { return &pb.NewTask{Queue: "q", DependsOn: parents} }
		req := &pb.EnqueueRequest{
			Tasks:     []*pb.NewTask{child(live), child(done), child(done, live), child(cancelled), child(task.ID(1 << 40).String()), child()},
			RequestId: "parents",
		}
		var before []*pb.EnqueueResult
		for range 2 {
			out, err := m.Tasks.Enqueue(m.Ctx(), req)
			m.Check(err)
			r := out.GetResults()
			for i, want := range []codes.Code{codes.OK, codes.OK, codes.OK, codes.FailedPrecondition, codes.NotFound, codes.OK} {
				if codes.Code(r[i].GetError().GetCode()) != want {
					t.Errorf("child %d: %v, want %v", i, r[i].GetError(), want)
				}
			}
			if before != nil && r[1].GetTaskId() != before[1].GetTaskId() {
				t.Error("the repeated call made new children")
			}
			before = r
		}
		for i, want := range map[int]pb.Task_State{0: pb.Task_blocked, 1: pb.Task_pending, 2: pb.Task_blocked, 5: pb.Task_pending} {
			if got := m.Get(before[i].GetTaskId()); got.GetState() != want {
				t.Errorf("child %d is %v, want %v", i, got.GetState(), want)
			}
		}
		if n := m.Enqueued("q"); n != 4 {
			t.Errorf("%d tasks, want 4", n)
		}
	})
}

// refusingNode refuses all proposals after the first few.
type refusingNode struct {
	node.Node
	accepts int
	refusal error
}

func (n *refusingNode) SubmitSeen(timeline uint64, cs []task.Command, urgent bool, done func([]task.Result, error)) {
	if n.accepts == 0 {
		done(nil, n.refusal)
		return
	}
	n.accepts--
	n.Node.SubmitSeen(timeline, cs, urgent, done)
}

// A part with a finished parent is proposed a second time, after the other parts. Clients resend a request with one of these refusals
// under a new identity.
func TestPartlyAppliedEnqueueIsNotRefused(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		parents := m.Enqueue(rpctest.Some(1, "parents")...)
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: parents}))
		for reason, refusal := range map[string]error{
			"denied":           fault.New(codes.PermissionDenied, "denied", "the parent has moved"),
			"invalid":          task.Invalid,
			"unknown_producer": task.UnknownProducer,
			"restored":         task.ErrRestored,
		} {
			child := &pb.NewTask{Queue: reason, Dependencies: []*pb.Dependency{{TaskId: parents[0], When: pb.Dependency_any}}}
			req := &pb.EnqueueRequest{ProducerId: m.Producer(), Sequence: 1}
			for earlierParts, want := range []string{reason, "unknown_outcome"} {
				req.Tasks = append(rpctest.Some(earlierParts*message.PartTasks, reason), child)
				refusing := &refusingNode{Node: m.Node, accepts: earlierParts + 1, refusal: refusal}
				service := tasks.New(refusing, m.WorkService, time.Now)
				_, err := service.Enqueue(node.BeginCall(m.Ctx(), m.Node.Timeline()), req)
				if got := fault.Reason(fault.Status(err)); got != want {
					t.Errorf("%s after %d parts: got the reason %q, want %s", reason, earlierParts, got, want)
				}
			}
			m.Must(m.Tasks.Enqueue(m.Ctx(), req))
			if got := m.Enqueued(reason); got != message.PartTasks+1 {
				t.Errorf("%s: got %d tasks after the retry, want %d", reason, got, message.PartTasks+1)
			}
		}
	})
}

func TestEnqueueIsSplitIntoParts(t *testing.T) {
	sizes := func(tasks []task.NewTask) (list []int) {
		for len(tasks) > 0 {
			n := message.NextPart(tasks)
			list = append(list, n)
			tasks = tasks[n:]
		}
		return list
	}
	large := task.NewTask{Payload: make([]byte, 384<<10)}
	for name, c := range map[string]struct {
		tasks []task.NewTask
		want  []int
	}{
		"one":        {make([]task.NewTask, 1), []int{1}},
		"small":      {make([]task.NewTask, 2*message.PartTasks+1), []int{message.PartTasks, message.PartTasks, 1}},
		"large":      {[]task.NewTask{large, large, {}}, []int{1, 1, 1}},
		"then large": {[]task.NewTask{{}, {}, large}, []int{2, 1}},
	} {
		if got := sizes(c.tasks); fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	seen := map[string]bool{}
	for part := range 50 {
		id := message.RequestPart(strings.Repeat("x", message.MaxRequestID), part)
		if len(id) > message.MaxRequestID || seen[id] {
			t.Fatalf("part %d: %q", part, id)
		}
		seen[id] = true
	}
}

func TestDebounce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		bad := func(field string, n *pb.NewTask) {
			n.Queue, n.UniqueMode = "q", pb.UniqueMode_debounce
			_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{n}})
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), field) {
				t.Errorf("%s: %v", field, err)
			}
		}
		bad("unique_key", &pb.NewTask{DelaySeconds: 1})
		bad("delay_seconds", &pb.NewTask{UniqueKey: "k"})
		bad("unique_window_seconds", &pb.NewTask{UniqueKey: "k", DelaySeconds: 1, UniqueWindowSeconds: 1})
		bad("debounce_max_seconds", &pb.NewTask{UniqueKey: "k", DelaySeconds: 2, DebounceMaxSeconds: 1})
		if _, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q", DebounceMaxSeconds: 1}}}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("debounce_max_seconds alone: %v, want InvalidArgument", err)
		}
		call := func(payload string) *pb.EnqueueResult {
			out, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{
				Queue: "q", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 3600, DebounceMaxSeconds: 7200, Payload: []byte(payload),
			}}})
			m.Check(err)
			return out.GetResults()[0]
		}
		first, second := call("a"), call("b")
		if first.GetExisting() || !second.GetExisting() || first.GetTaskId() != second.GetTaskId() || second.GetError() != nil {
			t.Errorf("%v, %v", first, second)
		}
		if got := m.Get(first.GetTaskId()); string(got.GetPayload()) != "b" || got.GetState() != pb.Task_scheduled {
			t.Errorf("got %v", got)
		}
	})
}

// deposedNode is a node whose first read fails.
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

// TestPartlyAppliedRequestIsNotRepeated checks that a request that is rejected after one of its parts was applied reports an unknown
// outcome, and is not run again.
func TestPartlyAppliedRequestIsNotRepeated(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		parent := m.Enqueue(&pb.NewTask{Queue: "parents"})[0]
		w := m.Work(rpctest.Hello("parents"), 1)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{TaskId: parent, Token: w.Tasks[0].GetToken(), Result: &pb.Outcome_Completed{}}}})
		w.Until(func() bool { return len(w.Acked) == 1 })

		peers := members.NewPeers(m.Node, 1)
		defer peers.Close()
		forwarder, err := members.NewLeaderForwarder(m.Node, peers, func(context.Context, metadata.MD) {})
		m.Check(err)

		for queue, why := range map[string]error{"deposed": &raftfsm.NotLeaderError{}, "stopped": raftfsm.ErrStopped} {
			service := tasks.New(&deposedNode{Node: m.Node, why: why}, m.WorkService, time.Now)
			list := rpctest.Some(message.PartTasks+1, queue)
			list[message.PartTasks].DependsOn = []string{parent} // the parent has finished, so the second part reads the history
			info := &grpc.UnaryServerInfo{FullMethod: pb.TaskService_Enqueue_FullMethodName}
			_, err := forwarder.Unary(node.BeginCall(t.Context(), m.Node.Timeline()), &pb.EnqueueRequest{Tasks: list}, info, func(ctx context.Context, req any) (any, error) {
				// Enqueue converts the error itself, but other handlers rely on the forwarder.
				return service.EnqueueParts(ctx, req.(*pb.EnqueueRequest))
			})
			if fault.Reason(fault.Status(err)) != "unknown_outcome" {
				t.Errorf("%s: the call ended with %v", queue, err)
			}
			if n := m.Enqueued(queue); n != message.PartTasks {
				t.Errorf("%s: %d tasks, want %d", queue, n, message.PartTasks)
			}
		}
	})
}
