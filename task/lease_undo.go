package task

// leaseUndo keeps what is needed to undo the leases of running tasks, for OutcomeUnstarted.
//
// Invariants:
//   - A running task keeps the order that it had when it was pending. The order is 0 if the lease was granted below LevelUnstarted, and
//     such a lease cannot be undone.
//   - before has only running tasks, and no zero values. The first lease of a task without an expiry usually needs no entry.
type leaseUndo struct {
	before map[ID]beforeLease
	// inProgress is set while undoLease changes a task's state. The lease then counts as no run and no slot time.
	inProgress bool
	// unreserved is also set if the task was not reserved before its lease. It must not now wait for the worker that has returned it.
	unreserved bool
}

// beforeLease holds the fields of a pending task that its lease overwrites.
type beforeLease struct {
	token    uint64
	started  Time
	expires  Time
	basis    runBasis
	holds    bool // flagHolds
	reserved bool // for the worker of its sticky key
}

func (p beforeLease) append(b []byte) []byte {
	b = appendUint(b, p.token)
	b = appendInt(b, p.started)
	b = appendInt(b, p.expires)
	b = append(b, byte(p.basis))
	b = appendBool(b, p.holds)
	return appendBool(b, p.reserved)
}

func (p *beforeLease) read(r *reader) {
	p.token = r.uint()
	p.started = r.int()
	p.expires = r.int()
	p.basis = runBasis(r.byteMax(byte(basisBackoff)))
	p.holds = r.bool()
	p.reserved = r.bool()
}

func (u *leaseUndo) remember(id ID, p beforeLease) {
	if p == (beforeLease{}) {
		return
	}
	if u.before == nil {
		u.before = map[ID]beforeLease{}
	}
	u.before[id] = p
}

// prepareUndo is called for a task that has left its lane, before its lease is recorded.
func (m *Machine) prepareUndo(r *record) {
	if m.level < LevelUnstarted {
		r.order = 0
		return
	}
	x := m.tasks.extra(r)
	m.undo.remember(r.id, beforeLease{
		token:    x.token,
		started:  x.started,
		expires:  x.expires,
		basis:    x.basis,
		holds:    r.flags&flagHolds != 0,
		reserved: x.at != 0,
	})
}

// canUndo reports whether a lease can be undone. Steps and progress reports prove that the handler did start.
func (m *Machine) canUndo(r *record, o *Outcome) bool {
	return r.order != 0 && !o.UsedSteps && m.lastProgress(r) == m.tasks.extra(r).started
}

// undoLease restores the fields that a task had before its lease, and returns its new state. Its fair key does not get its turn back.
func (m *Machine) undoLease(s slot, r *record) State {
	before := m.undo.before[r.id]
	m.undo.inProgress = true
	m.undo.unreserved = !before.reserved

	m.refundRates(r)
	m.leave(s, r)
	if !before.holds {
		m.releaseSingleton(r, None)
	}
	x := m.tasks.extend(r)
	x.attempt--
	x.at = 0
	x.token = before.token
	x.started = before.started
	x.expires = before.expires
	x.basis = before.basis
	m.transit(s, r, Pending)

	m.undo.inProgress = false
	m.undo.unreserved = false
	if x.token == 0 && x.expires != 0 && x.expires <= m.now { // a Lease could take the task before the next Tick
		return m.expireTask(s, r)
	}
	return Pending
}

// refundRates returns the tokens that chargeLease took for a running task. Vacating the slot then reopens its fair key.
func (m *Machine) refundRates(r *record) {
	q := m.queueOf(r)
	if q.limit != 0 {
		q.limit.refund(q.settings.Rate)
		m.limitQueue(q)
	}
	if t := m.fairKeyOf(q, m.keysOf(r)); t.limit != 0 {
		t.limit.refund(t.rate(q))
		m.touchFairKey(t)
	}
}
