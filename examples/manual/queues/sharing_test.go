package queues

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

// #region fair

type Export struct{ Month string }

func (Export) Kind() string { return "export" }

// #endregion

func TestFairKeyOvertakesABacklog(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	for range 3 {
		_, err := c.Enqueue(ctx, Export{}, client.FairKey("globex"))
		fixture.Check(t, err)
	}
	// #region fair
	receipt, err := c.Enqueue(ctx, Export{Month: "2026-10"}, client.FairKey("acme"))
	// #endregion
	fixture.Check(t, err)
	_, err = c.Queues().Set(ctx, "default", client.QueueSettings{MaxRunning: 1})
	fixture.Check(t, err)
	var started atomic.Int64
	w := fixture.Worker(t, c)
	worker.Handle(w, func(_ context.Context, task *worker.Task[Export]) error { return task.SetResult(started.Add(1)) })
	fixture.Run(t, w)
	position, err := client.Result[int](ctx, c, receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "position of acme's task", position, 2)
}
