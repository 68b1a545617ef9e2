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

func quoteUPS(context.Context) (int, error) { return 7, nil }

func quoteDHL(ctx context.Context) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

// #region first
func choose(ctx context.Context, t *worker.Task[Order]) error {
	dhl, err1 := steps.Candidate(ctx, "dhl", quoteDHL)
	ups, err2 := steps.Candidate(ctx, "ups", quoteUPS)
	late, err3 := steps.Timer(ctx, "late", time.Minute)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	winner, err := steps.First(ctx, "carrier", []steps.Handle{dhl, ups, late})
	if err != nil {
		return err
	}
	return t.SetResult(winner.Name())
}

// #endregion

func TestFasterStepWins(t *testing.T) {
	t.Parallel()
	fixture.Equal(t, "winner", string(workertest.Run(t, choose, Order{}).Result), `"ups"`)
}
