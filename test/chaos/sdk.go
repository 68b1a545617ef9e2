package chaos

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

// newClient returns a client that tries the given member first.
func (r *run) newClient(first int, dial func(context.Context, string) (net.Conn, error)) (*client.Client, error) {
	return client.New(client.Config{Addrs: r.cluster.addrsFrom(first), Dial: dial, RetryFor: 8 * time.Second, Logger: slog.New(slog.DiscardHandler)})
}

// startWorker runs a worker until ctx is done, and then closes its client.
func (r *run) startWorker(ctx context.Context, group *sync.WaitGroup, c *client.Client, config worker.Config, handlers map[string]worker.HandlerFunc) error {
	config.Logger = slog.New(slog.DiscardHandler)
	if r.simulated() {
		config.Clock = time.Now
	}
	w, err := worker.New(c, config)
	if err != nil {
		c.Close()
		return err
	}
	for kind, handler := range handlers {
		w.HandleFunc(kind, handler)
	}
	group.Go(func() {
		defer c.Close()
		if err := w.Run(ctx); ctx.Err() == nil {
			r.violation(fmt.Errorf("worker %s stopped by itself: %w", config.Name, err))
		}
	})
	return nil
}
