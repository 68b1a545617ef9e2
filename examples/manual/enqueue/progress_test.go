package enqueue

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region report
type Export struct{}

func (Export) Kind() string { return "export" }

func export(ctx context.Context, t *worker.Task[Export]) error {
	t.Progress(40, "400 of 1000 rows")
	fmt.Fprintln(t.Output(), "skipped row 17")
	return writeRemainingRows(ctx)
}

// #endregion

// writeRemainingRows keeps the task running until the test cancels it.
func writeRemainingRows(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestCallerReadsProgressAndOutput(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	w, err := worker.New(c, worker.Config{})
	fixture.Check(t, err)
	worker.Handle(w, export)
	fixture.Run(t, w)
	receipt, err := c.Enqueue(ctx, Export{})
	fixture.Check(t, err)
	defer c.Cancel(t.Context(), receipt.ID)
	for event, err := range c.Watch(ctx, client.WatchQuery{Progress: true, After: "oldest"}) {
		fixture.Check(t, err)
		if event.Percent == 40 {
			break
		}
	}
	// #region read
	info, err := c.Get(ctx, receipt.ID)
	if err == nil && info.Progress != nil {
		fmt.Println(info.Progress.Percent, info.Progress.Message)
	}
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "message", info.Progress.Message, "400 of 1000 rows")
	for piece, err := range c.Output(ctx, client.OutputQuery{TaskID: receipt.ID, Follow: true}) {
		fixture.Check(t, err)
		if strings.Contains(string(piece.Data), "skipped row 17") {
			return
		}
	}
	t.Error("the output ended without the handler's line")
}
