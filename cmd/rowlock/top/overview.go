package top

import (
	"cmp"
	"slices"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// overview summarizes a cluster's activity. It is also the JSON and YAML output.
type overview struct {
	At      time.Time `json:"at"`
	Leader  string    `json:"leader"`
	Members int       `json:"members"`
	// The rates cover the last minute.
	EnqueuedPerSecond  float64 `json:"enqueued_per_second"`
	CompletedPerSecond float64 `json:"completed_per_second"`

	Pending              uint64  `json:"pending"`
	OldestPendingSeconds float64 `json:"oldest_pending_seconds"`
	Running              uint64  `json:"running"`
	Scheduled            uint64  `json:"scheduled"`
	DeadLetters          uint64  `json:"dead_letters"`
	// The counts cover the last hour, and Failed is a subset of Ended. The durations come from the
	// most recent step that had any attempts.
	Ended            uint64  `json:"ended_attempts"`
	Failed           uint64  `json:"failed_attempts"`
	NewDeadLetters   uint64  `json:"new_dead_letters"`
	WaitedP95Seconds float64 `json:"waited_p95_seconds"`
	RanMedianSeconds float64 `json:"ran_median_seconds"`
	RanP95Seconds    float64 `json:"ran_p95_seconds"`
	Queues           []queue `json:"queues"`

	activity *rowlockv1.GetActivityResponse // for the charts
}

// queue is a row of the queue table.
type queue struct {
	Name                 string  `json:"name"`
	Pending              uint64  `json:"pending"`
	OldestPendingSeconds float64 `json:"oldest_pending_seconds"`
	Running              uint64  `json:"running"`
	Scheduled            uint64  `json:"scheduled"`
	DeadLetters          uint64  `json:"dead_letters"`
	Workers              uint32  `json:"workers"`
	Paused               bool    `json:"paused,omitempty"`
	Held                 *uint64 `json:"held,omitempty"` // nil if the queue has no holds
}

// newOverview computes the overview in the same way as the dashboard.
func newOverview(now time.Time, status *rowlockv1.GetStatusResponse, a *rowlockv1.GetActivityResponse, queues []*rowlockv1.Queue) *overview {
	o := &overview{
		At: now.UTC().Truncate(time.Millisecond), Leader: status.GetLeaderId(), Members: len(status.GetMembers()), activity: a,
		EnqueuedPerSecond: ratePerSecond(a, a.GetEnqueued()), CompletedPerSecond: ratePerSecond(a, a.GetCompleted()),
		Ended: sum(a.GetEnded()), Failed: sum(a.GetFailedAttempts()), NewDeadLetters: sum(a.GetDeadLettered()), Queues: []queue{},
	}
	o.WaitedP95Seconds = latest(a.GetWaitedP95Seconds(), a.GetStarted())
	o.RanMedianSeconds = latest(a.GetRanMedianSeconds(), a.GetEnded())
	o.RanP95Seconds = latest(a.GetRanP95Seconds(), a.GetEnded())
	for _, q := range queues {
		line := queue{
			Name: q.GetName(), Pending: q.GetPending(), Running: q.GetRunning(), Scheduled: q.GetScheduled(), DeadLetters: q.GetDeadLetter(),
			Workers: q.GetWorkers(), Paused: q.GetPaused(), Held: q.Held,
		}
		if at := q.GetOldestPendingAt(); at != nil {
			line.OldestPendingSeconds = max(now.Sub(at.AsTime()).Truncate(time.Millisecond).Seconds(), 0)
		}
		o.Pending += line.Pending
		o.Running += line.Running
		o.Scheduled += line.Scheduled
		o.DeadLetters += line.DeadLetters
		o.OldestPendingSeconds = max(o.OldestPendingSeconds, line.OldestPendingSeconds)
		o.Queues = append(o.Queues, line)
	}
	slices.SortStableFunc(o.Queues, func(a, b queue) int {
		return cmp.Or(cmp.Compare(b.Pending, a.Pending), cmp.Compare(b.Running, a.Running), cmp.Compare(b.DeadLetters, a.DeadLetters))
	})
	return o
}

func sum(values []uint32) (total uint64) {
	for _, v := range values {
		total += uint64(v)
	}
	return total
}

// ratePerSecond returns the mean rate of a series over the last minute.
func ratePerSecond(a *rowlockv1.GetActivityResponse, values []uint32) float64 {
	if len(values) == 0 || a.GetStepSeconds() <= 0 {
		return 0
	}
	steps := lastMinute(a, len(values))
	return float64(sum(values[len(values)-steps:])) / (float64(steps) * a.GetStepSeconds())
}

// lastMinute returns the number of activity steps in a minute, but no more than of.
func lastMinute(a *rowlockv1.GetActivityResponse, of int) int {
	return min(max(int(60/a.GetStepSeconds()), 1), of)
}

// latest returns the value for the most recent step whose sample count in of is not zero.
func latest(values []float64, of []uint32) float64 {
	for i := min(len(values), len(of)) - 1; i >= 0; i-- {
		if of[i] > 0 {
			return values[i]
		}
	}
	return 0
}
