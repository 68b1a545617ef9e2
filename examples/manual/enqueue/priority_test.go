package enqueue

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region urgent
type ResetPassword struct {
	User int `json:"user"`
}

func (ResetPassword) Kind() string { return "reset_password" }

// #endregion

func TestPriorityAndAgingAreStored(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region urgent
	receipt, err := c.Enqueue(ctx, ResetPassword{User: 7}, client.Queue("mail"), client.Priority(9))
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "priority", stored(t, c, receipt.ID).Priority, 9)

	// #region change
	err = c.Reschedule(ctx, receipt.ID, client.Schedule{Priority: new(2)})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "new priority", stored(t, c, receipt.ID).Priority, 2)

	// #region aging
	queue, err := c.Queues().Set(ctx, "mail", client.QueueSettings{PriorityAging: 30 * time.Second})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "aging", queue.Settings.PriorityAging, 30*time.Second)
}
