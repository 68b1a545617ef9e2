package loadgen

import (
	"context"
	"errors"
	"time"

	"github.com/rowlock/rowlock/client"
)

// FairnessReport describes how long a small tenant's tasks wait while a worker processes a large
// tenant's backlog.
type FairnessReport struct {
	Backlog int `json:"backlog"`
	// BacklogLeft is the backlog that remained after the small tenant's last task was picked up.
	BacklogLeft uint64 `json:"backlog_left"`
	// PickupMs is the time from Enqueue to the handler for the small tenant's tasks.
	PickupMs *Percentiles `json:"pickup_ms"`
	// ShareBound is the maximum number of tasks that can run ahead of a tenant's only task: one for
	// each other tenant, plus the tasks that the worker has already leased.
	ShareBound int `json:"share_bound"`
}

var errBacklogRanOut = errors.New("the large tenant's backlog ran out: increase --tasks or shorten --duration")

// largeFirst is the sequence number of the large tenant's first task. The small tenant's tasks are
// numbered from 0.
const largeFirst = 1 << 40

// largeTakes is the duration of each of the large tenant's tasks.
const largeTakes = 2 * time.Millisecond

// fairness measures how much a tenant with many tasks delays a tenant with few tasks and a
// different fair key.
func (b *bench) fairness(ctx context.Context) error {
	r := &FairnessReport{Backlog: or(b.Tasks, manyTasks), ShareBound: 1 + b.Concurrency}
	large := &producers{bench: b, limit: int64(r.Backlog), batch: b.Batch, first: largeFirst, options: []client.Option{client.FairKey("large")}}
	if err := b.prepare(ctx, large); err != nil {
		return err
	}
	if err := b.awaitCheckpoint(ctx); err != nil {
		return err
	}
	trips := make([]trip, int(b.Duration.Seconds()*b.Rate)+latencyWarmUp)
	if err := b.runTrips(ctx, trips, client.FairKey("small")); err != nil {
		return err
	}
	q, err := b.client.Queues().Get(ctx, b.queue)
	if err != nil {
		return err
	}
	r.BacklogLeft = q.Pending
	if r.BacklogLeft == 0 {
		return errBacklogRanOut
	}
	r.PickupMs, _ = tripTimes(trips)
	b.report.Fairness = r
	return nil
}
