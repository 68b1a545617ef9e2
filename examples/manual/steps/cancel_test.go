package steps_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// #region undo
func purchase(ctx context.Context, _ *worker.Task[Order]) error {
	err := steps.Exec(ctx, "charge", charge)
	if err == nil {
		err = steps.Exec(ctx, "ship", ship, steps.MaxAttempts(5))
	}
	_, failed := errors.AsType[*steps.StepFailedError](err)
	if failed || errors.Is(err, steps.ErrTaskCancelled) {
		undo := func() error { return steps.Exec(ctx, "refund", refund) }
		if err := steps.Shield(ctx, undo); err != nil {
			return err
		}
	}
	return err
}

// #endregion

func TestFailureIsRefunded(t *testing.T) {
	t.Parallel()
	fixture.Equal(t, "journal", names(workertest.Run(t, purchase, Order{}).Steps), "charge ship refund")
}

func TestCancellationIsRefunded(t *testing.T) {
	t.Parallel()
	r := workertest.Run(t, purchase, Order{}, workertest.CancelAfter(time.Second, 10*time.Minute))
	fixture.Equal(t, "cancelled", r.Cancelled, true)
	fixture.Equal(t, "last step", r.Steps[len(r.Steps)-1].Name, "refund")
}
