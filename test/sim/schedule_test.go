package sim_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

// TestOutageLeavesOneLateRun uses the settings of an imported crontab entry. Its first run outlasts the next tick.
func TestOutageLeavesOneLateRun(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		const interval = 2 * time.Minute
		p, started := c.Program("cron"), make(chan time.Time, 10)
		first := time.Now().Truncate(interval).Add(interval)
		_, err := p.Schedules().Put(t.Context(), "job", "@every 2m", client.Raw("job", []byte(`{}`)),
			client.OnOverlap(client.OverlapReplaceWaiting), client.OnMisfire(client.MisfireSkip), client.TaskOptions(client.MaxAttempts(1)))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Until(first.Add(interval + time.Second)))
		c.Leader().Kill()
		time.Sleep(time.Until(first.Add(2*interval + 90*time.Second)))
		p.Work(worker.Config{Concurrency: 4}, "job", func(ctx context.Context, task *worker.RawTask) error {
			started <- task.NominalAt
			time.Sleep(time.Minute)
			return ctx.Err()
		})
		time.Sleep(100 * time.Second)

		var states []client.State
		for task, err := range p.List(t.Context(), client.Query{Queue: "default", States: []client.State{client.Completed, client.Cancelled}}) {
			if err != nil {
				t.Fatal(err)
			}
			states = append(states, task.State)
		}
		if want := []client.State{client.Cancelled, client.Cancelled, client.Completed, client.Completed}; !slices.Equal(slices.Sorted(slices.Values(states)), want) {
			t.Errorf("got tasks %v, want %v", states, want)
		}
		if len(started) != 2 || !(<-started).Equal(first.Add(2*interval)) {
			t.Error("the runs that started are not those of the last tick of the outage and of the next tick")
		}
	})
}
