package steps_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

func quote(context.Context) (int, error) { return 42, nil }
func pay(int, string) error              { return nil }
func charge(context.Context) error       { return nil }
func refund(context.Context) error       { return nil }
func remind(context.Context) error       { return nil }
func ship(context.Context) error         { return errors.New("no carrier") }

// names lists the entries of a journal.
func names(journal []client.Step) string {
	var list []string
	for _, entry := range journal {
		list = append(list, entry.Name)
	}
	return strings.Join(list, " ")
}

// serve starts a server and a worker with the handler.
func serve(t *testing.T, handler func(context.Context, *worker.Task[Order]) error) *client.Client {
	t.Helper()
	c := fixture.Client(t)
	w, err := worker.New(c, worker.Config{Queues: map[string]int{client.DefaultQueue: 1}})
	fixture.Check(t, err)
	worker.Handle(w, handler)
	fixture.Run(t, w)
	return c
}

// ended waits until a task has ended.
func ended(t *testing.T, c *client.Client, id string) *client.TaskInfo {
	t.Helper()
	info, err := c.Wait(t.Context(), id)
	fixture.Check(t, err)
	return info
}
