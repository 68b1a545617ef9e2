package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

// TestMiddlewareWrapsEveryEnqueue checks that all ways to enqueue pass through the middleware in order, and that the caller's tasks are not
// modified.
func TestMiddlewareWrapsEveryEnqueue(t *testing.T) {
	var seen []string
	add := func(name string) client.Middleware {
		return func(next client.EnqueueFunc) client.EnqueueFunc {
			return func(ctx context.Context, tasks []client.NewTask) ([]client.Receipt, error) {
				seen = append(seen, fmt.Sprintf("%s %d", name, len(tasks)))
				for i := range tasks {
					tasks[i].Options = append(tasks[i].Options, client.Label("by", name))
				}
				return next(ctx, tasks)
			}
		}
	}
	m := clienttest.NewMemory(t)
	c := m.Connect(client.Config{Middleware: []client.Middleware{add("outer"), add("inner")}})
	options := make([]client.Option, 1, 4)
	options[0] = client.Queue("mail")
	if _, err := c.Enqueue(t.Context(), SendEmail{To: "1"}, options...); err != nil {
		t.Fatal(err)
	}
	if options[:2][1] != nil {
		t.Error("the caller's options were changed")
	}
	many := []client.NewTask{{Args: SendEmail{To: "2"}}, {Args: SendEmail{To: "3"}}}
	if _, err := c.EnqueueMany(t.Context(), many); err != nil {
		t.Fatal(err)
	}
	if many[0].Options != nil {
		t.Error("the caller's tasks were changed")
	}
	receipt, err := c.Workflows().Enqueue(t.Context(), client.NewGraph("g").Add("a", SendEmail{To: "4"}).Add("b", SendEmail{To: "5"}, client.After("a")))
	if err != nil || receipt.TaskIDs["b"] == "" {
		t.Fatal(receipt, err)
	}
	if got := clienttest.Enqueued[SendEmail](t, m, client.Label("by", "inner")); len(got) != 5 || got[4].Args.To != "5" {
		t.Errorf("%d tasks have the label: %v", len(got), got)
	}
	if want := "[outer 1 inner 1 outer 2 inner 2 outer 2 inner 2]"; fmt.Sprint(seen) != want {
		t.Errorf("seen %v, want %s", seen, want)
	}
}

// TestMiddlewareErrorPreventsEnqueue checks that the caller receives a middleware's error, and that nothing is enqueued.
func TestMiddlewareErrorPreventsEnqueue(t *testing.T) {
	closed := errors.New("the shop is closed")
	m := clienttest.NewMemory(t)
	c := m.Connect(client.Config{Middleware: []client.Middleware{func(client.EnqueueFunc) client.EnqueueFunc {
		return func(context.Context, []client.NewTask) ([]client.Receipt, error) { return nil, closed }
	}}})
	if r, err := c.Enqueue(t.Context(), SendEmail{}); !errors.Is(err, closed) || !errors.Is(r.Err, closed) {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := c.Workflows().Enqueue(t.Context(), client.NewGraph("g").Add("a", SendEmail{})); !errors.Is(err, closed) {
		t.Error(err)
	}
	clienttest.RequireNoneEnqueued[SendEmail](t, m)
}
