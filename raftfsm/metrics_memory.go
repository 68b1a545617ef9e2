package raftfsm

import (
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/task"
)

// memoryCollector exports how much of its memory budget the state uses, and for what.
type memoryCollector struct {
	guard                                    *memoryGuard
	backlog, budget, full, refusals, largest *prometheus.Desc
	cutTasks, lastCut                        *prometheus.Desc
}

func newMemoryCollector(g *memoryGuard) *memoryCollector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return &memoryCollector{
		guard: g,
		backlog: desc("rowlock_memory_backlog_bytes", "Estimated memory of the state: `tasks`, `unique_keys`, `groups` (live workflows and "+
			"batches), `schedules`, `queues`, `finished` (request IDs, producers, finished workflows and batches).", "part"),
		budget: desc("rowlock_memory_budget_bytes",
			"Backlog size at which new tasks are refused, derived from the lowest memory limit of any member; 0 is unlimited."),
		full:     desc("rowlock_memory_full", "1 while new tasks are refused for lack of memory. Aggregate with `max`."),
		refusals: desc("rowlock_memory_refusals_total", "Proposals refused with `no_memory`."),
		largest: desc("rowlock_memory_largest_queue_bytes",
			"Estimated memory of the live tasks of the queue that needs the most. The label is empty if there are no live tasks.", "queue"),
		cutTasks: desc("rowlock_memory_cut_errors_total",
			"Times that a task's errors were cut to save memory. The label is empty if none were. Aggregate with `max`.",
			"queue"),
		lastCut: desc("rowlock_memory_last_cut_timestamp_seconds",
			"When errors of the queue's tasks were last cut to save memory, or 0. Aggregate with `max`.", "queue"),
	}
}

func (c *memoryCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.backlog, c.budget, c.full, c.refusals, c.largest, c.cutTasks, c.lastCut} {
		ch <- d
	}
}

func (c *memoryCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}
	var f task.Footprint
	var queue string
	var queueBytes, full uint64
	var cuts map[string]task.ErrorCuts
	c.guard.replica.read(func(state task.View) {
		f = state.MemoryFootprint()
		queue, queueBytes = state.LargestQueue()
		cuts = maps.Collect(state.ErrorCuts())
	})
	if c.guard.refusal() != nil {
		full = 1
	}
	for i, size := range partSizes(f) {
		gauge(c.backlog, size, memoryParts[i])
	}
	gauge(c.budget, c.guard.cluster.Load().budget)
	gauge(c.full, full)
	gauge(c.largest, queueBytes, queue)
	ch <- prometheus.MustNewConstMetric(c.refusals, prometheus.CounterValue, float64(c.guard.refusals.Load()))
	if len(cuts) == 0 {
		cuts[""] = task.ErrorCuts{} // so that the metrics exist
	}
	for name, cut := range cuts {
		ch <- prometheus.MustNewConstMetric(c.cutTasks, prometheus.CounterValue, float64(cut.Tasks), name)
		gauge(c.lastCut, uint64(time.UnixMicro(cut.LastAt).Unix()), name)
	}
}
