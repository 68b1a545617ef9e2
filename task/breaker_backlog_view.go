package task

import "cmp"

// BreakerBacklog divides a queue's pending tasks by how its open breakers affect them. The tasks of
// a breaker soon become the oldest, so OldestPending alone would hide the problems of all others.
// Held tasks are left out.
type BreakerBacklog struct {
	// Tasks counts those that an open breaker covers, and that wait for no singleton key. It is 0
	// while the queue is paused or the cluster is suspended.
	Tasks uint64

	// The oldest task of each group.
	Behind  WaitingTask // their ordered key is held by a failed task whose breaker is open
	Covered WaitingTask // an open breaker covers them
	Other   WaitingTask

	// ProbeDue is the latest time at which the breaker of Covered allows its next probe.
	ProbeDue Time
}

// WaitingTask is a pending task, or the zero value.
type WaitingTask struct {
	ID       ID
	Since    Time // when it became pending
	enqueued Time
}

// keepOlder replaces w with a task that was enqueued earlier.
func (w *WaitingTask) keepOlder(m *Machine, rec *record) {
	if w.ID == 0 || rec.enqueued < w.enqueued || (rec.enqueued == w.enqueued && rec.id < w.ID) {
		since := cmp.Or(m.tasks.extra(rec).ready, rec.enqueued)
		*w = WaitingTask{ID: rec.id, Since: since, enqueued: rec.enqueued}
	}
}

// BreakerBacklog examines at most maxLanesSeen lanes of a queue. It returns the zero value if no
// breaker is open.
func (v View) BreakerBacklog(queueName string) (backlog BreakerBacklog) {
	queue := v.m.queueNames[queueName]
	if queue == nil || queue.breakers.open.Len() == 0 {
		return backlog
	}
	stopped := queue.mode == QueuePaused || v.m.isClusterSuspended()

	v.eachUnheldLane(queue, func(*node) bool { return true }, func(lane *node) {
		head := v.m.tasks.At(lane.head)
		switch {
		case v.m.breakers.blocksOrderedKey(v.m, lane):
			backlog.Behind.keepOlder(v.m, head)
		case v.m.breakers.covers(v.m, head):
			backlog.Covered.keepOlder(v.m, head)
			if lane.place != 0 && !stopped {
				backlog.Tasks += uint64(lane.count)
			}
		default:
			backlog.Other.keepOlder(v.m, head)
		}
	})

	if id := backlog.Covered.ID; id != 0 {
		breaker := v.m.breakers.of(v.m, v.m.tasks.At(v.m.index.Get(id)))
		afterInterval := after(breaker.activeAt, breaker.interval(breaker.activeAt))
		backlog.ProbeDue = max(breaker.pausedUntil, afterInterval)
	}
	return backlog
}

// covers reports whether a task's breaker is open.
func (t *breakerTable) covers(m *Machine, rec *record) bool {
	breaker := t.of(m, rec)
	return breaker != nil && breaker.isOpen()
}

// blocksOrderedKey reports whether a lane waits for a task that has failed, and whose breaker is
// open.
func (t *breakerTable) blocksOrderedKey(m *Machine, lane *node) bool {
	key := m.singletons.of(lane)
	if key == nil || key.holder == 0 || key.holder == m.tasks.At(lane.head).id {
		return false
	}
	holder := m.tasks.At(m.index.Get(key.holder))
	return holder.flags&flagErrors != 0 && t.covers(m, holder)
}
