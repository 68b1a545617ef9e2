package enqueue

import (
	"errors"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region id
type Ship struct {
	Order int `json:"order"`
}

func (Ship) Kind() string { return "ship" }

// #endregion

func TestRepeatedRequestIDGetsTheSavedResponse(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region id
	once := client.WithRequestID(ctx, "ship-4711")
	receipt, err := c.Enqueue(once, Ship{Order: 4711})
	for errors.Is(err, client.ErrUnknownOutcome) && ctx.Err() == nil {
		receipt, err = c.Enqueue(once, Ship{Order: 4711})
	}
	// #endregion
	fixture.Check(t, err)
	other, err := c.Enqueue(client.WithRequestID(ctx, "ship-4711"), Ship{Order: 1})
	fixture.Check(t, err)
	fixture.Equal(t, "task of a different request with the same ID", other.ID, receipt.ID)
	_, err = c.Enqueue(once, Ship{Order: 1})
	wantError(t, err, client.ErrConflict)
}
