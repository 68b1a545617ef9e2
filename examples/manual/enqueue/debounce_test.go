package enqueue

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region debounce
type Reindex struct {
	Rev int `json:"rev"`
}

func (Reindex) Kind() string { return "reindex" }

// #endregion

func TestDebounceKeepsTheLastPayload(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	first, err := c.Enqueue(ctx, Reindex{Rev: 7}, client.Debounce("page-7", 10*time.Second, 5*time.Minute))
	fixture.Check(t, err)
	before := stored(t, c, first.ID)
	fixture.Equal(t, "delay", before.RunAt.Sub(before.EnqueuedAt), 10*time.Second)
	time.Sleep(10 * time.Millisecond) // fixed wait: lets the server's clock advance
	// #region debounce
	receipt, err := c.Enqueue(ctx, Reindex{Rev: 8},
		client.Debounce("page-7", 10*time.Second, 5*time.Minute))
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "receipt", receipt, client.Receipt{ID: first.ID, Existing: true})
	fixture.Equal(t, "payload", string(stored(t, c, first.ID).Payload), `{"rev":8}`)
	fixture.Equal(t, "postponed", stored(t, c, first.ID).RunAt.After(before.RunAt), true)
}

func TestThrottleOutlastsTheTask(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	for _, existing := range []bool{false, true} {
		// #region throttle
		receipt, err := c.Enqueue(ctx, Reindex{Rev: 8},
			client.Unique("page-9"), client.UniqueMode(client.Return), client.UniqueFor(time.Minute))
		// #endregion
		fixture.Check(t, err)
		fixture.Equal(t, "existing", receipt.Existing, existing)
		if !existing {
			_, err = c.Delete(ctx, receipt.ID)
			fixture.Check(t, err)
		}
	}
}
