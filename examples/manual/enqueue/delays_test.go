package enqueue

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region delay
type Remind struct {
	User int `json:"user"`
}

func (Remind) Kind() string { return "remind" }

// #endregion

func TestDelayStartTimeAndTimeToLive(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region delay
	receipt, err := c.Enqueue(ctx, Remind{User: 7}, client.Delay(10*time.Minute))
	// #endregion
	fixture.Check(t, err)
	info := stored(t, c, receipt.ID)
	fixture.Equal(t, "delay", info.RunAt.Sub(info.EnqueuedAt), 10*time.Minute)

	// #region at
	at := time.Date(2030, time.January, 31, 8, 0, 0, 0, time.UTC)
	receipt, err = c.Enqueue(ctx, Remind{User: 7}, client.RunAt(at))
	// #endregion
	fixture.Check(t, err)
	if info = stored(t, c, receipt.ID); at.After(info.EnqueuedAt) {
		fixture.Equal(t, "start time", info.RunAt.UTC(), at)
	}

	// #region reschedule
	err = c.Reschedule(ctx, receipt.ID, client.Schedule{Delay: time.Hour})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "new delay", time.Until(stored(t, c, receipt.ID).RunAt).Round(time.Hour), time.Hour)

	// #region ttl
	receipt, err = c.Enqueue(ctx, Remind{User: 7}, client.TTL(5*time.Minute))
	// #endregion
	fixture.Check(t, err)
	info = stored(t, c, receipt.ID)
	fixture.Equal(t, "time to live", info.ExpiresAt.Sub(info.EnqueuedAt), 5*time.Minute)
}
