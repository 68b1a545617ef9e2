package queues

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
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
