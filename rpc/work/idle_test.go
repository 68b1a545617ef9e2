package work_test

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// idleWorkers starts workers of capacity 1, and returns a channel of the tasks that they get.
func idleWorkers(m *rpctest.Member, n int, kind func(i int) string) <-chan *pb.LeasedTask {
	leased := make(chan *pb.LeasedTask, 2*n)
	for i := range n {
		h := rpctest.Hello("q")
		h.Worker.Kinds = []string{kind(i)}
		w := m.Work(h, 1)
		w.Send(&pb.WorkRequest{Beat: &pb.Beat{}}) // its response follows the handling of the capacity
		w.Until(func() bool { return len(w.Beats) > 0 })
		go func() {
			for w.Next() == nil {
				for _, t := range w.Tasks {
					leased <- t
				}
				w.Tasks = nil
			}
		}()
	}
	return leased
}

func TestOneLeaseCommandPerTaskWithIdleWorkers(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		leased := idleWorkers(m, 200, func(i int) string { return []string{"common", "rare"}[min(i%50, 1)^1] })
		for _, c := range []struct{ common, rare int }{{1, 0}, {0, 1}, {1, 1}, {100, 1}} {
			var tasks []*pb.NewTask
			for i := range c.common + c.rare {
				tasks = append(tasks, &pb.NewTask{Queue: "q", Kind: "common", DelaySeconds: 0.01})
				if i >= c.common {
					tasks[i].Kind = "rare"
				}
			}
			before := m.Metric("rowlock_dispatch_leases_total")
			m.Enqueue(tasks...)
			for range tasks {
				select {
				case <-leased:
				case <-m.Ctx().Done():
					t.Fatalf("%+v: a task was not leased", c)
				}
			}
			m.Enqueue(&pb.NewTask{Queue: "other"}) // it follows all commands that were proposed so far
			if got := m.Metric("rowlock_dispatch_leases_total") - before; got > float64(len(tasks)) {
				t.Errorf("%+v: got %v lease commands, want at most %d", c, got, len(tasks))
			}
		}
	})
}

// Entries that wake nobody must not cost a later wake-up. The sweep would repair that after a
// second or more.
func TestFreedSlotAndLateWorkerGetTheirTasksAtOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQueue("q", &pb.QueueSettings{MaxRunning: 1})
		leased := idleWorkers(m, 100, func(int) string { return "common" })
		m.Enqueue(&pb.NewTask{Queue: "q", Kind: "stray"})
		for range 3 {
			m.Enqueue(&pb.NewTask{Queue: "q", Kind: "common"})
		}

		start := time.Now()
		for range 3 {
			select {
			case task := <-leased:
				m.CompleteWith(task, nil)
			case <-m.Ctx().Done():
				t.Fatal("a freed slot got no task")
			}
		}
		late := m.Work(rpctest.Hello("q"), 1)
		late.Until(func() bool { return len(late.Tasks) == 1 })
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("the tasks took %v of fake time to start", took)
		}
	})
}
