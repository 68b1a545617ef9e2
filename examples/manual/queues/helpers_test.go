package queues

import (
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func newWorker(t *testing.T, c *client.Client) *worker.Worker {
	t.Helper()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"default": 1}})
	fixture.Check(t, err)
	return w
}
