package queues

import (
	"context"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
	"github.com/rowlock/rowlock/worker"
)

func TestQueueLimits(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region running
	_, err := c.Queues().Set(ctx, "mail", client.QueueSettings{MaxRunning: 5})
	// #endregion
	fixture.Check(t, err)
	// #region rate
	queue, err := c.Queues().Set(ctx, "mail", client.QueueSettings{
		Rate: client.RateLimit{Tasks: 30, Per: time.Minute, Burst: 1},
	})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "concurrency", queue.Settings.MaxRunning, 5)
	fixture.Equal(t, "rate", queue.Settings.Rate, client.RateLimit{Tasks: 30, Per: time.Minute, Burst: 1})

	queue, err = c.Queues().Set(ctx, "mail", client.QueueSettings{}, "max_running")
	fixture.Check(t, err)
	fixture.Equal(t, "concurrency after a reset", queue.Settings.MaxRunning, 0)
}

func TestLimitsForEachKey(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region key
	queue, err := c.Queues().Set(ctx, "mail", client.QueueSettings{
		KeyMaxRunning: 2, KeyRate: client.RateLimit{Tasks: 10, Per: time.Minute},
	})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "concurrency", queue.Settings.KeyMaxRunning, 2)
	fixture.Equal(t, "rate", queue.Settings.KeyRate.Tasks, 10)
}

type SyncContact struct{ ID int }

type SyncDeal struct{ ID int }

func (SyncContact) Kind() string { return "sync_contact" }
func (SyncDeal) Kind() string    { return "sync_deal" }

func TestKindsAndWorkersShareARate(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	_, err := c.Queues().Set(ctx, "crm", client.QueueSettings{
		Rate: client.RateLimit{Tasks: 100, Per: time.Minute, Burst: 1},
	})
	if err != nil {
		panic(err)
	}
	runCRMWorker[SyncContact](t, c)
	runCRMWorker[SyncDeal](t, c)
	crm := []client.Option{client.Queue("crm")}
	receipts, err := c.EnqueueMany(ctx, []client.NewTask{
		{Args: SyncContact{ID: 7}, Options: crm},
		{Args: SyncDeal{ID: 8}, Options: crm},
	})
	fixture.Check(t, err)
	var longest time.Duration
	for _, receipt := range receipts {
		info, err := c.Wait(ctx, receipt.ID)
		fixture.Check(t, err)
		longest = max(longest, info.FinishedAt.Sub(info.EnqueuedAt))
	}
	if want := 500 * time.Millisecond; longest < want { // starts are 600 ms apart
		t.Errorf("the second task took %v, want at least %v", longest, want)
	}
}

func runCRMWorker[T client.Args](t *testing.T, c *client.Client) {
	t.Helper()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"crm": 1}})
	fixture.Check(t, err)
	worker.Handle(w, func(context.Context, *worker.Task[T]) error { return nil })
	fixture.Run(t, w)
}
