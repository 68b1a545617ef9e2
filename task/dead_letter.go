package task

// changeQueue moves a task to q without changing its state. The task must not be in a lane.
func (m *Machine) changeQueue(r *record, q *queue) {
	from := m.queueOf(r)
	from.live[r.state]--
	from.countBytes(r, r.state, None)
	m.batches.recheckWaiters(from)
	m.touchQueue(from)
	s := m.index.Get(r.id)
	at := m.timers.take(s)
	m.tasks.reshape(r, func(s *shape) { s.queue = q.number })
	m.timers.set(s, at)
	q.live[r.state]++
	m.updateSummary(s, r, r.state)
	q.unreached.set(s, from.unreached.since[s])
	if from != q {
		from.unreached.set(s, 0)
	}
	q.countBytes(r, None, r.state)
	m.touchQueue(q)
	m.emitMoved(r, from)
	if r.state == DeadLetter {
		m.expiry.watch(m, r)
	}
}

// moveToDeadLetterQueue moves a new dead letter to q's dead letter queue, if q has one. The task is
// moved only once, even if that queue has a dead letter queue of its own. The task's unique key has
// already been released, and the key's window continues in q.
func (m *Machine) moveToDeadLetterQueue(r *record, q *queue) {
	name := q.settings.DeadLetterQueue
	if name == "" || name == q.name {
		return
	}
	c := m.coldOf(r)
	c.origin = q.name
	m.setCold(r, c)
	m.changeQueue(r, m.queueNames[name])
}

// returnToOrigin moves a retried dead letter back to the queue in which it died, and reports
// whether it moved. The caller must store c.
func (m *Machine) returnToOrigin(r *record, c *cold) bool {
	if c.origin == "" {
		return false
	}
	q, code := m.queueFor(c.origin) // recreates the queue if it was deleted
	c.origin = ""
	if code != OK {
		return false
	}
	m.changeQueue(r, q)
	return true
}

// clearOrigin makes a dead letter stay in its current queue when it is retried. An explicit move
// overrides the origin.
func (m *Machine) clearOrigin(r *record) {
	if r.state != DeadLetter || r.cold == 0 {
		return
	}
	if c := m.coldOf(r); c.origin != "" {
		m.deadHolders.remove(m, r)
		c.origin = ""
		m.setCold(r, c)
		m.deadHolders.add(m, r)
	}
}
