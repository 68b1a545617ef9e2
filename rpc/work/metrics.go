package work

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/task"
)

// dispatchMetrics holds the dispatcher's counters.
type dispatchMetrics struct {
	leases, granted, short, failed, companions, released, late prometheus.Counter

	batches *batchMetrics
}

func (m *dispatchMetrics) observeLease(requested, granted int, err error) {
	m.leases.Inc()
	m.granted.Add(float64(granted))
	switch {
	case err != nil:
		m.failed.Inc()
	case granted < requested:
		m.short.Inc()
	}
}

func newDispatchMetrics() *dispatchMetrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return &dispatchMetrics{
		leases:  counter("rowlock_dispatch_leases_total", "Lease commands completed."),
		granted: counter("rowlock_dispatch_granted_tasks_total", "Tasks granted by lease commands."),
		short: counter("rowlock_dispatch_short_leases_total", "Lease commands that granted fewer tasks than requested. One per task is normal for idle "+
			"Python and TypeScript workers, which ask for more tasks in the log entry of each outcome."),
		failed:     counter("rowlock_dispatch_failed_leases_total", "Lease commands that failed."),
		companions: counter("rowlock_dispatch_companions_total", "Lease commands proposed in the same log entry as the tasks that they leased."),
		released:   counter("rowlock_dispatch_given_back_tasks_total", "Leases released because they could not be delivered to their worker."),
		late:       counter("rowlock_dispatch_late_wakeups_total", "Workers that the dispatcher failed to wake. An increase indicates a bug; please report it."),
		batches:    newBatchMetrics(),
	}
}

// sessionMetrics holds the metrics of worker streams.
type sessionMetrics struct {
	streams  prometheus.Gauge
	delivery prometheus.Histogram
}

func newSessionMetrics() *sessionMetrics {
	return &sessionMetrics{
		streams: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "rowlock_worker_streams", Help: "Open work streams on this member.",
		}),
		delivery: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "rowlock_dispatch_delivery_seconds", Help: "Time from granting a lease until its task is written to the worker's " +
				"connection. Leader only.",
			Buckets: prometheus.ExponentialBuckets(0.00001, 4, 10),
		}),
	}
}

// batchMetrics counts batch events that were applied while this member was the leader.
type batchMetrics struct{ refusals, expired prometheus.Counter }

func newBatchMetrics() *batchMetrics {
	return &batchMetrics{
		refusals: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rowlock_batch_callback_refusals_total", Help: "Failures to enqueue a batch callback while this member was the " +
				"leader: the queue is full or draining, or the unique key is in use. Most are retried; `batch get` shows the cause.",
		}),
		expired: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rowlock_batches_expired_total", Help: "Batches that this member closed as leader after their idle timeout.",
		}),
	}
}

// applied counts the batch events in an entry's effects.
func (m *batchMetrics) applied(eff *task.Effects) {
	m.refusals.Add(float64(eff.RefusedCallbacks))
	m.expired.Add(float64(eff.ExpiredBatches))
}

// Collectors returns the worker and dispatcher metrics.
func (s *Service) Collectors() []prometheus.Collector {
	d := s.dispatch.metrics
	return []prometheus.Collector{
		d.leases, d.granted, d.short, d.failed, d.companions, d.released, d.late,
		s.metrics.streams, s.metrics.delivery, d.batches.refusals, d.batches.expired,
	}
}
