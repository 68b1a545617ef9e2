package enqueue

import (
	"context"
	"errors"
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

// #region get
func ownTask(ctx context.Context, c *client.Client, user, id string) (*client.TaskInfo, error) {
	info, err := c.Get(ctx, id)
	if errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrInvalid) {
		return nil, errNoSuchTask
	}
	if err != nil {
		return nil, err
	}
	if owner, ok := info.Labels["owner"]; !ok || owner != user {
		return nil, errNoSuchTask
	}
	return info, nil // see info.State, info.Errors and info.DecodeResult
}

var errNoSuchTask = errors.New("no such task") // respond with 404

// #endregion

func TestOnlyTheOwnerSeesATask(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region get
	receipt, err := c.Enqueue(ctx, Square{N: 7}, client.Label("owner", "ada"))
	// #endregion
	fixture.Check(t, err)
	unowned, err := c.Enqueue(ctx, Square{N: 8})
	fixture.Check(t, err)
	info, err := ownTask(ctx, c, "ada", receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "state", info.State, client.Pending)
	for _, request := range []struct{ user, id string }{{"bob", receipt.ID}, {"", unowned.ID}, {"ada", "0000000000ZZZ"}, {"ada", "not-an-id"}} {
		_, err := ownTask(ctx, c, request.user, request.id)
		wantError(t, err, errNoSuchTask)
	}
}

func TestCancelledTaskHasAStateButNoResult(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	receipt, err := c.Enqueue(ctx, Square{N: 7})
	fixture.Check(t, err)
	_, err = c.Cancel(ctx, receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "state", stored(t, c, receipt.ID).State, client.Cancelled)
	_, err = client.Result[int](ctx, c, receipt.ID)
	wantError(t, err, client.ErrTaskFailed)
}
