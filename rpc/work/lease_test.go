package work_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestUnaryLifecycle(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.Enqueue(rpctest.Some(4, "q")...)
		s := m.Session("q")
		got := m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 10})
		if len(got) != 4 || got[0].GetId() != ids[0] || string(got[3].GetPayload()) != "payload 3" {
			t.Fatalf("leased %v", got)
		}
		ctx := m.Ctx()
		for range 2 { // a retry gets the recorded response
			if _, err := m.Workers.Complete(ctx, &pb.CompleteRequest{TaskId: ids[0], Token: got[0].GetToken(), Result: []byte("r")}); err != nil {
				t.Error(err)
			}
			out, err := m.Workers.Fail(ctx, &pb.FailRequest{TaskId: ids[1], Token: got[1].GetToken(), Failure: &pb.Failure{Message: "x", RetryAfterSeconds: 60}})
			if err != nil || out.GetState() != pb.Task_scheduled {
				t.Errorf("fail: %v, %v", out, err)
			}
			if _, err := m.Workers.Snooze(ctx, &pb.SnoozeRequest{TaskId: ids[2], Token: got[2].GetToken(), DelaySeconds: 60}); err != nil {
				t.Error(err)
			}
			if _, err := m.Workers.Release(ctx, &pb.ReleaseRequest{TaskId: ids[3], Token: got[3].GetToken()}); err != nil {
				t.Error(err)
			}
		}
		_, err := m.Workers.Complete(ctx, &pb.CompleteRequest{TaskId: ids[0], Token: got[0].GetToken() + 50})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a stale token: %v, want FailedPrecondition", err)
		}
		for i, want := range []pb.Task_State{pb.Task_completed, pb.Task_scheduled, pb.Task_scheduled, pb.Task_pending} {
			if got := m.Get(ids[i]); got.GetState() != want {
				t.Errorf("task %d is %v, want %v", i, got.GetState(), want)
			}
		}
		if _, err := m.Workers.CloseSession(ctx, &pb.CloseSessionRequest{SessionId: s}); err != nil {
			t.Error(err)
		}
		_, err = m.Workers.Lease(ctx, &pb.LeaseRequest{SessionId: s})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a lease of a closed session: %v, want FailedPrecondition", err)
		}
	})
}

// TestFailureOfRevokedLeaseIsRejected checks that a failure under a revoked lease is not mistaken for a duplicate of the previous failure.
func TestFailureOfRevokedLeaseIsRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(rpctest.Some(1, "q")...)[0]
		s := m.Session("q")
		fail := func(token uint64) error {
			_, err := m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: id, Token: token, Failure: &pb.Failure{Message: "x"}})
			return err
		}
		first := m.Lease(&pb.LeaseRequest{SessionId: s})[0].GetToken()
		if err := errors.Join(fail(first), fail(first)); err != nil {
			t.Fatalf("a failure, and the same again: %v", err)
		}
		m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{id}}))
		second := m.Lease(&pb.LeaseRequest{SessionId: s})[0].GetToken()
		m.Must(m.Tasks.ResetTasks(m.Ctx(), &pb.ResetTasksRequest{Ids: []string{id}}))
		if err := fail(second); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a failure after the task was taken back: %v, want FailedPrecondition", err)
		}
		if n := len(m.Get(id).GetErrors()); n != 1 {
			t.Errorf("the task has %d errors, want 1", n)
		}
	})
}

func TestLeaseWaits(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		if got := m.Lease(&pb.LeaseRequest{SessionId: s}); len(got) != 0 {
			t.Fatalf("leased %v of nothing", got)
		}
		begun := time.Now()
		if got := m.Lease(&pb.LeaseRequest{SessionId: s, WaitSeconds: 20}); len(got) != 0 || rpctest.Since(begun) != 20*time.Second {
			t.Fatalf("leased %v after %s, want nothing after 20 s", got, rpctest.Since(begun))
		}
		response := m.LeaseLater(&pb.LeaseRequest{SessionId: s, WaitSeconds: 60, MaxTasks: 3})
		m.Until("the call waits", func() bool {
			return m.WorkService.Stats().Takers == 1
		})
		m.Enqueue(rpctest.Some(2, "q")...)
		if got := <-response; len(got) != 2 {
			t.Errorf("leased %d tasks, want 2", len(got))
		}
		if n := m.WorkService.Stats().Takers; n != 0 {
			t.Errorf("%d requesters remain, want 0", n)
		}
	})
}

