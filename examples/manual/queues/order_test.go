package queues

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region ordered

type Book struct{ Cents int }

func (Book) Kind() string { return "book" }

// #endregion

func TestOrderedTaskWaitsForARetry(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	_, err := c.Enqueue(ctx, Book{Cents: 1}, client.Ordered("account-4711"), client.Backoff(client.BackoffPolicy{Initial: 50 * time.Millisecond}))
	fixture.Check(t, err)
	// #region ordered
	receipt, err := c.Enqueue(ctx, Book{Cents: 1250}, client.Ordered("account-4711"))
	// #endregion
	fixture.Check(t, err)
	var balance atomic.Int64
	w := fixture.Worker(t, c)
	worker.Handle(w, func(_ context.Context, task *worker.Task[Book]) error {
		if task.Args.Cents == 1 && task.Attempt == 1 {
			return errors.New("try again")
		}
		return task.SetResult(balance.Add(int64(task.Args.Cents)))
	})
	fixture.Run(t, w)
	got, err := client.Result[int](ctx, c, receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "balance after the second task", got, 1251)
}

func TestSingletonIsUnordered(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region singleton
	receipt, err := c.Enqueue(ctx, Book{Cents: 300}, client.Singleton("account-42"))
	// #endregion
	fixture.Check(t, err)
	task, err := c.Get(ctx, receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "key", task.SingletonKey, "account-42")
	fixture.Equal(t, "ordered", task.Ordered, false)
}
