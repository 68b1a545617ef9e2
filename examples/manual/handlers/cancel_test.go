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

// #region notice
type Export struct{ Pages int }

func (Export) Kind() string { return "export" }

func export(ctx context.Context, t *worker.Task[Export]) error {
	for range t.Args.Pages {
		if ctx.Err() != nil {
			return context.Cause(ctx) // worker.ErrCancelled
		}
		time.Sleep(100 * time.Millisecond) // export one page
	}
	return nil
}

// #endregion

func TestCompletedTaskCannotBeCancelled(t *testing.T) {
	t.Parallel()
	c := fixture.Client(t)
	w := fixture.Worker(t, c)
	worker.Handle(w, export)
	fixture.Run(t, w)
	receipt, err := c.Enqueue(t.Context(), Export{})
	fixture.Check(t, err)
	waitFor(t, c, receipt.ID, client.Completed)
	_, err = c.Cancel(t.Context(), receipt.ID)
	if !errors.Is(err, client.ErrState) {
		t.Errorf("got %v, want %v", err, client.ErrState)
	}
}

func TestHandlerNoticesCancellation(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	started, ended := make(chan struct{}), make(chan error, 1)
	w := fixture.Worker(t, c)
	worker.Handle(w, func(ctx context.Context, t *worker.Task[Export]) error {
		close(started)
		ended <- export(ctx, t)
		return nil
	})
	fixture.Run(t, w)
	receipt, err := c.Enqueue(ctx, Export{Pages: 600})
	fixture.Check(t, err)
	<-started
	// #region cancel
	_, err = c.Cancel(ctx, receipt.ID)
	// #endregion
	fixture.Check(t, err)
	if got := <-ended; !errors.Is(got, worker.ErrCancelled) {
		t.Errorf("got %v, want %v", got, worker.ErrCancelled)
	}
	waitFor(t, c, receipt.ID, client.Cancelled)
}
