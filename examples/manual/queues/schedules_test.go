package queues

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region put

type Report struct{ Day string }

func (Report) Kind() string { return "report" }

// #endregion

func TestScheduleFiresInItsZone(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	// #region put
	schedule, err := c.Schedules().Put(ctx, "morning", "0 9 * * mon-fri", Report{Day: "{{nominal_date}}"},
		client.InZone("Europe/Berlin"), client.TaskOptions(client.Queue("reports")))
	// #endregion
	fixture.Check(t, err)
	berlin, err := time.LoadLocation("Europe/Berlin")
	fixture.Check(t, err)
	fixture.Equal(t, "next tick", schedule.NextAt.In(berlin).Format(time.TimeOnly), "09:00:00")
	fixture.Equal(t, "overlap policy", schedule.Overlap, client.OverlapSkip)
}

func TestSyncPrunesOnlyItsPrefix(t *testing.T) {
	t.Parallel()
	c, ctx := fixture.Client(t), t.Context()
	for _, name := range []string{"shop-old", "other"} {
		_, err := c.Schedules().Put(ctx, name, "@yearly", Report{})
		fixture.Check(t, err)
	}
	// #region sync
	deleted, err := c.Schedules().Sync(ctx, []client.DeclaredSchedule{
		{Name: "shop-report", Expression: "@daily", Args: Report{Day: "{{nominal_date}}"}},
	}, client.SyncOptions{Prune: "shop-"})
	// #endregion
	fixture.Check(t, err)
	fixture.Equal(t, "deleted schedules", strings.Join(deleted, ","), "shop-old")
}
