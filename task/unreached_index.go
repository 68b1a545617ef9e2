package task

// A task is unreached while its leases end because the worker cannot pass it to its handler, for
// example because an HTTP endpoint is down (unreached.go). The task records this in its cold
// fields, the rarely used fields that must be decoded to be read. Each queue also indexes its
// unreached tasks, so that an outage can be reported without examining all tasks of the queue.

// unreachedIndex finds the tasks of a queue that cannot reach their handler. It is not part of the
// replicated state.
type unreachedIndex struct {
	// since has Unreached.Since of each task that has one, except dead letters. Each member
	// rebuilds it on loading.
	since map[slot]Time
	// reached is the highest token of a lease that is known to have reached its handler, or 0 if
	// this member has applied none.
	reached uint64
}

// set adds a task, or removes it if since is 0.
func (x *unreachedIndex) set(task slot, since Time) {
	switch {
	case since != 0 && x.since == nil:
		x.since = map[slot]Time{task: since}
	case since != 0:
		x.since[task] = since
	case x.since != nil:
		delete(x.since, task)
		if len(x.since) == 0 {
			x.since = nil // frees the memory, because a map never shrinks
		}
	}
}

// indexedSince returns the value that a task must have in its queue's index.
func (m *Machine) indexedSince(rec *record) Time {
	if rec.cold == 0 || rec.state == DeadLetter {
		return 0
	}
	return m.coldOf(rec).unreached.Since
}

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
func (m *Machine) UnreachedTasks(queue string, now Time) (found UnreachedTasks) {
	q, ok := m.queueNames[queue]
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
		rec := m.tasks.at(slot)
		extra := m.tasks.extra(rec)
		leasedRecently := now-extra.started < UnreachedGrace
		if leasedRecently && rec.state != Running {
			failedRecently = true
		}
		if _, held := m.HoldOn(rec.id); held {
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

// unreachedIndexes checks that each entry in a queue's index belongs to one of its tasks, and has
// that task's time.
func (c *checker) unreachedIndexes() {
	m := c.m
	matched := 0
	c.each(func(slot slot, rec *record) {
		number := m.tasks.shape(rec).queue
		if int(number) >= len(m.queues) {
			return // reported by tasks
		}
		if since := m.queues[number].unreached.since[slot]; since != 0 {
			matched++
			c.expect("unreached tasks", rec.id, "the indexed time", since, m.indexedSince(rec))
		}
	})

	indexed := 0
	for queue := range m.allQueues() {
		indexed += len(queue.unreached.since)
	}
	c.expect("unreached tasks", 0, "their number", int64(indexed), int64(matched))
}