// A Lease request that is retried with the same request ID gets the same tasks.
func TestRetriedLeaseReturnsSameTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(5, "q")...)
		s := m.Session("q")
		req := &pb.LeaseRequest{SessionId: s, MaxTasks: 2, RequestId: "lease-1"}
		first, again := m.Lease(req), m.Lease(req)
		if len(first) != 2 || len(again) != 2 || first[0].GetToken() != again[0].GetToken() || first[1].GetId() != again[1].GetId() {
			t.Errorf("first %v, again %v", first, again)
		}
		response := m.LeaseLater(&pb.LeaseRequest{SessionId: m.Session("other"), WaitSeconds: 60, RequestId: "lease-2"})
		m.Until("the call waits", func() bool { return m.Metric("rowlock_dispatch_short_leases_total") > 0 })
		m.Enqueue(rpctest.Some(1, "other")...)
		if got := <-response; len(got) != 1 {
			t.Errorf("leased %v", got)
		}
	})
}

// Tasks that would make the response too large for a client are released.
func TestLeaseResponseSizeIsLimited(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for range 3 {
			m.Enqueue(
				&pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)}, &pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)},
				&pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)}, &pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)},
			)
		}
		got := m.Lease(&pb.LeaseRequest{SessionId: m.Session("q"), MaxTasks: 12})
		if len(got) == 0 || len(got) >= 12 {
			t.Fatalf("leased %d tasks", len(got))
		}
		m.Until("the others are pending", func() bool {
			out, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "q"})
			m.Check(err)
			return int(out.GetQueue().GetPending()) == 12-len(got)
		})
	})
}

func TestHeartbeat(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		ids := m.Enqueue(rpctest.Some(2, "q")...)
		got := m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 2})
		for range 2 {
			list := held(got...)
			list[0].Started = true
			out, err := m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{
				SessionId: s, Held: append(list, &pb.HeldLease{TaskId: ids[0], Token: 999}),
				Progress: []*pb.LeaseProgress{{TaskId: ids[0], Token: got[0].GetToken(), Percent: 10}},
			})
			if err != nil || len(out.GetRevoked()) != 1 || out.GetRevoked()[0].GetToken() != 999 || out.GetTtlSeconds() != 30 {
				t.Fatalf("heartbeat: %v, %v", out, err)
			}
			time.Sleep(29 * time.Second) // almost the TTL
		}
		if got := m.Get(ids[0]); got.GetState() != pb.Task_running || got.GetProgress().GetPercent() != 10 {
			t.Errorf("a task whose worker beats: %v", got)
		}
		time.Sleep(2 * time.Second)
		_, err := m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{SessionId: s})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("heartbeat of an expired session: %v, want FailedPrecondition", err)
		}
		if got := m.Get(ids[0]); got.GetState() != pb.Task_pending || got.GetWorkerDeaths() != 1 {
			t.Errorf("the started task is %v with %d deaths, want pending with 1", got.GetState(), got.GetWorkerDeaths())
		}
	})
}

// After a rollback to copied directories, a worker can list a lease whose token the cluster has since issued for another task.
func TestStartOfAForeignLeaseCountsForNoOtherTask(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s, ids := m.Session("q"), m.Enqueue(rpctest.Some(2, "q")...)
		foreign := &pb.HeldLease{TaskId: ids[1], Token: m.LeaseNext(s).GetToken(), Started: true}
		m.Must(m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{SessionId: s, Held: []*pb.HeldLease{foreign}}))
		time.Sleep(time.Minute)
		if got := m.Get(ids[0]); got.GetState() != pb.Task_pending || got.GetWorkerDeaths() != 0 {
			t.Errorf("got a %v task with %d deaths, want a pending one with none", got.GetState(), got.GetWorkerDeaths())
		}
	})
}

