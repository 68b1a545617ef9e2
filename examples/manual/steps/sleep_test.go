package steps_test

import (
	"context"
	"testing"
	"time"

	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// #region sleep
func followUp(ctx context.Context, _ *worker.Task[Order]) error {
	if err := steps.Sleep(ctx, "pause", 72*time.Hour); err != nil {
		return err
	}
	return steps.Exec(ctx, "remind", remind)
}

// #endregion

func TestSleepLastsThreeDays(t *testing.T) {
	t.Parallel()
	r := workertest.Run(t, followUp, Order{})
	fixture.Equal(t, "elapsed", r.Elapsed, 72*time.Hour)
	fixture.Equal(t, "journal", names(r.Steps), "pause remind")
}
