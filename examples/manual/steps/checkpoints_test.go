package steps_test

import (
	"context"
	"testing"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// #region loop
func export(ctx context.Context, _ *worker.Task[Order]) error {
	page, err := steps.Checkpoint(ctx, "page", 0)
	for err == nil && page.Value() < 10 {
		if err = exportPage(page.Value()); err == nil {
			err = page.Save(ctx, page.Value()+1)
		}
	}
	return err
}

// #endregion

func TestCheckpointHasTheLastPage(t *testing.T) {
	t.Parallel()
	equal(t, "page", string(workertest.Run(t, export, Order{}).Steps[0].Value), "10")
}
