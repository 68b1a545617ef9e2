package handlers

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region timeout
type Report struct{}

func (Report) Kind() string { return "report" }

func report(ctx context.Context, t *worker.Task[Report]) error {
	select {
	case <-time.After(time.Hour): // slow work
		return nil
	case <-ctx.Done():
		return context.Cause(ctx) // worker.ErrTimeout
	}
}

// #endregion

func TestTimeoutFailsEachAttempt(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region timeout
	receipt, err := c.Enqueue(ctx, Report{}, client.Timeout(30*time.Second))
	// #endregion
	fixture.Check(t, err)
	_, err = c.Cancel(ctx, receipt.ID)
	fixture.Check(t, err)
	if got := waitFor(t, c, receipt.ID, client.Cancelled).Timeout; got != 30*time.Second {
		t.Errorf("got timeout %v, want 30s", got)
	}
	w := fixture.Worker(t, c)
	stopped := make(chan error, 2)
	worker.Handle(w, func(ctx context.Context, task *worker.Task[Report]) error {
		err := report(ctx, task)
		stopped <- err
		return err
	})
	fixture.Run(t, w)
	receipt, err = c.Enqueue(ctx, Report{}, client.Timeout(500*time.Millisecond), client.MaxAttempts(2))
	fixture.Check(t, err)
	if got := waitFor(t, c, receipt.ID, client.DeadLetter).Attempt; got != 2 {
		t.Errorf("got %d attempts, want 2", got)
	}
	select {
	case err := <-stopped:
		if !errors.Is(err, worker.ErrTimeout) {
			t.Errorf("the handler returned %v, want ErrTimeout", err)
		}
	case <-time.After(time.Minute):
		t.Error("the handler did not stop")
	}
}
