package steps_test

import (
	"context"
	"errors"
	"testing"

	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

func TestRepairs(t *testing.T) {
	t.Parallel()
	c, ctx := serve(t, func(ctx context.Context, _ *worker.Task[Order]) error {
		return steps.Exec(ctx, "pay", func(context.Context) error { return errors.New("declined") }, steps.MaxAttempts(1))
	}), t.Context()
	receipt, err := c.Enqueue(ctx, Order{})
	fixture.Check(t, err)
	id := ended(t, c, receipt.ID).ID
	// #region repair
	journal, err := c.Steps(ctx, id)
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "journal", names(journal), "pay")
	// #region repair
	id, err = c.RetryFromStep(ctx, id, "pay") // or RetryOnlyStep
	// #endregion
	fixture.Check(t, err)
	ended(t, c, id)
	// #region complete
	err = c.CompleteStep(ctx, id, "pay", "ch_1")
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "state", ended(t, c, id).State, "completed")
}
