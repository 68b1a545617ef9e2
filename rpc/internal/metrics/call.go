package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
)

// Calls counts requests. The requests and errors counters have the same labels, so that
// queries can divide them.
type Calls struct {
	requests  *prometheus.CounterVec
	errors    *prometheus.CounterVec
	responses *prometheus.CounterVec
	duration  *prometheus.HistogramVec
	methods   map[string]*methodMetrics // by full method name; read-only after the server starts
}

// NewCalls returns unregistered metrics.
func NewCalls() *Calls {
	labels := []string{"service", "method"}
	return &Calls{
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

// Collectors returns the metrics for registration.
func (m *Calls) Collectors() []prometheus.Collector {
	return []prometheus.Collector{m.requests, m.errors, m.responses, m.duration}
}

// Prepare creates the series of a server's methods, so that they exist before the first request.
func (m *Calls) Prepare(s *grpc.Server) {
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

// CountFinished records the result of a request. The duration of a stream is not meaningful and is
// not recorded.
func (m *Calls) CountFinished(fullMethod string, stream bool, took time.Duration, code codes.Code) {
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

// CountStarted records the arrival of a request.
func (m *Calls) CountStarted(fullMethod string) {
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
