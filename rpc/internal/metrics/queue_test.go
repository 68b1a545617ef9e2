package metrics_test

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
)

// TestBusiestQueuesGetMetricLabels checks that beyond the limit only the busiest queues have their own labels, that the rest are summed,
// and that counters never decrease when labels move.
func TestBusiestQueuesGetMetricLabels(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithAPI(func(c *rpc.Config) { c.MetricQueues = 2 }))
		enqueue := func(queue string, n int) {
			t.Helper()
			m.Enqueue(rpctest.Some(n, queue)...)
		}
		check := func(step string, want map[string]float64) {
			t.Helper()
			have := rpctest.Series(t, m.Registry)
			for name, value := range want {
				if got, ok := have[name]; !ok && value >= 0 || ok && got != value {
					t.Errorf("%s: %s is %v (there: %t), want %v", step, name, got, ok, value)
				}
			}
		}
		const none = -1
		enqueue("a", 9)
		enqueue("b", 6)
		check("two queues", map[string]float64{"task_queue_size a": 9, "task_queue_size b": 6, "task_queue_size _other": none})
		enqueue("c", 4)
		enqueue("d", 1)
		check("four", map[string]float64{
			"task_queue_size a": 9, "task_queue_size b": 6, "task_queue_size c": none, "task_queue_size _other": 5, "rowlock_queue_enqueued_total _other": 5,
			"rowlock_queue_workers _other": 0,
		})
		enqueue("c", 4) // busier than b, but less than twice as busy
		check("c grows", map[string]float64{"task_queue_size b": 6, "task_queue_size c": none, "rowlock_queue_enqueued_total _other": 9})
		enqueue("c", 12)
		check("c is busier", map[string]float64{
			"task_queue_size b": none, "task_queue_size c": 20, "task_queue_size _other": 7, "rowlock_queue_enqueued_total _other": 9,
		})
		enqueue("b", 1)
		check("b goes on", map[string]float64{"task_queue_size _other": 8, "rowlock_queue_enqueued_total _other": 10})
		total := 0.0
		for name, value := range rpctest.Series(t, m.Registry) {
			if strings.HasPrefix(name, "task_queue_size ") {
				total += value
			}
		}
		if total != 37 {
			t.Errorf("all queues together have %v tasks, want 37", total)
		}
	})
}

// TestQueueWorkers checks that a worker counts for the queues that it names and those that its patterns match.
func TestQueueWorkers(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(1, "mail")...)
		m.Enqueue(rpctest.Some(1, "tenant-1")...)
		m.Enqueue(rpctest.Some(1, "lonely")...)
		m.Session("mail")
		m.Session("tenant-*")
		m.Session("tenant-*")
		m.Session("tenant-*", "mail")
		have := rpctest.Series(t, m.Registry)
		for queue, want := range map[string]float64{"mail": 2, "tenant-1": 3, "lonely": 0} {
			if got := have["rowlock_queue_workers "+queue]; got != want {
				t.Errorf("%v workers serve %s, want %v", got, queue, want)
			}
		}
		if age := have["rowlock_queue_oldest_pending_seconds lonely"]; age <= 0 || age > rpctest.Timeout.Seconds() {
			t.Errorf("the oldest task has waited for %v s", age)
		}
	})
}
