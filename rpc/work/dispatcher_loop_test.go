package work_test

import (
	"fmt"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A worker that stops reading is granted no more tasks until it reads again.
func TestSlowWorker(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		const tasks = 160
		for range tasks / 8 {
			var batch []*pb.NewTask
			for range 8 {
				batch = append(batch, &pb.NewTask{Queue: "q", Payload: make([]byte, 240<<10)})
			}
			m.Enqueue(batch...)
		}
		w := m.Work(rpctest.Hello("q"), 4000)
		m.Until("the outbox is full", func() bool {
			return m.WorkService.Stats().Full == 1
		})
		if n := m.Metric("rowlock_leases"); n >= tasks {
			t.Errorf("a worker that reads nothing holds %v leases", n)
		}
		w.Until(func() bool { return len(w.Tasks) == tasks })
		if n := m.LateWakeups(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}

// A member that loses leadership ends its streams and waiting requests. It accepts new ones when it leads again.
func TestLosingLeadershipEndsStreams(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 5)
		s := m.Session("q")
		waiting := make(chan error)
		go func() {
			_, err := m.Workers.Lease(m.Ctx(), &pb.LeaseRequest{SessionId: s, WaitSeconds: 30})
			waiting <- err
		}()
		requesters := func() int {
			return m.WorkService.Stats().Takers
		}
		m.Until("both wait", func() bool { return requesters() == 2 })
		m.WorkService.Dispatcher().Leadership(false)
		if s := w.End(); s.Code() != codes.Unavailable || fault.Reason(s) != "not_leader" {
			t.Errorf("the stream ended with %v", s)
		}
		if err := <-waiting; status.Code(err) != codes.Unavailable {
			t.Errorf("the waiting call ended with %v, want Unavailable", err)
		}
		if _, err := m.Workers.Lease(m.Ctx(), &pb.LeaseRequest{SessionId: s}); status.Code(err) != codes.Unavailable {
			t.Errorf("a call of a member that doesn't lead: %v, want Unavailable", err)
		}
		m.WorkService.Dispatcher().Leadership(true)
		h := rpctest.Hello("q")
		h.SessionId = w.Welcome.GetSessionId()
		again := m.Work(h, 5)
		m.Enqueue(rpctest.Some(1, "q")...)
		again.Until(func() bool { return len(again.Tasks) == 1 })
	})
}

// With concurrent producers and workers, every task is leased once and no wake-up is lost.
func TestConcurrentTrafficLeasesEachTaskOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		const producers, workers, each = 8, 6, 300
		var group sync.WaitGroup
		for p := range producers {
			group.Go(func() {
				for i := range each {
					req := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: fmt.Sprint("q", i%3), Kind: fmt.Sprint("k", p%2)}}}
					if out, err := m.Tasks.Enqueue(m.Ctx(), req); err != nil || out.GetResults()[0].GetError() != nil {
						t.Errorf("enqueue: %v, %v", out, err)
						return
					}
				}
			})
		}
		var mu sync.Mutex
		seen := map[string]int{}
		all := make(chan struct{})
		end := sync.OnceFunc(func() { close(all) })
		for i := range workers {
			h := rpctest.Hello("q0", "q1", "q2")
			if i%3 == 0 {
				h = rpctest.Hello(fmt.Sprint("q", i%2))
				h.Worker.Kinds = []string{"k0"}
			}
			w := m.Work(h, uint32(1+i*5))
			group.Go(func() {
				go func() {
					<-all
					w.Cancel()
				}()
				for w.Next() == nil {
					var outcomes []*pb.Outcome
					mu.Lock()
					for _, l := range w.Tasks {
						seen[l.GetId()]++
						outcomes = append(outcomes, rpctest.Completed(l, ""))
					}
					if len(seen) == producers*each && len(w.Tasks) > 0 {
						end()
					}
					mu.Unlock()
					w.Tasks = nil
					if len(outcomes) > 0 && w.Stream.Send(&pb.WorkRequest{Outcomes: outcomes, Capacity: proto.Uint32(uint32(1 + i*5))}) != nil {
						return
					}
				}
			})
		}
		group.Wait()
		if len(seen) != producers*each {
			t.Errorf("%d tasks were leased, want %d", len(seen), producers*each)
		}
		for id, n := range seen {
			if n != 1 {
				t.Errorf("task %s was leased %d times", id, n)
			}
		}
		if n := m.LateWakeups(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}

// A worker that serves a pattern gets tasks from queues that are created later, misses no wake-up, and stays within its limit per queue.
func TestWorkerServesQueuePatterns(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := rpctest.Hello("tenant-*")
		h.Worker.Queues[0].MaxRunning = 1
		w := m.Work(h, 100)
		call := m.Session("*-9") // uses unary requests
		for _, queue := range []string{"tenant-1", "tenant-1", "other", "tenant-2"} {
			m.Enqueue(rpctest.Some(1, queue)...)
		}
		w.Until(func() bool { return len(w.Tasks) == 2 })
		for _, l := range w.Tasks {
			if l.GetQueue() == "tenant-1" {
				w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(l, "")}})
			}
		}
		w.Until(func() bool { return len(w.Tasks) == 3 })
		if n := m.LateWakeups(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
		waiting := make(chan *pb.LeaseResponse)
		go func() {
			out, err := m.Workers.Lease(m.Ctx(), &pb.LeaseRequest{SessionId: call, WaitSeconds: 30})
			if err != nil {
				t.Error(err)
			}
			waiting <- out
		}()
		m.Until("both wait", func() bool { return m.WorkService.Stats().Takers == 2 })
		m.Enqueue(rpctest.Some(1, "other-9")...)
		if got := (<-waiting).GetTasks(); len(got) != 1 || got[0].GetQueue() != "other-9" {
			t.Errorf("a call for all queues that end in -9 got %v", got)
		}
		q, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "tenant-1"})
		if err != nil || q.GetQueue().GetWorkers() != 1 {
			t.Errorf("a queue that a pattern stands for has %d workers (%v)", q.GetQueue().GetWorkers(), err)
		}
		for _, wrong := range []string{"", "tenant *", "-*", "a?*", "[a]*"} {
			if _, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: rpctest.Hello(wrong).GetWorker()}); status.Code(err) != codes.InvalidArgument {
				t.Errorf("a worker of %q: %v, want InvalidArgument", wrong, err)
			}
		}
	})
}
