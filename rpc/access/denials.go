package access

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/rpc/fault"
)

const (
	// For each reason, denialBurst denials are logged at once and denialsPerSecond after that.
	denialBurst      = 10
	denialsPerSecond = 1
	// maxDenialText bounds logged text that the caller controls.
	maxDenialText = 512
)

// denials counts and logs denied requests. Each reason has its own rate limit, so that requests
// without a token cannot crowd out those of a token that exceeds its grants.
type denials struct {
	total  *prometheus.CounterVec
	byCode map[codes.Code]*denialLog
}

type denialLog struct {
	reason     string
	limit      *rate.Limiter
	suppressed atomic.Uint64 // since the last line
}

func newDenials() denials {
	d := denials{byCode: map[codes.Code]*denialLog{}, total: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rowlock_api_requests_denied_total",
		Help: "Requests that this member denied: `unauthenticated` (no valid token) or `denied` (missing grant or foreign origin).",
	}, []string{"reason"})}
	for code, reason := range map[codes.Code]string{codes.Unauthenticated: "unauthenticated", codes.PermissionDenied: "denied"} {
		d.byCode[code] = &denialLog{reason: reason, limit: rate.NewLimiter(denialsPerSecond, denialBurst)}
		d.total.WithLabelValues(reason)
	}
	return d
}

// Denials returns the metric of denied requests.
func (g *Guard) Denials() prometheus.Collector { return g.denials.total }

// Denied counts and logs the error of a request if it is a denial by this member. The leader
// records those of forwarded requests.
func (g *Guard) Denied(ctx context.Context, port Port, method string, err error) {
	g.recordDenial(method, err, func() string { return g.callerAddress(ctx, port) })
}

// DeniedHTTP is Denied for an HTTP request that does not reach the gRPC server.
func (g *Guard) DeniedHTTP(r *http.Request, err error) {
	if err == nil {
		return
	}
	g.recordDenial(r.Method+" "+r.URL.Path, err, func() string {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		return host
	})
}

func (g *Guard) recordDenial(method string, err error, from func() string) {
	own, ok := errors.AsType[*fault.Error](err)
	if !ok {
		return
	}
	l := g.denials.byCode[fault.Status(own).Code()]
	if l == nil {
		return
	}
	g.denials.total.WithLabelValues(l.reason).Inc()
	if !l.limit.AllowN(g.cfg.Now(), 1) {
		l.suppressed.Add(1)
		return
	}
	g.cfg.Logger.Warn("request denied", "reason", l.reason, "method", excerpt.Head(method, maxDenialText), "from", from(),
		"error", excerpt.Head(own.Error(), maxDenialText), "suppressed", l.suppressed.Swap(0))
}
