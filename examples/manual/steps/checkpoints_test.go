package steps_test

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

var triedPages string

// exportPage fails once, at page 3.
func exportPage(page int) error {
	triedPages += strconv.Itoa(page)
	if triedPages == "0123" {
		return errors.New("disk full")
	}
	return nil
}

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

func TestRetryRepeatsOnlyOnePage(t *testing.T) {
	t.Parallel()
	triedPages = ""
	var journal workertest.Journal
	for range 2 {
		workertest.Run(t, export, Order{}, workertest.UseJournal(&journal))
	}
	fixture.Equal(t, "pages", triedPages, "01233456789")
}
