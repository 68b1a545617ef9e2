package rpc

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// session opens a session for unary requests.
func (m *member) session(queues ...string) uint64 {
	m.t.Helper()
	out, err := m.workers.OpenSession(m.ctx(), &pb.OpenSessionRequest{Worker: hello(queues...).GetWorker()})
	m.check(err)
	return out.GetSessionId()
}

func (m *member) lease(req *pb.LeaseRequest) []*pb.LeasedTask {
	m.t.Helper()
	out, err := m.workers.Lease(m.ctx(), req)
	m.check(err)
	return out.GetTasks()
}

// leaseLater starts a waiting Lease request, and returns a channel for its tasks.
func (m *member) leaseLater(req *pb.LeaseRequest) <-chan []*pb.LeasedTask {
	response, ctx := make(chan []*pb.LeasedTask, 1), m.ctx()
	go func() {
		out, err := m.workers.Lease(ctx, req)
		if err != nil {
			m.t.Error(err)
		}
		response <- out.GetTasks()
	}()
	return response
}

func TestUnaryLifecycle(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		ids := m.enqueue(some(4, "q")...)
		s := m.session("q")
		got := m.lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 10})
		if len(got) != 4 || got[0].GetId() != ids[0] || string(got[3].GetPayload()) != "payload 3" {
			t.Fatalf("leased %v", got)
		}
		ctx := m.ctx()
		for range 2 { // a retry gets the recorded response
			if _, err := m.workers.Complete(ctx, &pb.CompleteRequest{TaskId: ids[0], Token: got[0].GetToken(), Result: []byte("r")}); err != nil {
				t.Error(err)
			}
			out, err := m.workers.Fail(ctx, &pb.FailRequest{TaskId: ids[1], Token: got[1].GetToken(), Failure: &pb.Failure{Message: "x", RetryAfterSeconds: 60}})
			if err != nil || out.GetState() != pb.Task_scheduled {
				t.Errorf("fail: %v, %v", out, err)
			}
			if _, err := m.workers.Snooze(ctx, &pb.SnoozeRequest{TaskId: ids[2], Token: got[2].GetToken(), DelaySeconds: 60}); err != nil {
				t.Error(err)
			}
			if _, err := m.workers.Release(ctx, &pb.ReleaseRequest{TaskId: ids[3], Token: got[3].GetToken()}); err != nil {
				t.Error(err)
			}
		}
		_, err := m.workers.Complete(ctx, &pb.CompleteRequest{TaskId: ids[0], Token: got[0].GetToken() + 50})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a stale token: %v, want FailedPrecondition", err)
		}
		for i, want := range []pb.Task_State{pb.Task_completed, pb.Task_scheduled, pb.Task_scheduled, pb.Task_pending} {
			if got := m.get(ids[i]); got.GetState() != want {
				t.Errorf("task %d is %v, want %v", i, got.GetState(), want)
			}
		}
		if _, err := m.workers.CloseSession(ctx, &pb.CloseSessionRequest{SessionId: s}); err != nil {
			t.Error(err)
		}
		_, err = m.workers.Lease(ctx, &pb.LeaseRequest{SessionId: s})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a lease of a closed session: %v, want FailedPrecondition", err)
		}
	})
}

// TestFailureOfRevokedLeaseIsRejected checks that a failure under a revoked lease is not mistaken for a duplicate of the previous failure.
func TestFailureOfRevokedLeaseIsRejected(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id := m.enqueue(some(1, "q")...)[0]
		s := m.session("q")
		fail := func(token uint64) error {
			_, err := m.workers.Fail(m.ctx(), &pb.FailRequest{TaskId: id, Token: token, Failure: &pb.Failure{Message: "x"}})
			return err
		}
		first := m.lease(&pb.LeaseRequest{SessionId: s})[0].GetToken()
		if err := errors.Join(fail(first), fail(first)); err != nil {
			t.Fatalf("a failure, and the same again: %v", err)
		}
		m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{id}}))
		second := m.lease(&pb.LeaseRequest{SessionId: s})[0].GetToken()
		m.must(m.tasks.ResetTasks(m.ctx(), &pb.ResetTasksRequest{Ids: []string{id}}))
		if err := fail(second); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a failure after the task was taken back: %v, want FailedPrecondition", err)
		}
		if n := len(m.get(id).GetErrors()); n != 1 {
			t.Errorf("the task has %d errors, want 1", n)
		}
	})
}

