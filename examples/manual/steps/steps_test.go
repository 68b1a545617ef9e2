package steps_test

import (
	"context"
	"testing"

	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// #region run
type Order struct{ ID int }

func (Order) Kind() string { return "order" }

func checkout(ctx context.Context, _ *worker.Task[Order]) error {
	amount, err := steps.Run(ctx, "quote", quote)
	if err != nil {
		return err
	}
	return steps.Exec(ctx, "pay", func(ctx context.Context) error { // a step without a value
		return pay(amount, steps.IdempotencyKey(ctx, "pay"))
	})
}

// #endregion

func TestStepsAreRecorded(t *testing.T) {
	t.Parallel()
	r := workertest.Run(t, checkout, Order{})
	fixture.Equal(t, "outcome", r.Kind, worker.Completed)
	fixture.Equal(t, "journal", names(r.Steps), "quote pay")
}

func TestFixedNameInALoopMakesADeadLetter(t *testing.T) {
	t.Parallel()
	c := serve(t, func(ctx context.Context, _ *worker.Task[Order]) error {
		for range 2 {
			_ = steps.Exec(ctx, "mail", remind) // ignoring the error does not help
		}
		return nil
	})
	receipt, err := c.Enqueue(t.Context(), Order{})
	fixture.Check(t, err)
	fixture.Equal(t, "state", ended(t, c, receipt.ID).State, "dead_letter")
}
