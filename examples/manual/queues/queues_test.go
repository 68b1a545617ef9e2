package queues

import (
	"errors"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func TestQueueDefaults(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region defaults
	_, err := c.Queues().Set(ctx, "mail", client.QueueSettings{MaxAttempts: 5, Timeout: time.Minute})
	// #endregion
	fixture.Check(t, err)
	receipt, err := c.Enqueue(ctx, client.Raw("send", nil), client.Queue("mail"))
	fixture.Check(t, err)
	task, err := c.Get(ctx, receipt.ID)
	fixture.Check(t, err)
	fixture.Equal(t, "attempts", task.MaxAttempts, 5)
	fixture.Equal(t, "timeout", task.Timeout, time.Minute)
}

func TestRetention(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region retention
	queue, err := c.Queues().Set(ctx, "mail", client.QueueSettings{
		Retention: 7 * 24 * time.Hour, RetentionBytes: 10 << 30,
	})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "retention", queue.Settings.Retention, 168*time.Hour)
	fixture.Equal(t, "retention size", queue.Settings.RetentionBytes, 10<<30)
}

func TestFullQueueRefusesTasks(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	_, err := c.Queues().Set(ctx, "default", client.QueueSettings{MaxTasks: 1})
	fixture.Check(t, err)
	_, err = c.Enqueue(ctx, client.Raw("send", nil))
	fixture.Check(t, err)
	_, err = c.Enqueue(ctx, client.Raw("send", nil))
	if !errors.Is(err, client.ErrQueueFull) {
		t.Errorf("second enqueue: got %v, want %v", err, client.ErrQueueFull)
	}
}
