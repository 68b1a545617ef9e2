package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// operationCollector exports the number of unfinished bulk operations. Like queueCollector, it does
// so only on the leader.
type operationCollector struct {
	node  node.Inspector
	count *prometheus.Desc
}

// NewOperations returns the collector for bulk operations.
func NewOperations(n node.Inspector) prometheus.Collector {
	return &operationCollector{n, prometheus.NewDesc("rowlock_operations", "Unfinished bulk operations: `running`, `waiting_canary`. Leader only.", []string{"state"}, nil)}
}

func (c *operationCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.count }

func (c *operationCollector) Collect(ch chan<- prometheus.Metric) {
	if !c.node.Status().Serving {
		return
	}
	var unfinished []task.Operation
	c.node.Inspect(func(state task.View) { unfinished = state.UnfinishedOperations() })
	for _, st := range []task.OperationState{task.OperationRunning, task.OperationWaiting} {
		n := 0
		for i := range unfinished {
			if unfinished[i].State == st {
				n++
			}
		}
		ch <- prometheus.MustNewConstMetric(c.count, prometheus.GaugeValue, float64(n), st.String())
	}
}
