package rpc

import (
	"math"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/enqueueconn"
	"github.com/rowlock/rowlock/rpc/internal/metrics"
)

// newMetrics returns all metrics of the API. The services and the protocol servers must exist.
func (s *Server) newMetrics() metrics.Set {
	cfg := &s.cfg
	state := metrics.Set{
		s.kindMetrics,
		metrics.NewQueues(cfg.Node, cfg.MetricQueues, cfg.AgreedNow),
		metrics.NewSchedules(s.diagnoser, cfg.MetricQueues),
		metrics.NewOperations(cfg.Node),
		metrics.NewLimits(cfg.Node),
	}
	return slices.Concat(
		state,
		s.ownMetrics(),
		s.callMetrics.Collectors(),
		s.watchMetrics.Collectors(),
		s.workers.Collectors(),
		s.budget.Collectors(),
	)
}

// ownMetrics returns the metrics of the server's ports, tokens and alerts.
func (s *Server) ownMetrics() metrics.Set {
	return metrics.Set{
		s.guard.Denials(),
		expiryMetric(s.cfg.Security),
		enqueueConnsMetric(s.enqueues),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "rowlock_alerts_undelivered",
			Help: "Webhook alerts whose last notification failed.",
		}, func() float64 { return float64(alert.Undelivered(s.cfg.Node)) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "rowlock_tokens_expiring",
			Help: "Unrotated tokens that expire within 14 days and are in the last quarter of their lifetime.",
		}, func() float64 { return float64(s.guard.Expiring()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "rowlock_api_connections_refused_total",
			Help: "Client connections rejected at the limit. Each port accepts 50,000, or a third of the process's open file limit.",
		}, func() float64 { return float64(s.apiConns.refused.Load() + s.httpConns.refused.Load()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "rowlock_api_calls_without_token_total",
			Help: "Requests without a token that `--accept-anonymous` allowed.",
		}, func() float64 { return float64(s.guard.Unnamed()) }),
	}
}

// expiryMetric reports when the member's certificates expire. Without TLS it is +Inf, so that
// expiry alerts do not fire.
func expiryMetric(security *cert.Security) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rowlock_tls_expiry_timestamp_seconds",
		Help: "Unix time at which the member's certificate or its last trusted CA expires; `+Inf` without TLS.",
	}, func() float64 {
		if security == nil {
			return math.Inf(1)
		}
		return float64(security.Files.Ends().Unix())
	})
}

func enqueueConnsMetric(s *enqueueconn.Server) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "rowlock_api_enqueue_connections",
		Help: "Open connections on which Go clients send frequent, small enqueue requests. At most a quarter of the API port's limit.",
	}, func() float64 { return float64(s.Count()) })
}
