package queues

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// RowlockNoWorkers follows the queue's verdict, which ignores a schedule's deadline.
func TestQueueLacksWorkersWithinTheDeadline(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region deadline
	schedule, err := c.Schedules().Put(ctx, "nightly", "30 2 * * *", Report{},
		client.SucceedWithin(2*time.Hour))
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "deadline", schedule.Deadline, 2*time.Hour)
	_, err = c.Schedules().Trigger(ctx, "nightly")
	fixture.Check(t, err)
	schedule, err = c.Schedules().Get(ctx, "nightly")
	fixture.Check(t, err)
	fixture.Equal(t, "stored deadline", schedule.Deadline, 2*time.Hour)
	fixture.Equal(t, "schedule is unhealthy", schedule.Health.Unhealthy, false)
	queue, err := c.Queues().Get(ctx, "default")
	fixture.Check(t, err)
	fixture.Equal(t, "queue's verdict", queue.Health.Verdict, "no_worker")
}
