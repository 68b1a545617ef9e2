package outbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rowlock/rowlock/client/outbox/metrics"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/outbox"
	"github.com/rowlock/rowlock/internal/server"
)

// serveMetrics serves the relay's metrics at addr, unless that is empty, until stop is called.
func serveMetrics(ctx context.Context, addr string, o *outbox.Relay) (stop func() error, err error) {
	if addr == "" {
		return func() error { return nil }, nil
	}
	if err := cli.CheckListen(addr); err != nil {
		return nil, cli.Usagef("--metrics-addr %q: %s", addr, err)
	}
	registry := server.NewRegistry()
	if err := metrics.Register(registry, o.Monitor); err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s (%s): choose another address with --metrics-addr", addr, cli.Cause(err))
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	web := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	ended := make(chan error, 1)
	o.Log.Info("serving metrics", "http", listener.Addr().String())
	go func() { ended <- web.Serve(listener) }()
	return func() error {
		err := web.Close()
		if end := <-ended; !errors.Is(end, http.ErrServerClosed) {
			return end
		}
		return err
	}, nil
}
