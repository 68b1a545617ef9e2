package handlers

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// newWorker returns a worker for the default queue.
func newWorker(t *testing.T, c *client.Client) *worker.Worker {
	t.Helper()
	w, err := worker.New(c, worker.Config{Logger: slog.New(slog.DiscardHandler)})
	fixture.Check(t, err)
	return w
}

// waitFor waits until a task has ended, and checks its state.
func waitFor(t *testing.T, c *client.Client, id string, want client.State) *client.TaskInfo {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	task, err := c.Wait(ctx, id)
	fixture.Check(t, err)
	if task.State != want {
		t.Fatalf("got state %s, want %s", task.State, want)
	}
	return task
}
