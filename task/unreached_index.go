package task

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
func (x *unreachedIndex) set(s slot, since Time) {
	switch {
	case since != 0 && x.since == nil:
		x.since = map[slot]Time{s: since}
	case since != 0:
		x.since[s] = since
	case x.since != nil:
		delete(x.since, s)
		if len(x.since) == 0 { // a map never shrinks
			x.since = nil
		}
	}
}

// indexedSince returns the value that a task must have in its queue's index.
func (m *Machine) indexedSince(r *record) Time {
	if r.cold == 0 || r.state == DeadLetter {
		return 0
	}
	return m.coldOf(r).unreached.Since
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
	var pending UnreachedTasks
	failing := q.live[Running] == 0
	left := maxLanesSeen
	for s, since := range q.unreached.since {
		left--
		if left < 0 {
			break
		}
		r := m.tasks.at(s)
		x := m.tasks.extra(r)
		recent := now-x.started < UnreachedGrace
		failing = failing || (recent && r.state != Running)
		if _, held := m.HoldOn(r.id); held {
			continue
		}
		one := UnreachedTasks{ID: r.id, Since: since, OldestAt: r.enqueued}
		switch {
		case r.state == Scheduled, r.state == Running && recent && x.started-since >= UnreachedGrace:
			found.add(one)
		case r.state == Pending && x.token > q.unreached.reached:
			pending.add(one)
		}
	}
	if failing && pending.ID != 0 {
		found.add(pending)
	}
	return found
}

func (u *UnreachedTasks) add(o UnreachedTasks) {
	if u.ID == 0 {
		*u = o
	}
	if o.Since < u.Since || (o.Since == u.Since && o.ID < u.ID) {
		u.ID = o.ID
		u.Since = o.Since
	}
	u.OldestAt = min(u.OldestAt, o.OldestAt)
}

// unreachedIndexes checks each queue's index against its tasks.
func (c *checker) unreachedIndexes() {
	m := c.m
	indexed := 0
	counted := 0
	c.each(func(s slot, r *record) {
		if queue := m.tasks.shape(r).queue; int(queue) < len(m.queues) && m.queues[queue].unreached.since[s] != 0 {
			counted++
			c.expect("unreached tasks", r.id, "the indexed time", m.queues[queue].unreached.since[s], m.indexedSince(r))
		}
	})
	for q := range m.allQueues() {
		indexed += len(q.unreached.since)
	}
	c.expect("unreached tasks", 0, "their number", int64(indexed), int64(counted))
}
