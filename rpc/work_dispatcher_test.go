package rpc

import (
	"fmt"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A worker that stops reading is granted no more tasks until it reads again.
func TestSlowWorker(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		const tasks = 160
		for range tasks / 8 {
			var batch []*pb.NewTask
			for range 8 {
				batch = append(batch, &pb.NewTask{Queue: "q", Payload: make([]byte, 240<<10)})
			}
			m.enqueue(batch...)
		}
		w := m.work(hello("q"), 4000)
		m.until("the outbox is full", func() bool {
			return m.server.workers.Stats().Full == 1
		})
		if n := m.metric("rowlock_leases"); n >= tasks {
			t.Errorf("a worker that reads nothing holds %v leases", n)
		}
		w.until(func() bool { return len(w.tasks) == tasks })
		if n := m.late(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}

// A member that loses leadership ends its streams and waiting requests. It accepts new ones when it leads again.
func TestLosingLeadershipEndsStreams(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		w := m.work(hello("q"), 5)
		s := m.session("q")
		waiting := make(chan error)
		go func() {
			_, err := m.workers.Lease(m.ctx(), &pb.LeaseRequest{SessionId: s, WaitSeconds: 30})
			waiting <- err
		}()
		requesters := func() int {
			return m.server.workers.Stats().Takers
		}
		m.until("both wait", func() bool { return requesters() == 2 })
		m.server.workers.Dispatcher().Leadership(false)
		if s := w.end(); s.Code() != codes.Unavailable || fault.Reason(s) != "not_leader" {
			t.Errorf("the stream ended with %v", s)
		}
		if err := <-waiting; status.Code(err) != codes.Unavailable {
			t.Errorf("the waiting call ended with %v, want Unavailable", err)
		}
		if _, err := m.workers.Lease(m.ctx(), &pb.LeaseRequest{SessionId: s}); status.Code(err) != codes.Unavailable {
			t.Errorf("a call of a member that doesn't lead: %v, want Unavailable", err)
		}
		m.server.workers.Dispatcher().Leadership(true)
		h := hello("q")
		h.SessionId = w.welcome.GetSessionId()
		again := m.work(h, 5)
		m.enqueue(some(1, "q")...)
		again.until(func() bool { return len(again.tasks) == 1 })
	})
}

// With concurrent producers and workers, every task is leased once and no wake-up is lost.
func TestConcurrentTrafficLeasesEachTaskOnce(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		const producers, workers, each = 8, 6, 300
		var group sync.WaitGroup
		for p := range producers {
			group.Go(func() {
				for i := range each {
					req := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: fmt.Sprint("q", i%3), Kind: fmt.Sprint("k", p%2)}}}
					if out, err := m.tasks.Enqueue(m.ctx(), req); err != nil || out.GetResults()[0].GetError() != nil {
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
			h := hello("q0", "q1", "q2")
			if i%3 == 0 {
				h = hello(fmt.Sprint("q", i%2))
				h.Worker.Kinds = []string{"k0"}
			}
			w := m.work(h, uint32(1+i*5))
			group.Go(func() {
				go func() {
					<-all
					w.cancel()
				}()
				for w.next() == nil {
					var outcomes []*pb.Outcome
					mu.Lock()
					for _, l := range w.tasks {
						seen[l.GetId()]++
						outcomes = append(outcomes, completed(l, ""))
					}
					if len(seen) == producers*each && len(w.tasks) > 0 {
						end()
					}
					mu.Unlock()
					w.tasks = nil
					if len(outcomes) > 0 && w.stream.Send(&pb.WorkRequest{Outcomes: outcomes, Capacity: proto.Uint32(uint32(1 + i*5))}) != nil {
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
		if n := m.late(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}

// A worker that serves a pattern gets tasks from queues that are created later, misses no wake-up, and stays within its limit per queue.
func TestWorkerServesQueuePatterns(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		h := hello("tenant-*")
		h.Worker.Queues[0].MaxRunning = 1
		w := m.work(h, 100)
		call := m.session("*-9") // uses unary requests
		for _, queue := range []string{"tenant-1", "tenant-1", "other", "tenant-2"} {
			m.enqueue(some(1, queue)...)
		}
		w.until(func() bool { return len(w.tasks) == 2 })
		for _, l := range w.tasks {
			if l.GetQueue() == "tenant-1" {
				w.send(&pb.WorkRequest{Outcomes: []*pb.Outcome{completed(l, "")}})
			}
		}
		w.until(func() bool { return len(w.tasks) == 3 })
		if n := m.late(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
		waiting := make(chan *pb.LeaseResponse)
		go func() {
			out, err := m.workers.Lease(m.ctx(), &pb.LeaseRequest{SessionId: call, WaitSeconds: 30})
			if err != nil {
				t.Error(err)
			}
			waiting <- out
		}()
		m.until("both wait", func() bool { return m.server.workers.Stats().Takers == 2 })
		m.enqueue(some(1, "other-9")...)
		if got := (<-waiting).GetTasks(); len(got) != 1 || got[0].GetQueue() != "other-9" {
			t.Errorf("a call for all queues that end in -9 got %v", got)
		}
		q, err := m.queues.GetQueue(m.ctx(), &pb.GetQueueRequest{Name: "tenant-1"})
		if err != nil || q.GetQueue().GetWorkers() != 1 {
			t.Errorf("a queue that a pattern stands for has %d workers (%v)", q.GetQueue().GetWorkers(), err)
		}
		for _, wrong := range []string{"", "tenant *", "-*", "a?*", "[a]*"} {
			if _, err := m.workers.OpenSession(m.ctx(), &pb.OpenSessionRequest{Worker: hello(wrong).GetWorker()}); status.Code(err) != codes.InvalidArgument {
				t.Errorf("a worker of %q: %v, want InvalidArgument", wrong, err)
			}
		}
	})
}
