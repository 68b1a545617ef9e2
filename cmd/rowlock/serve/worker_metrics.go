package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/metrics"
)

// exporter serves a worker's metrics. A nil exporter serves nothing.
type exporter struct {
	registry *prometheus.Registry
	listener net.Listener
}

// listenForMetrics listens on --metrics-addr. It returns nil if addr is empty.
func listenForMetrics(ctx context.Context, addr string) (*exporter, error) {
	if addr == "" {
		return nil, nil
	}
	if err := cli.CheckListen(addr); err != nil {
		return nil, cli.Usagef("--metrics-addr %q: %s", addr, err)
	}
	var config net.ListenConfig
	l, err := config.Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, listenError(listener{"metrics-addr", addr}, err)
	}
	return &exporter{server.NewRegistry(), l}, nil
}

// close releases an exporter that has not served.
func (e *exporter) close() error {
	if e == nil {
		return nil
	}
	return e.listener.Close()
}

// serve serves the metrics of a worker until stop is called.
func (e *exporter) serve(w *worker.Worker, logger *slog.Logger) (stop func() error, err error) {
	if e == nil {
		return func() error { return nil }, nil
	}
	if err := metrics.Register(e.registry, w); err != nil {
		return nil, errors.Join(fmt.Errorf("metrics: %w", err), e.listener.Close())
	}
	mux := http.NewServeMux()
	scrape := promhttp.HandlerFor(e.registry, promhttp.HandlerOpts{})
	ready := probe(func() error { return readiness(w) })
	mux.Handle("GET /healthz", probe(w.Healthy))
	mux.Handle("GET /readyz", ready)
	// The Helm chart probes /metrics?ready, because it also runs released images, which have no
	// /readyz.
	mux.HandleFunc("GET /metrics", func(out http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("ready") {
			ready(out, r)
		} else {
			scrape.ServeHTTP(out, r)
		}
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	logger.Info("serving metrics", "http", e.listener.Addr().String())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(e.listener) }()
	return func() error {
		err := server.Close()
		if end := <-ended; !errors.Is(end, http.ErrServerClosed) {
			err = errors.Join(err, end)
		}
		return err
	}, nil
}

// probe responds with 503 while check fails.
func probe(check func() error) http.HandlerFunc {
	return func(out http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(out, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(out, "ok")
	}
}
