package queues

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func TestHoldAndLift(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region hold
	acme := client.HoldTarget{FairKey: "acme"}
	_, err := c.Queues().Hold(ctx, "sync", acme, 20*time.Minute, "their API is down")
	// #endregion
	fixture.Check(t, err)
	// #region hold
	lifted, err := c.Queues().Lift(ctx, "sync", acme) // resumes them early
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "lifted", lifted, true)
}

func TestOneKeysLimits(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region limit
	err := c.Queues().SetKeyLimits(ctx, "sync", client.KeyLimits{FairKey: "acme", MaxRunning: 20})
	// #endregion
	fixture.Check(t, err)
	page, err := c.Queues().Keys(ctx, "sync", client.KeyQuery{})
	fixture.Check(t, err)
	fixture.Equal(t, "keys", len(page.Keys), 1)
	fixture.Equal(t, "concurrency", page.Keys[0].MaxRunning, 20)
}
