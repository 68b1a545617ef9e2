package handlers

import (
	"context"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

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