func TestLeaseWaits(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s := m.session("q")
		if got := m.lease(&pb.LeaseRequest{SessionId: s}); len(got) != 0 {
			t.Fatalf("leased %v of nothing", got)
		}
		begun := time.Now()
		if got := m.lease(&pb.LeaseRequest{SessionId: s, WaitSeconds: 20}); len(got) != 0 || since(begun) != 20*time.Second {
			t.Fatalf("leased %v after %s, want nothing after 20 s", got, since(begun))
		}
		response := m.leaseLater(&pb.LeaseRequest{SessionId: s, WaitSeconds: 60, MaxTasks: 3})
		m.until("the call waits", func() bool {
			return m.server.workers.Stats().Takers == 1
		})
		m.enqueue(some(2, "q")...)
		if got := <-response; len(got) != 2 {
			t.Errorf("leased %d tasks, want 2", len(got))
		}
		if n := m.server.workers.Stats().Takers; n != 0 {
			t.Errorf("%d requesters remain, want 0", n)
		}
	})
}

// A Lease request that is retried with the same request ID gets the same tasks.
func TestRetriedLeaseReturnsSameTasks(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(some(5, "q")...)
		s := m.session("q")
		req := &pb.LeaseRequest{SessionId: s, MaxTasks: 2, RequestId: "lease-1"}
		first, again := m.lease(req), m.lease(req)
		if len(first) != 2 || len(again) != 2 || first[0].GetToken() != again[0].GetToken() || first[1].GetId() != again[1].GetId() {
			t.Errorf("first %v, again %v", first, again)
		}
		response := m.leaseLater(&pb.LeaseRequest{SessionId: m.session("other"), WaitSeconds: 60, RequestId: "lease-2"})
		m.until("the call waits", func() bool { return m.metric("rowlock_dispatch_short_leases_total") > 0 })
		m.enqueue(some(1, "other")...)
		if got := <-response; len(got) != 1 {
			t.Errorf("leased %v", got)
		}
	})
}

// A Lease request that is refused because too many are waiting leases no task, even if it has a request ID.
func TestRefusedLeaseTakesNoTask(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withConcurrency(concurrencyLimits{streams: 100, long: 100, waiting: 1, http: 100, perLane: 100}))
		waiting := m.leaseLater(&pb.LeaseRequest{SessionId: m.session("idle"), WaitSeconds: 60})
		m.until("the first request waits", func() bool { return m.server.workers.Stats().Takers == 1 })
		m.enqueue(some(1, "q")...)

		refused := &pb.LeaseRequest{SessionId: m.session("q"), WaitSeconds: 60, RequestId: "refused"}
		if _, err := m.workers.Lease(m.ctx(), refused); status.Code(err) != codes.ResourceExhausted {
			t.Fatalf("got %v, want ResourceExhausted", err)
		}
		if got := m.lease(&pb.LeaseRequest{SessionId: m.session("q")}); len(got) != 1 {
			t.Errorf("another worker leased %d tasks, want 1", len(got))
		}

		m.enqueue(some(1, "idle")...)
		<-waiting
	})
}

// Tasks that would make the response too large for a client are released.
func TestLeaseResponseSizeIsLimited(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		for range 3 {
			m.enqueue(
				&pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)}, &pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)},
				&pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)}, &pb.NewTask{Queue: "q", Payload: make([]byte, 250<<10)},
			)
		}
		got := m.lease(&pb.LeaseRequest{SessionId: m.session("q"), MaxTasks: 12})
		if len(got) == 0 || len(got) >= 12 {
			t.Fatalf("leased %d tasks", len(got))
		}
		m.until("the others are pending", func() bool {
			out, err := m.queues.GetQueue(m.ctx(), &pb.GetQueueRequest{Name: "q"})
			m.check(err)
			return int(out.GetQueue().GetPending()) == 12-len(got)
		})
	})
}

