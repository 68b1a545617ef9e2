package doctor

import (
	"fmt"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/raftfsm"
)

// memoryWarning is the fraction of the memory budget above which the backlog is reported.
const memoryWarning = 0.8

// memoryFull reports whether the member refuses new tasks for lack of memory.
func (m *member) memoryFull() bool {
	s := m.status.GetCondition().GetMemory()
	return s.GetHeapFull() || (s.GetClusterBudgetBytes() > 0 && s.GetUsedBytes() >= s.GetClusterBudgetBytes())
}

// reportsMemory reports whether the memory check already covers a member's reason for being degraded.
func (d *Doctor) reportsMemory(problems raftfsm.Problems) bool {
	return !d.ClientOnly && len(problems) == 1 && problems[0].Code == raftfsm.ProblemNoMemory
}

// memory compares the backlog with the member's budget. The largest queue comes from the metrics,
// if the caller may read them.
func (d *Doctor) memory(m *member) {
	id := m.status.GetNodeId()
	s := m.status.GetCondition().GetMemory()
	used := s.GetUsedBytes()
	budget := s.GetClusterBudgetBytes()
	if s != nil && s.GetBudgetBytes() == 0 {
		d.add(Warning, "memory", id, "restart the member with --memory-limit",
			"its memory limit is unknown, so new tasks will not be refused before its memory runs out")
		if !m.memoryFull() {
			return
		}
	}
	if budget == 0 {
		return
	}
	found := fmt.Sprintf("the backlog needs %s of %s", mebibytes(used), mebibytes(budget))
	if budget != s.GetBudgetBytes() {
		found += ", limited by " + s.GetLimitedBy()
	}
	if !m.memoryFull() && float64(used) <= memoryWarning*float64(budget) {
		d.good("memory", id, "%s", found)
		return
	}
	queue, bytes := m.metrics.largest("rowlock_memory_largest_queue_bytes")
	if queue != "" {
		found += fmt.Sprintf("; the largest queue is %s (%s)", queue, mebibytes(bytes))
	}
	if bytes < used/10 {
		queue = "" // purging it would lose its tasks and free little
	}
	part, _ := m.metrics.largest("rowlock_memory_backlog_bytes")
	const addMemory = "; or restart the members with more memory (--memory-limit)"
	fix := nodeerror.MemoryRemedy(part, queue) + addMemory
	switch status := (raftfsm.MemoryStatus{Used: used, ClusterBudget: budget}); {
	case status.MarginFull():
		d.add(Bad, "memory", id, nodeerror.MarginRemedy(part)+addMemory+"; see "+manual.FullMargin,
			"new tasks are refused, even follow-ups and children, and tasks take turns to run steps: %s", found)
	case status.StepsTakeTurns():
		d.add(Bad, "memory", id, fix, "new tasks are refused, and tasks take turns to run steps: %s", found)
	case used >= budget:
		d.add(Bad, "memory", id, fix, "new tasks are refused: %s", found)
	case s.GetHeapFull():
		d.add(Bad, "memory", id, nodeerror.HeapRemedy, "new tasks are refused: the heap is close to the memory limit; %s", found)
	default:
		d.add(Warning, "memory", id, fix, "%s", found)
	}
}

// recentCut is for how long a queue is reported after errors of its tasks were cut.
const recentCut = 24 * time.Hour

// cutErrors names the queues in which errors were recently cut. All members export the same cuts.
func (d *Doctor) cutErrors() {
	const metric = "rowlock_memory_last_cut_timestamp_seconds"
	i := slices.IndexFunc(d.members, func(m *member) bool { return m.metrics[metric] != nil })
	if i < 0 {
		return
	}

	named := 0
	for _, series := range d.members[i].metrics[metric].GetMetric() {
		age := max(d.Now().Sub(time.Unix(int64(series.GetGauge().GetValue()), 0)), 0)
		if len(series.GetLabel()) != 1 || age >= recentCut {
			continue
		}
		named++
		if named <= maxNamed {
			queue := series.GetLabel()[0].GetValue()
			fix := "if its tasks still fail, find the cause, and then retry or delete them " +
				"('rowlock dlq groups --queue " + advice.ShellWord(queue) + "'); this warning ends a day after the last cut"
			d.add(Warning, "memory", queue, fix,
				"memory was short, so the oldest errors in queue %s were cut, most recently %s ago",
				queue, formatSpan(age.Round(time.Second)))
		}
	}
	if more := named - maxNamed; more > 0 {
		d.add(Warning, "memory", "all", "see the metric "+metric, "errors were cut in %d more queues", more)
	}
}

// largest returns the label and value of the largest series of a gauge that has one label.
func (m metrics) largest(name string) (label string, value uint64) {
	var best *dto.Metric
	for _, x := range m[name].GetMetric() {
		if len(x.GetLabel()) == 1 && x.GetGauge().GetValue() > best.GetGauge().GetValue() {
			best = x
			label = x.GetLabel()[0].GetValue()
		}
	}
	return label, uint64(best.GetGauge().GetValue())
}
