package enqueue

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region unique
type Invoice struct {
	Order int `json:"order"`
}

func (Invoice) Kind() string { return "invoice" }

// #endregion

func TestUniqueKeyIsHeldUntilTheTaskAndItsWindowEnd(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region unique
	receipt, err := c.Enqueue(ctx, Invoice{Order: 42},
		client.Unique("invoice:42"), client.UniqueMode(client.Return))
	// #endregion
	fixture.Check(t, err)
	_, err = c.Enqueue(ctx, Invoice{Order: 42}, client.Unique("invoice:42"))
	wantError(t, err, client.ErrConflict)

	// #region find
	info, err := c.GetByKey(ctx, "default", "invoice:42") // also WaitByKey, RescheduleByKey, CancelByKey
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "holder", info.ID, receipt.ID)
	_, err = c.CancelByKey(ctx, "default", "invoice:42")
	fixture.Check(t, err)

	_, err = c.Enqueue(ctx, Invoice{Order: 42}, client.Unique("invoice:42"), client.UniqueFor(time.Hour))
	fixture.Check(t, err)
	_, err = c.CancelByKey(ctx, "default", "invoice:42")
	fixture.Check(t, err)
	_, err = c.Enqueue(ctx, Invoice{Order: 42}, client.Unique("invoice:42"))
	wantError(t, err, client.ErrConflict)

	// Replace ignores the window of a task that has ended.
	_, err = c.Enqueue(ctx, Invoice{Order: 42}, client.Unique("invoice:42"), client.UniqueMode(client.Replace))
	fixture.Check(t, err)
}