func TestHeartbeat(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s := m.session("q")
		ids := m.enqueue(some(2, "q")...)
		got := m.lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 2})
		for range 2 {
			list := held(got...)
			list[0].Started = true
			out, err := m.workers.Heartbeat(m.ctx(), &pb.HeartbeatRequest{
				SessionId: s, Held: append(list, &pb.HeldLease{TaskId: ids[0], Token: 999}),
				Progress: []*pb.LeaseProgress{{TaskId: ids[0], Token: got[0].GetToken(), Percent: 10}},
			})
			if err != nil || len(out.GetRevoked()) != 1 || out.GetRevoked()[0].GetToken() != 999 || out.GetTtlSeconds() != 30 {
				t.Fatalf("heartbeat: %v, %v", out, err)
			}
			time.Sleep(29 * time.Second) // almost the TTL
		}
		if got := m.get(ids[0]); got.GetState() != pb.Task_running || got.GetProgress().GetPercent() != 10 {
			t.Errorf("a task whose worker beats: %v", got)
		}
		time.Sleep(2 * time.Second)
		_, err := m.workers.Heartbeat(m.ctx(), &pb.HeartbeatRequest{SessionId: s})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("heartbeat of an expired session: %v, want FailedPrecondition", err)
		}
		if got := m.get(ids[0]); got.GetState() != pb.Task_pending || got.GetWorkerDeaths() != 1 {
			t.Errorf("the started task is %v with %d deaths, want pending with 1", got.GetState(), got.GetWorkerDeaths())
		}
	})
}

// After a rollback to copied directories, a worker can list a lease whose token the cluster has since issued for another task.
func TestStartOfAForeignLeaseCountsForNoOtherTask(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s, ids := m.session("q"), m.enqueue(some(2, "q")...)
		foreign := &pb.HeldLease{TaskId: ids[1], Token: m.leaseNext(s).GetToken(), Started: true}
		m.must(m.workers.Heartbeat(m.ctx(), &pb.HeartbeatRequest{SessionId: s, Held: []*pb.HeldLease{foreign}}))
		time.Sleep(time.Minute)
		if got := m.get(ids[0]); got.GetState() != pb.Task_pending || got.GetWorkerDeaths() != 0 {
			t.Errorf("got a %v task with %d deaths, want a pending one with none", got.GetState(), got.GetWorkerDeaths())
		}
	})
}

func TestListWorkers(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		info := &pb.WorkerInfo{
			WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "a", Weight: 3}, {Queue: "b", Weight: 1}}, Kinds: []string{"k"}, Pool: "p",
			Labels: map[string]string{"zone": "x"},
		}
		req := &pb.OpenSessionRequest{Worker: info, RequestId: "open-1"}
		for range 2 {
			m.must(m.workers.OpenSession(m.ctx(), req))
		}
		out, err := m.workers.ListWorkers(m.ctx(), &pb.ListWorkersRequest{})
		if err != nil || len(out.GetWorkers()) != 1 {
			t.Fatalf("got %v, error %v", out, err)
		}
		w := out.GetWorkers()[0]
		if !proto.Equal(w.GetInfo(), info) || w.GetHeartbeatAt() == nil || w.GetOpenedAt() == nil {
			t.Errorf("got %v", w)
		}
	})
}

// Tasks are divided among the waiting workers, so that none stays idle while another gets most of them.
func TestWorkersShareTasks(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		var ends []*workerEnd
		for range 4 {
			w := m.work(hello("q"), 1000)
			// The welcome can precede the handling of the capacity, but the response to a later message cannot.
			w.send(&pb.WorkRequest{Beat: &pb.Beat{}})
			w.until(func() bool { return len(w.beats) > 0 })
			ends = append(ends, w)
		}
		m.enqueue(some(400, "q")...)
		for i, w := range ends {
			w.until(func() bool { return len(w.tasks) >= 50 })
			if n := len(w.tasks); n > 200 {
				t.Errorf("worker %d got %d of 400 tasks", i, n)
			}
		}
	})
}

// Tasks go only to workers that accept their kind, whether they are leased in the entry that enqueues them or later.
func TestTasksGoToWorkersOfTheirKind(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		h := hello("q")
		h.Worker.Kinds = []string{"b"}
		picky, any := m.work(h, 10), m.work(hello("q"), 10)
		for i := range 5 {
			m.enqueue(&pb.NewTask{Queue: "q", Kind: "a", Payload: fmt.Append(nil, i)})
		}
		any.until(func() bool { return len(any.tasks) == 5 })
		any.send(&pb.WorkRequest{Capacity: proto.Uint32(0)})
		m.until("no capacity is left", func() bool {
			out, err := m.tasks.ExplainTask(m.ctx(), &pb.ExplainTaskRequest{Id: m.enqueue(&pb.NewTask{Queue: "q", Kind: "a"})[0]})
			return err == nil && out.GetTask().GetState() == pb.Task_pending
		})
		m.enqueue(&pb.NewTask{Queue: "q", Kind: "b"})
		picky.until(func() bool { return len(picky.tasks) == 1 })
		if picky.tasks[0].GetKind() != "b" {
			t.Errorf("leased %v", picky.tasks[0])
		}
		if n := m.late(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}
