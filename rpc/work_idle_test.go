package rpc

import (
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// idleWorkers starts workers of capacity 1, and returns a channel of the tasks that they get.
func (m *member) idleWorkers(n int, kind func(i int) string) <-chan *pb.LeasedTask {
	leased := make(chan *pb.LeasedTask, 2*n)
	for i := range n {
		h := hello("q")
		h.Worker.Kinds = []string{kind(i)}
		w := m.work(h, 1)
		w.send(&pb.WorkRequest{Beat: &pb.Beat{}}) // its response follows the handling of the capacity
		w.until(func() bool { return len(w.beats) > 0 })
		go func() {
			for w.next() == nil {
				for _, t := range w.tasks {
					leased <- t
				}
				w.tasks = nil
			}
		}()
	}
	return leased
}

func TestOneLeaseCommandPerTaskWithIdleWorkers(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		leased := m.idleWorkers(200, func(i int) string { return []string{"common", "rare"}[min(i%50, 1)^1] })
		for _, c := range []struct{ common, rare int }{{1, 0}, {0, 1}, {1, 1}, {100, 1}} {
			var tasks []*pb.NewTask
			for i := range c.common + c.rare {
				tasks = append(tasks, &pb.NewTask{Queue: "q", Kind: "common", DelaySeconds: 0.01})
				if i >= c.common {
					tasks[i].Kind = "rare"
				}
			}
			before := m.metric("rowlock_dispatch_leases_total")
			m.enqueue(tasks...)
			for range tasks {
				select {
				case <-leased:
				case <-m.ctx().Done():
					t.Fatalf("%+v: a task was not leased", c)
				}
			}
			m.enqueue(&pb.NewTask{Queue: "other"}) // it follows all commands that were proposed so far
			if got := m.metric("rowlock_dispatch_leases_total") - before; got > float64(len(tasks)) {
				t.Errorf("%+v: got %v lease commands, want at most %d", c, got, len(tasks))
			}
		}
	})
}
