package enqueue

import (
	"context"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region wait
type Square struct {
	N int `json:"n"`
}

func (Square) Kind() string { return "square" }

func handleSquare(_ context.Context, t *worker.Task[Square]) error {
	return t.SetResult(t.Args.N * t.Args.N)
}

func square(ctx context.Context, c *client.Client, n int) (int, error) {
	receipt, err := c.Enqueue(ctx, Square{N: n})
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return client.Result[int](ctx, c, receipt.ID)
}

// #endregion

func TestResultWaitsForTheHandler(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	w, err := worker.New(c, worker.Config{})
	fixture.Check(t, err)
	worker.Handle(w, handleSquare)
	fixture.Run(t, w)
	got, err := square(ctx, c, 7)
	fixture.Check(t, err)
	fixture.Equal(t, "result", got, 49)
}

func TestCancelledTaskHasAStateButNoResult(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	receipt, err := c.Enqueue(ctx, Square{N: 7})
	fixture.Check(t, err)
	id := receipt.ID
	_, err = c.Cancel(ctx, id)
	fixture.Check(t, err)
	// #region get
	info, err := c.Get(ctx, id) // see info.State, info.Errors and info.DecodeResult
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "state", info.State, client.Cancelled)
	_, err = client.Result[int](ctx, c, id)
	wantError(t, err, client.ErrTaskFailed)
}
