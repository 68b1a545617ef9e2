package handlers

import (
	"bytes"
	"context"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region worker
func timed(next worker.HandlerFunc) worker.HandlerFunc {
	return func(ctx context.Context, t *worker.RawTask) error {
		start := time.Now()
		err := next(ctx, t)
		t.Logger().Info("ended", "took", time.Since(start), "error", err)
		return err
	}
}

// #endregion

// #region enqueue
func addLabel(next client.EnqueueFunc) client.EnqueueFunc {
	return func(ctx context.Context, tasks []client.NewTask) ([]client.Receipt, error) {
		tasks = slices.Clone(tasks)
		for i, task := range tasks {
			tasks[i].Options = append([]client.Option{client.Label("app", "shop")}, task.Options...)
		}
		return next(ctx, tasks)
	}
}

// #endregion

func TestMiddlewareAddsLabelsAndSeesPanics(t *testing.T) {
	t.Parallel()
	addrs := []string{fixture.Server(t).Addr}
	// #region enqueue
	c, err := client.New(client.Config{Addrs: addrs, Middleware: []client.Middleware{addLabel}})
	// #endregion
	fixture.Check(t, err)
	defer c.Close()
	_, err = c.Enqueue(t.Context(), Greet{})
	fixture.Check(t, err)
	var log bytes.Buffer
	w, err := worker.New(c, worker.Config{MaxTasks: 1, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	fixture.Check(t, err)
	// #region worker
	w.Use(timed, worker.Recover) // before w.Run
	// #endregion
	worker.Handle(w, func(_ context.Context, t *worker.Task[Greet]) error { panic(t.Labels["app"]) })
	fixture.Check(t, w.Run(t.Context()))
	if got := log.String(); !regexp.MustCompile(`msg=ended .*error=.*shop`).MatchString(got) {
		t.Errorf("got log %q, want the middleware's line with the label as its error", got)
	}
}
