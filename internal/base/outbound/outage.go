package outbound

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// remindEvery is the interval between warnings about one outage.
const remindEvery = time.Minute

type loggerKey struct{}

// WithLogger returns a context that carries the logger for outages. It reaches clients that are
// created far below a command, such as buckets.
func WithLogger(ctx context.Context, logger *slog.Logger) context.Context {
	return context.WithValue(ctx, loggerKey{}, logger)
}

// Logger returns the logger of WithLogger, or one that discards everything.
func Logger(ctx context.Context) *slog.Logger {
	if logger, ok := ctx.Value(loggerKey{}).(*slog.Logger); ok {
		return logger
	}
	return slog.New(slog.DiscardHandler)
}

// Outage logs the failures of one service: when they begin, once a minute while they continue, and
// when the service recovers. It is safe for concurrent use, and a nil Outage logs nothing.
type Outage struct {
	Logger  *slog.Logger
	Service string        // must not contain credentials
	Grace   time.Duration // shorter outages are not logged

	mu     sync.Mutex // guards the rest
	since  time.Time  // start of the first failed request; zero if the last request succeeded
	warned time.Time  // zero if this outage has not been logged
}

// Record records the result of a request that began at start.
func (o *Outage) Record(start time.Time, err error) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		if !o.warned.IsZero() {
			o.Logger.Info("an external service has recovered", "service", o.Service, "after", time.Since(o.since).Round(time.Second))
		}
		o.since = time.Time{}
		o.warned = time.Time{}
		return
	}
	if o.since.IsZero() {
		o.since = start
	}
	if lasted := time.Since(o.since); lasted >= o.Grace && time.Since(o.warned) >= remindEvery {
		o.warned = time.Now()
		o.Logger.Warn("requests to an external service are failing", "service", o.Service, "for", lasted.Round(time.Second), "error", err)
	}
}
