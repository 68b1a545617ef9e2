package steps_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

var errNoSuchAddress = errors.New("no such address")

// #region retry
func deliver(ctx context.Context, _ *worker.Task[Order]) error {
	return steps.Exec(ctx, "ship", ship, steps.MaxAttempts(3),
		steps.Backoff(client.BackoffPolicy{Delays: []time.Duration{time.Minute}}),
		steps.Timeout(30*time.Second), steps.Final(errNoSuchAddress))
}

// #endregion

func TestThreeAttemptsAMinuteApart(t *testing.T) {
	t.Parallel()
	fixture.Equal(t, "elapsed", workertest.Run(t, deliver, Order{}).Elapsed, 2*time.Minute)
}
