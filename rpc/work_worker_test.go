package rpc

import (
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func (m *member) drainWorker(worker string) *pb.Worker {
	m.t.Helper()
	out, err := m.workers.DrainWorker(m.ctx(), &pb.DrainWorkerRequest{Worker: worker})
	m.check(err)
	return out.GetWorker()
}

// A drained worker is notified on its stream, gets no more tasks and finishes its current ones. The mark also applies to its next stream.
func TestDrainWorker(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(some(4, "q")...)
		w := m.work(hello("q"), 2)
		w.until(func() bool { return len(w.tasks) == 2 })
		if got := m.drainWorker("w1"); !got.GetDraining() || got.GetSessionId() != w.welcome.GetSessionId() || got.GetRunning() != 2 {
			t.Fatalf("drained %v", got)
		}
		w.until(func() bool { return w.drained })
		w.send(&pb.WorkRequest{Outcomes: []*pb.Outcome{completed(w.tasks[0], "r")}})
		w.until(func() bool { return len(w.acked) == 1 })

		again := m.work(&pb.Hello{
			Worker: hello("q").GetWorker(), SessionId: w.welcome.GetSessionId(),
			Held: held(w.tasks[1]),
		}, 9)
		again.until(func() bool { return again.drained })
		again.send(&pb.WorkRequest{Outcomes: []*pb.Outcome{completed(w.tasks[1], "r")}, Goodbye: true})
		if end := again.end(); end != nil || len(again.acked) != 1 || len(again.tasks) != 0 {
			t.Errorf("the stream ended with %v, %d acked and %d new tasks", end, len(again.acked), len(again.tasks))
		}
		_, err := m.workers.GetWorker(m.ctx(), &pb.GetWorkerRequest{Worker: "w1"})
		if status.Code(err) != codes.NotFound {
			t.Errorf("a worker that has left: %v, want NotFound", err)
		}
	})
}

// Unary requests of a drained session report the drain, and a waiting request returns immediately.
func TestDrainUnary(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s := m.session("q")
		response := make(chan error, 1)
		go func() {
			_, err := m.workers.Lease(m.ctx(), &pb.LeaseRequest{SessionId: s, WaitSeconds: 30})
			response <- err
		}()
		m.until("the call waits", func() bool {
			return m.server.workers.Stats().Takers == 1
		})
		m.drainWorker(strconv.FormatUint(s, 10))
		m.enqueue(some(1, "q")...)
		_, next := m.workers.Lease(m.ctx(), &pb.LeaseRequest{SessionId: s})
		for _, err := range []error{<-response, next} {
			if st := status.Convert(err); st.Code() != codes.FailedPrecondition || fault.Reason(st) != "session_draining" {
				t.Errorf("a lease of a drained session: %v", err)
			}
		}
		beat, err := m.workers.Heartbeat(m.ctx(), &pb.HeartbeatRequest{SessionId: s})
		if err != nil || !beat.GetDraining() {
			t.Errorf("a heartbeat of a drained session: %v, %v", beat, err)
		}
	})
}

// An evicted worker's tasks become pending immediately without counting an attempt, and its late outcomes are refused.
func TestEvictWorker(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		ids := m.enqueue(some(1, "q")...)
		s := m.session("q")
		old := m.lease(&pb.LeaseRequest{SessionId: s})
		shown, err := m.workers.GetWorker(m.ctx(), &pb.GetWorkerRequest{Worker: "w1"})
		if err != nil || len(shown.GetTasks()) != 1 || shown.GetTasks()[0].GetId() != ids[0] || shown.GetWorker().GetRunning() != 1 {
			t.Fatalf("got %v, error %v", shown, err)
		}
		out, err := m.workers.EvictWorker(m.ctx(), &pb.EvictWorkerRequest{Worker: strconv.FormatUint(s, 10)})
		if err != nil || out.GetWorker().GetRunning() != 1 {
			t.Fatalf("got %v, error %v", out, err)
		}
		if got := m.get(ids[0]); got.GetState() != pb.Task_pending || got.GetAttempt() != 0 || got.GetWorkerDeaths() != 0 {
			t.Errorf("the task of an evicted worker: %v", got)
		}
		moved := m.lease(&pb.LeaseRequest{SessionId: m.session("q")})
		_, err = m.workers.Complete(m.ctx(), &pb.CompleteRequest{TaskId: ids[0], Token: old[0].GetToken()})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a late outcome: %v, want FailedPrecondition", err)
		}
		if _, err = m.workers.Complete(m.ctx(), &pb.CompleteRequest{TaskId: ids[0], Token: moved[0].GetToken()}); err != nil {
			t.Errorf("the outcome of the next worker: %v", err)
		}
		_, err = m.workers.EvictWorker(m.ctx(), &pb.EvictWorkerRequest{Worker: strconv.FormatUint(s, 10)})
		if status.Code(err) != codes.NotFound {
			t.Errorf("a second eviction: %v, want NotFound", err)
		}
	})
}

// A worker_id that several sessions share is rejected with their IDs. A session ID takes precedence over a worker_id.
func TestWorkerNames(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		one, two := m.session("q"), m.session("q")
		_, err := m.workers.EvictWorker(m.ctx(), &pb.EvictWorkerRequest{Worker: "w1"})
		if st := status.Convert(err); fault.Reason(st) != "ambiguous" || !strings.Contains(st.Message(), strconv.FormatUint(two, 10)) {
			t.Errorf("a name that two have: %v", err)
		}
		for name, want := range map[string]codes.Code{"": codes.InvalidArgument, "none": codes.NotFound, "99": codes.NotFound} {
			if _, err := m.workers.DrainWorker(m.ctx(), &pb.DrainWorkerRequest{Worker: name}); status.Code(err) != want {
				t.Errorf("worker %q: %v", name, err)
			}
		}
		info := hello("q").GetWorker()
		info.WorkerId = strconv.FormatUint(one, 10)
		m.must(m.workers.OpenSession(m.ctx(), &pb.OpenSessionRequest{Worker: info}))
		if got := m.drainWorker(info.GetWorkerId()); got.GetSessionId() != one {
			t.Errorf("drained session %d, want %d", got.GetSessionId(), one)
		}
	})
}

// A worker has a backlog while a task that it could run is about to be unblocked by a completed parent.
func TestBacklogIncludesUnblockedTasks(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		s := m.session("q")
		last := m.enqueue(&pb.NewTask{Queue: "q"})[0]
		for range 30 {
			next := m.enqueue(&pb.NewTask{Queue: "q", DependsOn: []string{last}})[0]
			l := m.lease(&pb.LeaseRequest{SessionId: s, WaitSeconds: 30})[0]
			m.must(m.workers.Complete(m.ctx(), &pb.CompleteRequest{TaskId: last, Token: l.GetToken()}))
			got, err := m.workers.GetWorker(m.ctx(), &pb.GetWorkerRequest{Worker: strconv.FormatUint(s, 10)})
			if err != nil || !got.GetHasBacklog() {
				t.Fatalf("after task %s: %v, %v", last, got, err)
			}
			last = next
		}
	})
}
