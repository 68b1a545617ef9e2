package task

// deadLetterExpiry deletes the dead letters that have outlived their queue's DeadLetterRetention.
// It makes passes over the live tasks, which costs a dead letter no memory and lets a new setting
// apply to the existing ones.
type deadLetterExpiry struct {
	due    Time // when the next pass starts, or 0 if none is needed
	cursor ID   // the task at which the current pass continues, or 0 between passes
}

// expirySlack returns how long a dead letter may outlive its retention, so that one pass deletes
// many.
func expirySlack(retention Duration) Duration { return max(retention/100, second) }

// expiresAt returns when a dead letter's retention ends, or 0 if it is kept. Members of workflows
// and batches are kept, because deleting them would change the outcome of their group.
func (m *Machine) expiresAt(r *record) Time {
	retention := m.queueOf(r).settings.DeadLetterRetention
	if retention == 0 || r.flags&(flagWorkflow|flagBatch|flagJoined) != 0 {
		return 0
	}
	return after(m.tasks.extra(r).at, retention)
}

// isStillNeeded reports whether another task depends on an expired dead letter: a retry of a live
// parent also retries its dead children.
func (m *Machine) isStillNeeded(r *record) bool {
	return r.flags&flagChild != 0 && m.index.get(m.spawnerOf(r)) != 0
}

// watch plans a pass for a dead letter that is new in its queue, or that the current pass has kept.
func (e *deadLetterExpiry) watch(m *Machine, r *record) {
	if at := m.expiresAt(r); at != 0 {
		e.plan(after(max(at, m.now), expirySlack(m.queueOf(r).settings.DeadLetterRetention)))
	}
}

// plan makes the next pass start no later than at.
func (e *deadLetterExpiry) plan(at Time) {
	if e.due == 0 || at < e.due {
		e.due = at
	}
}

// step starts or continues a pass, within the limits of one Tick.
func (e *deadLetterExpiry) step(m *Machine) {
	if e.cursor == 0 && e.due != 0 && e.due <= m.now {
		e.cursor = 1
		e.due = 0
	}
	if e.cursor == 0 {
		return
	}
	from := e.cursor - 1
	scan := m.bounds.scan
	limit := min(m.budget, maxPurgeStep)
	planned := 0
	var expired []ID
	e.cursor = 0
	m.index.between(from, 0, false, func(id ID, s slot) bool {
		if scan == 0 || len(expired) >= limit || !m.mayWork(planned) {
			e.cursor = id
			return false
		}
		scan--
		if m.summaryIndex.at(s).state() != DeadLetter {
			return true
		}
		r := m.tasks.at(s)
		if at := m.expiresAt(r); at == 0 || at > m.now || m.isStillNeeded(r) {
			e.watch(m, r)
		} else {
			expired = append(expired, id)
			planned += m.transitionBytes(r, None)
		}
		return true
	})
	m.budget -= len(expired)
	for _, id := range expired {
		if s := m.index.get(id); s != 0 {
			_ = m.delete(s, m.tasks.at(s), DeadLetter) // refused only if an earlier deletion has changed the task
		}
	}
}

// rewind plans a pass for the end of a rewind, which changes when the dead letters expire.
func (e *deadLetterExpiry) rewind(to Time) {
	if *e != (deadLetterExpiry{}) {
		e.plan(to)
	}
}

func (e *deadLetterExpiry) append(b []byte) []byte {
	b = appendInt(b, e.due)
	return appendUint(b, uint64(e.cursor))
}

func (e *deadLetterExpiry) read(r *reader) {
	e.due = r.int()
	e.cursor = ID(r.uint())
	if e.due < 0 || *e == (deadLetterExpiry{}) {
		r.fail()
	}
}
