package raftfsm

import (
	"maps"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/task"
)

// quotaCollector exports the limits and use of quotas. Only administrators create quotas, and at
// most task.MaxQuotas, which bounds the number of series.
type quotaCollector struct {
	guard               *quotaGuard
	used, max, refusals *prometheus.Desc
}

func newQuotaCollector(g *quotaGuard) *quotaCollector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"quota", "limit"}, nil)
	}
	return &quotaCollector{
		guard: g,
		used: desc("rowlock_quota_used", "Use of a quota: `memory_bytes`, `payload_bytes`, `history_bytes`, `queues` or `schedules`. "+
			"Aggregate with `max`."),
		max:      desc("rowlock_quota_max", "Value of each limit that a quota sets. `rate` is in tasks per second."),
		refusals: desc("rowlock_quota_refusals_total", "Requests, single tasks and ticks that a quota refused while this member was the leader."),
	}
}

func (c *quotaCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.used
	ch <- c.max
	ch <- c.refusals
}

func (c *quotaCollector) Collect(ch chan<- prometheus.Metric) {
	quotas, refused := c.guard.snapshot()
	for i := range quotas {
		quota := &quotas[i]
		emit := func(d *prometheus.Desc, kind prometheus.ValueType, limit task.QuotaLimit, value float64) {
			ch <- prometheus.MustNewConstMetric(d, kind, value, quota.Pattern, string(limit))
		}
		for _, limit := range []task.QuotaLimit{
			task.LimitMemory, task.LimitPayloads, task.LimitHistory, task.LimitQueues, task.LimitSchedules, task.LimitSessions, task.LimitRate,
		} {
			e := quota.Describe(limit)
			bound := float64(e.Max)
			if limit == task.LimitRate && !e.Rate.IsZero() {
				bound = float64(e.Rate.Tasks) * 1e6 / float64(e.Rate.Per)
			}
			if limit != task.LimitRate && limit != task.LimitSessions {
				emit(c.used, prometheus.GaugeValue, limit, float64(e.Used))
			}
			if bound != 0 && limit != task.LimitSessions {
				emit(c.max, prometheus.GaugeValue, limit, bound)
			}
			if bound != 0 && limit != task.LimitHistory {
				emit(c.refusals, prometheus.CounterValue, limit, float64(refused[limitKey{quota.Pattern, limit}].count))
			}
		}
	}
}

// snapshot returns the quotas and their refusals. It also forgets deleted quotas.
func (g *quotaGuard) snapshot() (quotas []task.Quota, refused map[limitKey]refusals) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replica.read(func(m *task.Machine) {
		quotas = m.Quotas()
		deleted := func(pattern string) bool {
			_, ok := m.Quota(pattern)
			return !ok
		}
		maps.DeleteFunc(g.refusals, func(k limitKey, _ refusals) bool { return deleted(k.pattern) })
		maps.DeleteFunc(g.paces, func(k limitKey, _ *quotaPace) bool { return deleted(k.pattern) })
		maps.DeleteFunc(g.rates, func(pattern string, _ rateBucket) bool { return deleted(pattern) })
	})
	return quotas, maps.Clone(g.refusals)
}
