package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// limitCollector exports the usage of the cluster-wide limits from the leader.
type limitCollector struct {
	node              node.Inspector
	used, max, oldest *prometheus.Desc
}

// NewLimits returns the collector for the cluster-wide limits.
func NewLimits(n node.Inspector) prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help+" Leader only.", []string{"limit"}, nil)
	}
	return &limitCollector{
		node: n,
		used: desc("rowlock_limit_used", "Current usage of a cluster-wide limit, in records or bytes."),
		max:  desc("rowlock_limit_max", "Value of a cluster-wide limit."),
		oldest: desc("rowlock_limit_oldest_timestamp_seconds",
			"For limits that evict instead of refusing: Unix time of the record that is evicted next, or 0 if there is none."),
	}
}

func (c *limitCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.used
	ch <- c.max
	ch <- c.oldest
}

func (c *limitCollector) Collect(ch chan<- prometheus.Metric) {
	if !c.node.Status().Serving {
		return
	}
	var usage []task.Usage
	c.node.Inspect(func(state task.View) { usage = state.Usage() })
	for _, u := range usage {
		ch <- prometheus.MustNewConstMetric(c.used, prometheus.GaugeValue, float64(u.Used), u.Name)
		ch <- prometheus.MustNewConstMetric(c.max, prometheus.GaugeValue, float64(u.Max), u.Name)
		if u.Evicts {
			ch <- prometheus.MustNewConstMetric(c.oldest, prometheus.GaugeValue, float64(time.UnixMicro(u.Oldest).Unix()), u.Name)
		}
	}
}
