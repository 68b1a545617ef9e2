// Package metrics exports the metrics of an outbox's relay to Prometheus. It is a separate package
// so that programs that do not use Prometheus do not link it.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/client/outbox"
)

// Register adds the metrics of a relay, such as a *relay.Relay, to a registry. Relays of different
// tables can share a registry.
func Register(r prometheus.Registerer, relay interface{ Stats() outbox.Stats }) error {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, nil, prometheus.Labels{"table": relay.Stats().Table})
	}
	return r.Register(&collector{
		stats:    relay.Stats,
		waiting:  desc("rowlock_outbox_waiting_rows", "Rows without an error. Rows that the relay has yet to read are estimated."),
		rejected: desc("rowlock_outbox_rejected_rows", "Rows with an error, whether or not they are retried."),
		oldest: desc("rowlock_outbox_oldest_row_seconds", "How long the relay has seen its oldest row, which may be a rejected one. "+
			"It starts from 0 when the relay starts."),
		lastRead: desc("rowlock_outbox_last_read_timestamp_seconds", "When the relay last read the table. "+
			"Until the first read, it is 0 and the other metrics are absent."),
	})
}

type collector struct {
	stats                               func() outbox.Stats
	waiting, rejected, oldest, lastRead *prometheus.Desc
}

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.waiting, c.rejected, c.oldest, c.lastRead} {
		ch <- d
	}
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
	s := c.stats()
	if s.LastRead.IsZero() {
		gauge(c.lastRead, 0)
		return
	}
	var oldest time.Duration
	if !s.OldestSeen.IsZero() {
		oldest = time.Since(s.OldestSeen)
	}
	gauge(c.waiting, float64(s.Waiting))
	gauge(c.rejected, float64(s.Rejected))
	gauge(c.oldest, oldest.Seconds())
	gauge(c.lastRead, float64(s.LastRead.Unix()))
}