func TestListWorkers(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		info := &pb.WorkerInfo{
			WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "a", Weight: 3}, {Queue: "b", Weight: 1}}, Kinds: []string{"k"}, Pool: "p",
			Labels: map[string]string{"zone": "x"},
		}
		req := &pb.OpenSessionRequest{Worker: info, RequestId: "open-1"}
		for range 2 {
			m.Must(m.Workers.OpenSession(m.Ctx(), req))
		}
		out, err := m.Workers.ListWorkers(m.Ctx(), &pb.ListWorkersRequest{})
		if err != nil || len(out.GetWorkers()) != 1 {
			t.Fatalf("got %v, error %v", out, err)
		}
		w := out.GetWorkers()[0]
		if !proto.Equal(w.GetInfo(), info) || w.GetHeartbeatAt() == nil || w.GetOpenedAt() == nil {
			t.Errorf("got %v", w)
		}
	})
}

func TestListWorkersByLabelValuePrefix(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for _, info := range []*pb.WorkerInfo{
			{WorkerId: "plain"},
			{WorkerId: "east", Labels: map[string]string{"tier": "web", "zone": "eu-east"}},
			{WorkerId: "named", Labels: map[string]string{"eu": "not-eu"}},
			{WorkerId: "west", Labels: map[string]string{"backup": "eu-north", "zone": "eu-west"}},
		} {
			info.Queues = []*pb.QueueWeight{{Queue: "a"}}
			m.Must(m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: info}))
		}

		for prefix, want := range map[string][]string{
			"":        {"plain", "east", "named", "west"},
			"eu":      {"east", "west"},
			"eu-west": {"west"},
			"EU":      nil,
		} {
			out, err := m.Workers.ListWorkers(m.Ctx(), &pb.ListWorkersRequest{LabelValuePrefix: prefix})
			var got []string
			for _, w := range out.GetWorkers() {
				got = append(got, w.GetInfo().GetWorkerId())
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("prefix %q: got %v, %v, want %v", prefix, got, err, want)
			}
		}
	})
}

// Tasks are divided among the waiting workers, so that none stays idle while another gets most of them.
func TestWorkersShareTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		var ends []*rpctest.WorkerEnd
		for range 4 {
			w := m.Work(rpctest.Hello("q"), 1000)
			// The welcome can precede the handling of the capacity, but the response to a later message cannot.
			w.Send(&pb.WorkRequest{Beat: &pb.Beat{}})
			w.Until(func() bool { return len(w.Beats) > 0 })
			ends = append(ends, w)
		}
		m.Enqueue(rpctest.Some(400, "q")...)
		for i, w := range ends {
			w.Until(func() bool { return len(w.Tasks) >= 50 })
			if n := len(w.Tasks); n > 200 {
				t.Errorf("worker %d got %d of 400 tasks", i, n)
			}
		}
	})
}

// Tasks go only to workers that accept their kind, whether they are leased in the entry that enqueues them or later.
func TestTasksGoToWorkersOfTheirKind(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := rpctest.Hello("q")
		h.Worker.Kinds = []string{"b"}
		picky, any := m.Work(h, 10), m.Work(rpctest.Hello("q"), 10)
		for i := range 5 {
			m.Enqueue(&pb.NewTask{Queue: "q", Kind: "a", Payload: fmt.Append(nil, i)})
		}
		any.Until(func() bool { return len(any.Tasks) == 5 })
		any.Send(&pb.WorkRequest{Capacity: proto.Uint32(0)})
		m.Until("no capacity is left", func() bool {
			out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: m.Enqueue(&pb.NewTask{Queue: "q", Kind: "a"})[0]})
			return err == nil && out.GetTask().GetState() == pb.Task_pending
		})
		m.Enqueue(&pb.NewTask{Queue: "q", Kind: "b"})
		picky.Until(func() bool { return len(picky.Tasks) == 1 })
		if picky.Tasks[0].GetKind() != "b" {
			t.Errorf("leased %v", picky.Tasks[0])
		}
		if n := m.LateWakeups(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}
