package rpc

import (
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/watch"
)

// metrics are the API's metrics.
type metrics struct {
	calls  *callMetrics
	queues *queueCollector
	watch  *watch.Metrics
	budget []prometheus.Collector

	kinds      *kindCollector
	operations *operationCollector
	schedules  *scheduleCollector
	limits     *limitCollector
	workers    []prometheus.Collector // from the worker service
	expiry     prometheus.Collector
	tokens     prometheus.Collector
	anonymous  prometheus.Collector
	denied     prometheus.Collector
	alerts     prometheus.Collector
	refused    prometheus.Collector

	enqueueConns prometheus.Collector
}

func (m *metrics) collectors() []prometheus.Collector {
	return append(slices.Concat(m.watch.Collectors(), m.workers, m.budget),
		m.calls.requests, m.calls.errors, m.calls.responses, m.calls.duration, m.kinds,
		m.queues, m.schedules, m.operations, m.limits, m.expiry, m.tokens, m.anonymous, m.denied, m.refused, m.alerts, m.enqueueConns,
	)
}

// register registers all collectors. After an error, none remains registered.
func (m *metrics) register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	for i, c := range m.collectors() {
		if err := r.Register(c); err != nil {
			for _, done := range m.collectors()[:i] {
				r.Unregister(done)
			}
			return err
		}
	}
	return nil
}

func (m *metrics) unregister(r prometheus.Registerer) {
	if r == nil {
		return
	}
	for _, c := range m.collectors() {
		r.Unregister(c)
	}
}

func newMetrics(c *Config, guard *access.Guard, health *diagnosis.Watch, conns func() uint64) *metrics {
	return &metrics{
		calls: newCallMetrics(), queues: newQueueCollector(c.Node, c.MetricQueues, c.AgreedNow),
		watch:      watch.NewMetrics(),
		kinds:      newKindCollector(c.Node, c.MetricQueues),
		operations: newOperationCollector(c.Node),
		schedules:  newScheduleCollector(health, c.MetricQueues),
		limits:     newLimitCollector(c.Node),
		denied:     guard.Denials(),
		expiry:     expiryMetric(c.Security),
		alerts: prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "rowlock_alerts_undelivered",
			Help: "Webhook alerts whose last notification failed.",
		}, func() float64 { return float64(alert.Undelivered(c.Node)) }),
		tokens: prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "rowlock_tokens_expiring",
			Help: "Unrotated tokens that expire within 14 days and are in the last quarter of their lifetime.",
		}, func() float64 { return float64(guard.Expiring()) }),
		refused: prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "rowlock_api_connections_refused_total",
			Help: "Client connections rejected at the limit. Each port accepts 50,000, or a third of the process's open file limit.",
		}, func() float64 { return float64(conns()) }),
		anonymous: prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "rowlock_api_calls_without_token_total",
			Help: "Requests without a token that `--accept-anonymous` allowed.",
		}, func() float64 { return float64(guard.Unnamed()) }),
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

// callMetrics counts requests. The requests and errors counters have the same labels, so that
// queries can divide them.
type callMetrics struct {
	requests  *prometheus.CounterVec
	errors    *prometheus.CounterVec
	responses *prometheus.CounterVec
	duration  *prometheus.HistogramVec
	methods   map[string]*methodMetrics // by full method name; read-only after the server starts
}

// prepare creates the series of a server's methods, so that they exist before the first request.
func (m *callMetrics) prepare(s *grpc.Server) {
	for service, info := range s.GetServiceInfo() {
		for _, method := range info.Methods {
			m.methods["/"+service+"/"+method.Name] = &methodMetrics{
				service: service, method: method.Name,
				requests: m.requests.WithLabelValues(service, method.Name),
				errors:   m.errors.WithLabelValues(service, method.Name),
				duration: m.duration.WithLabelValues(service, method.Name),
			}
		}
	}
}

// countFinished records the result of a request. The duration of a stream is not meaningful and is
// not recorded.
func (m *callMetrics) countFinished(fullMethod string, stream bool, took time.Duration, code codes.Code) {
	s := m.methods[fullMethod]
	if s == nil {
		return
	}
	if fault.OfService(code) {
		s.errors.Inc()
	}
	if code != codes.OK {
		m.responses.WithLabelValues(s.service, s.method, code.String()).Inc()
	}
	if !stream {
		s.duration.Observe(took.Seconds())
	}
}

func (m *callMetrics) countStarted(fullMethod string) {
	if s := m.methods[fullMethod]; s != nil {
		s.requests.Inc()
	}
}

// methodMetrics are the series of one method.
type methodMetrics struct {
	service, method  string
	requests, errors prometheus.Counter
	duration         prometheus.Observer
}

func newCallMetrics() *callMetrics {
	labels := []string{"service", "method"}
	return &callMetrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "api_requests_total",
			Help: "Requests over gRPC and HTTP, except HTTP requests with invalid credentials or a malformed body. " +
				"A forwarded request counts on both members.",
		}, labels),
		errors: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "api_errors_total", Help: "Requests that failed with a server error.",
		}, labels),
		responses: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rowlock_api_responses_total", Help: "Failed requests by gRPC status code.",
		}, append(labels, "code")),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "api_request_duration_seconds", Help: "Duration of unary requests.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60},
		}, labels),
		methods: map[string]*methodMetrics{},
	}
}
