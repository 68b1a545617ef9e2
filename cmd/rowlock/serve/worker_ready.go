package serve

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"time"

	"github.com/rowlock/rowlock/worker"
)

const (
	awaitHTTPEvery   = 200 * time.Millisecond
	awaitHTTPTimeout = 2 * time.Second
)

// readiness returns why a worker should not replace another one yet, or nil. A worker that has
// worked stays ready while the servers or its endpoint are down, so that an orchestrator does not
// prefer a new, broken worker to it.
func readiness(w *worker.Worker) error {
	select {
	case <-w.Ready():
	default:
		return errors.New("the worker has not registered with the servers")
	}
	if stats := w.Stats(); stats.Paused && stats.Completed == 0 {
		return errors.New("the worker has completed no task, and is paused because its endpoint is failing")
	}
	return w.Healthy()
}

// awaitHTTP waits until the host of a URL accepts connections. It returns false if ctx ends first.
func awaitHTTP(ctx context.Context, endpoint *url.URL, logger *slog.Logger) bool {
	addr := net.JoinHostPort(endpoint.Hostname(), cmp.Or(endpoint.Port(), endpoint.Scheme))
	dialer := net.Dialer{Timeout: awaitHTTPTimeout}
	for first := true; ; first = false {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err == nil {
			_ = conn.Close() // nothing was sent
			return true
		}
		if first {
			logger.Info("waiting for the --http endpoint to accept connections", "error", err)
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(awaitHTTPEvery):
		}
	}
}
