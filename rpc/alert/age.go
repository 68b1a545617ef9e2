package alert

import (
	"cmp"
	"time"

	"github.com/rowlock/rowlock/task"
)

// oldestAge returns the age of a queue's oldest task that is pending or cannot reach its handler,
// or 0. limit is the alert's threshold, in seconds. An age includes the task's delay, so a handler
// gets task.UnreachedGrace to restart, unless the threshold is lower.
func (k *Keeper) oldestAge(q *task.QueueMeter, limit float64, now time.Time) time.Duration {
	oldest := cmp.Or(q.OldestAt, now.UnixMicro())
	var u task.UnreachedTasks
	if q.HasUnreached {
		k.node.Inspect(func(state task.View) { u = state.UnreachedTasks(q.Name, now.UnixMicro()) })
	}
	if u.ID != 0 && now.UnixMicro()-u.Since >= min(task.UnreachedGrace, task.Duration(limit*1e6)) {
		oldest = min(oldest, u.OldestAt)
	}
	return now.Sub(time.UnixMicro(oldest))
}
