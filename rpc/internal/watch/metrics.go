package watch

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/rpc/fault"
)

// Metrics holds the metrics of streams and waiting requests.
type Metrics struct {
	streams, waiters prometheus.Gauge
	live             prometheus.Gauge
	events           prometheus.Counter
	closed           *prometheus.CounterVec
}

// NewMetrics returns unregistered metrics.
func NewMetrics() *Metrics {
	m := &Metrics{
		streams: prometheus.NewGauge(prometheus.GaugeOpts{Name: "rowlock_watchers", Help: "Open watch streams on this " +
			"member (limit 256)."}),
		waiters: prometheus.NewGauge(prometheus.GaugeOpts{Name: "rowlock_task_waiters", Help: "WaitTask and ReadStream requests waiting on this " +
			"member (limit 10,000)."}),
		live: prometheus.NewGauge(prometheus.GaugeOpts{Name: "rowlock_live_streams", Help: "Open live streams on this member, " +
			"such as those of dashboards (limit 1,000)."}),
		events: prometheus.NewCounter(prometheus.CounterOpts{Name: "rowlock_watch_events_total", Help: "Events sent to watchers."}),
		closed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rowlock_watch_cuts_total", Help: "Watch streams closed by the member: " +
				"`position_lost` (the position is not in the event buffer), `slow_consumer`, `snapshot_installed`.",
		}, []string{"reason"}),
	}
	for _, reason := range []string{"position_lost", "slow_consumer", "snapshot_installed"} {
		m.closed.WithLabelValues(reason)
	}
	return m
}

// LiveStreams returns the gauge of open POST /v1/live streams.
func (m *Metrics) LiveStreams() prometheus.Gauge { return m.live }

// Collectors returns the metrics for registration.
func (m *Metrics) Collectors() []prometheus.Collector {
	return []prometheus.Collector{m.streams, m.waiters, m.live, m.events, m.closed}
}

// countClosed counts a stream if this member, rather than the client, ended it.
func (m *Metrics) countClosed(err error) {
	if own, ok := errors.AsType[*fault.Error](err); ok && !errors.Is(err, context.Canceled) {
		m.closed.WithLabelValues(own.Reason).Inc()
	}
}
