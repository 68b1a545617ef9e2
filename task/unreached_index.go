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

// move gives the entry of a task, if it has one, to its new slot.
func (x *unreachedIndex) move(from, to slot) {
	if since := x.since[from]; since != 0 {
		x.since[to] = since
		delete(x.since, from)
	}
}

// indexedSince returns the value that a task must have in its queue's index.
func (m *Machine) indexedSince(rec *record) Time {
	if rec.cold == 0 || rec.state == DeadLetter {
		return 0
	}
	return m.coldOf(rec).unreached.Since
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
