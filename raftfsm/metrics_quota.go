package raftfsm

import (
	"maps"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/task"
)

// quotaCollector exports the limits and use of quotas. A quota limits the resources of the queues
// whose names match a pattern. Each series is labeled with a quota's queue pattern and one of its
// limits. Only administrators create quotas, and at most task.MaxQuotas, which bounds the number of
// series.
type quotaCollector struct {
	guard *quotaGuard

	used     *prometheus.Desc
	max      *prometheus.Desc
	refusals *prometheus.Desc
}

func newQuotaCollector(guard *quotaGuard) *quotaCollector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"quota", "limit"}, nil /* constLabels */)
	}
	return &quotaCollector{
		guard: guard,
		used: desc("rowlock_quota_used",
			"Use of a quota: `memory_bytes`, `payload_bytes`, `history_bytes`, `queues` or "+
				"`schedules`. Aggregate with `max`."),
		max: desc("rowlock_quota_max",
			"Value of each limit that a quota sets. `rate` is in tasks per second."),
		refusals: desc("rowlock_quota_refusals_total",
			"Requests, single tasks and ticks that a quota refused "+
				"while this member was the leader."),
	}
}

// Describe implements prometheus.Collector.
func (c *quotaCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.used
	ch <- c.max
	ch <- c.refusals
}

// Collect implements prometheus.Collector.
func (c *quotaCollector) Collect(ch chan<- prometheus.Metric) {
	limits := []task.QuotaLimit{
		task.LimitMemory,
		task.LimitPayloads,
		task.LimitHistory,
		task.LimitQueues,
		task.LimitSchedules,
		task.LimitSessions,
		task.LimitRate,
	}
	quotas, refused := c.guard.snapshot()
	for i := range quotas {
		quota := &quotas[i]
		for _, limit := range limits {
			c.collectLimit(ch, quota, limit, refused[limitKey{quota.Pattern, limit}])
		}
	}
}

// collectLimit sends the series for one limit of a quota. Not every limit has all three:
//
//	limit          used  max  refusals
//	LimitRate      no    yes  yes
//	LimitSessions  no    no   yes
//	LimitHistory   yes   yes  no
//	the others     yes   yes  yes
//
// If the quota does not set the limit, the max and refusals series are omitted.
func (c *quotaCollector) collectLimit(
	ch chan<- prometheus.Metric, quota *task.Quota, limit task.QuotaLimit, refused refusals,
) {
	emit := func(desc *prometheus.Desc, kind prometheus.ValueType, value float64) {
		ch <- prometheus.MustNewConstMetric(desc, kind, value, quota.Pattern, string(limit))
	}

	status := quota.Describe(limit)
	if limit != task.LimitRate && limit != task.LimitSessions {
		emit(c.used, prometheus.GaugeValue, float64(status.Used))
	}

	bound := float64(status.Max)
	if limit == task.LimitRate && !status.Rate.IsZero() {
		const microsecondsPerSecond = 1e6
		bound = float64(status.Rate.Tasks) * microsecondsPerSecond / float64(status.Rate.Per)
	}
	if bound == 0 {
		return // the quota does not set this limit
	}
	if limit != task.LimitSessions {
		emit(c.max, prometheus.GaugeValue, bound)
	}
	if limit != task.LimitHistory {
		emit(c.refusals, prometheus.CounterValue, float64(refused.count))
	}
}

// snapshot returns the quotas and their refusals. It also forgets deleted quotas.
func (g *quotaGuard) snapshot() (quotas []task.Quota, refused map[limitKey]refusals) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replica.read(func(state task.View) {
		quotas = state.Quotas()
		g.forgetDeletedQuotas(state)
	})
	return quotas, maps.Clone(g.refusals)
}

// forgetDeletedQuotas drops what the guard has recorded for quotas that no longer exist. The caller
// holds g.mu.
func (g *quotaGuard) forgetDeletedQuotas(state task.View) {
	deleted := func(pattern string) bool {
		_, exists := state.Quota(pattern)
		return !exists
	}
	maps.DeleteFunc(g.refusals, func(k limitKey, _ refusals) bool { return deleted(k.pattern) })
	maps.DeleteFunc(g.paces, func(k limitKey, _ *quotaPace) bool { return deleted(k.pattern) })
	maps.DeleteFunc(g.rates, func(pattern string, _ rateBucket) bool { return deleted(pattern) })
}
