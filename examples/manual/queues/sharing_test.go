package queues

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/internal/test/eventually"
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
	fixture.Equal(t, "position of acme's task", positionOf(t, c, receipt.ID), 2)
}

// positionOf runs the exports one at a time, and returns the position of one of them, from 1.
func positionOf(t *testing.T, c *client.Client, id string) int {
	ctx := t.Context()
	_, err := c.Queues().Set(ctx, "default", client.QueueSettings{MaxRunning: 1})
	fixture.Check(t, err)
	var started atomic.Int64
	w := fixture.Worker(t, c)
	worker.Handle(w, func(_ context.Context, task *worker.Task[Export]) error { return task.SetResult(started.Add(1)) })
	fixture.Run(t, w)
	position, err := client.Result[int](ctx, c, id)
	fixture.Check(t, err)
	return position
}

func TestFairnessByTimeIsSet(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region time
	queue, err := c.Queues().Set(ctx, "default", client.QueueSettings{Fairness: client.FairnessTime})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "fairness", queue.Settings.Fairness, client.FairnessTime)
}

func TestBegunWorkOvertakesABacklog(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region begun
	_, err := c.Queues().Set(ctx, "default", client.QueueSettings{BegunFirst: true})
	// #endregion
	fixture.Check(t, err)
	backlog, err := c.EnqueueMany(ctx, []client.NewTask{{Args: Export{}}, {Args: Export{}}, {Args: Export{}}})
	fixture.Check(t, err)
	dependent, err := c.Enqueue(ctx, Export{}, client.DependsOnEnd(backlog[0].ID))
	fixture.Check(t, err)

	// A later log entry unblocks the task, so a worker that ran meanwhile could take one of the backlog first.
	_, err = c.Cancel(ctx, backlog[0].ID)
	fixture.Check(t, err)
	eventually.True(t, "the dependent task is pending", func() bool {
		info, err := c.Get(ctx, dependent.ID)
		fixture.Check(t, err)
		return info.State == client.Pending
	})
	fixture.Equal(t, "position of the dependent task", positionOf(t, c, dependent.ID), 1)
}
