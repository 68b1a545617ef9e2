package rpc

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/raftfsm"
)

// series returns the values of a member's metrics, by name and labels. For a histogram, the value is its count.
func series(t testing.TB, from prometheus.Gatherer) map[string]float64 {
	t.Helper()
	families, err := from.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			switch f.GetType() {
			case dto.MetricType_GAUGE:
				out[name] = m.GetGauge().GetValue()
			case dto.MetricType_COUNTER:
				out[name] = m.GetCounter().GetValue()
			case dto.MetricType_HISTOGRAM:
				out[name] = float64(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return out
}

// TestBusiestQueuesGetMetricLabels checks that beyond the limit only the busiest queues have their own labels, that the rest are summed,
// and that counters never decrease when labels move.
func TestBusiestQueuesGetMetricLabels(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(_ *raftfsm.Config, c *Config) { c.MetricQueues = 2 })
		enqueue := func(queue string, n int) {
			t.Helper()
			m.enqueue(some(n, queue)...)
		}
		check := func(step string, want map[string]float64) {
			t.Helper()
			have := series(t, m.registry)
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
		for name, value := range series(t, m.registry) {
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
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(some(1, "mail")...)
		m.enqueue(some(1, "tenant-1")...)
		m.enqueue(some(1, "lonely")...)
		m.session("mail")
		m.session("tenant-*")
		m.session("tenant-*")
		m.session("tenant-*", "mail")
		have := series(t, m.registry)
		for queue, want := range map[string]float64{"mail": 2, "tenant-1": 3, "lonely": 0} {
			if got := have["rowlock_queue_workers "+queue]; got != want {
				t.Errorf("%v workers serve %s, want %v", got, queue, want)
			}
		}
		if age := have["rowlock_queue_oldest_pending_seconds lonely"]; age <= 0 || age > testTimeout.Seconds() {
			t.Errorf("the oldest task has waited for %v s", age)
		}
	})
}
