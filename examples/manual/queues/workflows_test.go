package queues

import (
	"context"
	"errors"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region join

type Square struct{ N int }
type Total struct{}

func (Square) Kind() string { return "square" }
func (Total) Kind() string  { return "total" }

// #endregion

func TestTaskReadsTwoParents(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	w := fixture.Worker(t, c)
	// #region join
	worker.Handle(w, func(_ context.Context, t *worker.Task[Square]) error {
		return t.SetResult(t.Args.N * t.Args.N)
	})
	worker.Handle(w, func(_ context.Context, t *worker.Task[Total]) error {
		var a, b int
		if err := errors.Join(t.Parents[0].Decode(&a), t.Parents[1].Decode(&b)); err != nil {
			return err
		}
		return t.SetResult(a + b)
	})

	receipt, err := c.Workflows().Enqueue(ctx, client.NewGraph("squares").
		Add("a", Square{N: 3}).
		Add("b", Square{N: 4}).
		Add("total", Total{}, client.After("a", "b")))
	// #endregion
	fixture.Check(t, err)
	fixture.Run(t, w)
	// #region join
	total, err := client.Result[int](ctx, c, receipt.TaskIDs["total"]) // 25
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "total", total, 25)
}
