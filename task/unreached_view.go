package task

// UnreachedGrace is how long tasks may fail to reach their handler in a working system, for example
// while the handler restarts.
const UnreachedGrace = 60 * second

// UnreachedTasks describes the tasks of a queue that cannot reach their handler. It is the zero
// value if there are none.
type UnreachedTasks struct {
	ID       ID   // the task that has failed to reach it for the longest time
	Since    Time // its Unreached.Since
	OldestAt Time // the earliest enqueue time among the tasks
}

// UnreachedTasks returns the tasks of a queue that cannot reach their handler, except those that
// are held. It examines at most maxLanesSeen tasks; beyond that, the result describes an arbitrary
// sample. now may be later than the time of the last entry.
//
// A task keeps its Unreached until its next outcome, which may come long after the handler has
// recovered. So a pending task does not count once a later lease has reached the handler, or while
// the queue runs tasks and no delivery has failed within UnreachedGrace. A running task counts only
// at the start of its attempt, so that a retry does not interrupt an outage that has already
// outlasted UnreachedGrace.
func (v View) UnreachedTasks(queue string, now Time) (found UnreachedTasks) {
	q, ok := v.m.queueNames[queue]
	if !ok {
		return found
	}

	var pending UnreachedTasks // added to found only if the handler still appears to be down
	failedRecently := false
	examined := 0
	for slot, since := range q.unreached.since {
		examined++
		if examined > maxLanesSeen {
			break
		}
		rec := v.m.tasks.At(slot)
		extra := v.m.tasks.extra(rec)
		leasedRecently := now-extra.started < UnreachedGrace
		if leasedRecently && rec.state != Running {
			failedRecently = true
		}
		if _, held := v.HoldOn(rec.id); held {
			continue
		}

		task := UnreachedTasks{ID: rec.id, Since: since, OldestAt: rec.enqueued}
		outlastedGrace := extra.started-since >= UnreachedGrace
		switch {
		case rec.state == Scheduled:
			found.add(task)
		case rec.state == Running && leasedRecently && outlastedGrace:
			found.add(task)
		case rec.state == Pending && extra.token > q.unreached.reached:
			pending.add(task)
		}
	}

	appearsDown := failedRecently || q.live[Running] == 0
	if appearsDown && pending.ID != 0 {
		found.add(pending)
	}
	return found
}

// add merges the description of further tasks into u. A tie goes to the lower ID, so the result
// does not depend on the order of the calls.
func (u *UnreachedTasks) add(other UnreachedTasks) {
	if u.ID == 0 {
		*u = other
		return
	}
	if other.Since < u.Since || (other.Since == u.Since && other.ID < u.ID) {
		u.ID = other.ID
		u.Since = other.Since
	}
	u.OldestAt = min(u.OldestAt, other.OldestAt)
}
