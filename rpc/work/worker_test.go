package work_test

import (
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func drainWorker(m *rpctest.Member, worker string) *pb.Worker {
	m.T.Helper()
	out, err := m.Workers.DrainWorker(m.Ctx(), &pb.DrainWorkerRequest{Worker: worker})
	m.Check(err)
	return out.GetWorker()
}

// A drained worker is notified on its stream, gets no more tasks and finishes its current ones. The mark also applies to its next stream.
func TestDrainWorker(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(4, "q")...)
		w := m.Work(rpctest.Hello("q"), 2)
		w.Until(func() bool { return len(w.Tasks) == 2 })
		if got := drainWorker(m, "w1"); !got.GetDraining() || got.GetSessionId() != w.Welcome.GetSessionId() || got.GetRunning() != 2 {
			t.Fatalf("drained %v", got)
		}
		w.Until(func() bool { return w.Drained })
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[0], "r")}})
		w.Until(func() bool { return len(w.Acked) == 1 })

		again := m.Work(&pb.Hello{
			Worker: rpctest.Hello("q").GetWorker(), SessionId: w.Welcome.GetSessionId(),
			Held: held(w.Tasks[1]),
		}, 9)
		again.Until(func() bool { return again.Drained })
		again.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[1], "r")}, Goodbye: true})
		if end := again.End(); end != nil || len(again.Acked) != 1 || len(again.Tasks) != 0 {
			t.Errorf("the stream ended with %v, %d acked and %d new tasks", end, len(again.Acked), len(again.Tasks))
		}
		_, err := m.Workers.GetWorker(m.Ctx(), &pb.GetWorkerRequest{Worker: "w1"})
		if status.Code(err) != codes.NotFound {
			t.Errorf("a worker that has left: %v, want NotFound", err)
		}
	})
}

// Unary requests of a drained session report the drain, and a waiting request returns immediately.
func TestDrainUnary(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		response := make(chan error, 1)
		go func() {
			_, err := m.Workers.Lease(m.Ctx(), &pb.LeaseRequest{SessionId: s, WaitSeconds: 30})
			response <- err
		}()
		m.Until("the call waits", func() bool {
			return m.WorkService.Stats().Takers == 1
		})
		drainWorker(m, strconv.FormatUint(s, 10))
		m.Enqueue(rpctest.Some(1, "q")...)
		_, next := m.Workers.Lease(m.Ctx(), &pb.LeaseRequest{SessionId: s})
		for _, err := range []error{<-response, next} {
			if st := status.Convert(err); st.Code() != codes.FailedPrecondition || fault.Reason(st) != "session_draining" {
				t.Errorf("a lease of a drained session: %v", err)
			}
		}
		beat, err := m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{SessionId: s})
		if err != nil || !beat.GetDraining() {
			t.Errorf("a heartbeat of a drained session: %v, %v", beat, err)
		}
	})
}

// An evicted worker's tasks become pending immediately without counting an attempt, and its late outcomes are refused.
func TestEvictWorker(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.Enqueue(rpctest.Some(1, "q")...)
		s := m.Session("q")
		old := m.Lease(&pb.LeaseRequest{SessionId: s})
		shown, err := m.Workers.GetWorker(m.Ctx(), &pb.GetWorkerRequest{Worker: "w1"})
		if err != nil || len(shown.GetTasks()) != 1 || shown.GetTasks()[0].GetId() != ids[0] || shown.GetWorker().GetRunning() != 1 {
			t.Fatalf("got %v, error %v", shown, err)
		}
		out, err := m.Workers.EvictWorker(m.Ctx(), &pb.EvictWorkerRequest{Worker: strconv.FormatUint(s, 10)})
		if err != nil || out.GetWorker().GetRunning() != 1 {
			t.Fatalf("got %v, error %v", out, err)
		}
		if got := m.Get(ids[0]); got.GetState() != pb.Task_pending || got.GetAttempt() != 0 || got.GetWorkerDeaths() != 0 {
			t.Errorf("the task of an evicted worker: %v", got)
		}
		moved := m.Lease(&pb.LeaseRequest{SessionId: m.Session("q")})
		_, err = m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: ids[0], Token: old[0].GetToken()})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a late outcome: %v, want FailedPrecondition", err)
		}
		if _, err = m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: ids[0], Token: moved[0].GetToken()}); err != nil {
			t.Errorf("the outcome of the next worker: %v", err)
		}
		_, err = m.Workers.EvictWorker(m.Ctx(), &pb.EvictWorkerRequest{Worker: strconv.FormatUint(s, 10)})
		if status.Code(err) != codes.NotFound {
			t.Errorf("a second eviction: %v, want NotFound", err)
		}
	})
}

// A worker_id that several sessions share is rejected with their IDs. A session ID takes precedence over a worker_id.
func TestWorkerNames(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		one, two := m.Session("q"), m.Session("q")
		_, err := m.Workers.EvictWorker(m.Ctx(), &pb.EvictWorkerRequest{Worker: "w1"})
		if st := status.Convert(err); fault.Reason(st) != "ambiguous" || !strings.Contains(st.Message(), strconv.FormatUint(two, 10)) {
			t.Errorf("a name that two have: %v", err)
		}
		for name, want := range map[string]codes.Code{"": codes.InvalidArgument, "none": codes.NotFound, "99": codes.NotFound} {
			if _, err := m.Workers.DrainWorker(m.Ctx(), &pb.DrainWorkerRequest{Worker: name}); status.Code(err) != want {
				t.Errorf("worker %q: %v", name, err)
			}
		}
		info := rpctest.Hello("q").GetWorker()
		info.WorkerId = strconv.FormatUint(one, 10)
		m.Must(m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: info}))
		if got := drainWorker(m, info.GetWorkerId()); got.GetSessionId() != one {
			t.Errorf("drained session %d, want %d", got.GetSessionId(), one)
		}
	})
}

// A worker has a backlog while a task that it could run is about to be unblocked by a completed parent.
func TestBacklogIncludesUnblockedTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		last := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		for range 30 {
			next := m.Enqueue(&pb.NewTask{Queue: "q", DependsOn: []string{last}})[0]
			l := m.Lease(&pb.LeaseRequest{SessionId: s, WaitSeconds: 30})[0]
			m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: last, Token: l.GetToken()}))
			got, err := m.Workers.GetWorker(m.Ctx(), &pb.GetWorkerRequest{Worker: strconv.FormatUint(s, 10)})
			if err != nil || !got.GetHasBacklog() {
				t.Fatalf("after task %s: %v, %v", last, got, err)
			}
			last = next
		}
	})
}
