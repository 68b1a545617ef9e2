package task

import "github.com/rowlock/rowlock/task/internal/wire"

// leaseUndo keeps what is needed to undo the leases of running tasks, for OutcomeUnstarted.
//
// Invariants:
//   - A running task keeps the order that it had when it was pending. The order is 0 if the lease
//     was granted below LevelUnstarted, and such a lease cannot be undone.
//   - before has only running tasks, and no zero values. The first lease of a task without an
//     expiry usually needs no entry, unless fair keys compete in its queue.
type leaseUndo struct {
	before map[ID]beforeLease
}

// beforeLease holds the fields of a pending task that its lease overwrites.
type beforeLease struct {
	token    uint64
	started  Time
	expires  Time
	basis    runBasis
	holds    bool       // flagHoldsSingleton
	reserved bool       // for the worker of its sticky key
	place    roundPlace // of its fair key
}

// Bits of a stored beforeLease.
const (
	beforeReserved = 1 << iota
	beforeHasPlace // a roundPlace follows
)

func (p beforeLease) append(b []byte) []byte {
	b = wire.AppendUint(b, p.token)
	b = wire.AppendInt(b, p.started)
	b = wire.AppendInt(b, p.expires)
	b = append(b, byte(p.basis))
	b = wire.AppendBool(b, p.holds)

	var flags byte
	if p.reserved {
		flags |= beforeReserved
	}
	if p.place == (roundPlace{}) {
		return append(b, flags)
	}
	b = append(b, flags|beforeHasPlace)
	b = wire.AppendInt(b, p.place.turn)
	return wire.AppendUint(b, uint64(p.place.used))
}

func (p *beforeLease) read(r *reader) {
	p.token = r.Uint()
	p.started = r.Int()
	p.expires = r.Int()
	p.basis = runBasis(r.ByteMax(byte(basisBackoff)))
	p.holds = r.Bool()

	flags := r.ByteMax(beforeReserved | beforeHasPlace)
	p.reserved = flags&beforeReserved != 0
	if flags&beforeHasPlace == 0 {
		return
	}
	p.place.turn = r.Int()
	p.place.used = r.Uint16()
	if p.place == (roundPlace{}) {
		r.Fail()
	}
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

// prepareUndo is called for a task that has left its lane, before its lease is recorded. place is
// where its fair key stood before it was charged.
func (m *Machine) prepareUndo(rec *record, place roundPlace) {
	if m.level < LevelUnstarted {
		rec.order = 0
		return
	}
	if m.level < levelUndoKeepsTurn {
		place = roundPlace{}
	}

	extra := m.tasks.extra(rec)
	m.undo.remember(rec.id, beforeLease{
		token:    extra.token,
		started:  extra.started,
		expires:  extra.expires,
		basis:    extra.basis,
		holds:    rec.flags&flagHoldsSingleton != 0,
		reserved: extra.at != 0,
		place:    place,
	})
}

// canUndo reports whether a lease can be undone. Steps and progress reports prove that the handler
// did start.
func (m *Machine) canUndo(rec *record, outcome *Outcome) bool {
	return rec.order != 0 && !outcome.UsedSteps && m.lastProgress(rec) == m.tasks.extra(rec).started
}

// undoLease restores the fields that a task had before its lease, and returns its new state. Its
// fair key is charged no slot time.
func (m *Machine) undoLease(slot slot, rec *record) State {
	before := m.undo.before[rec.id]

	m.refundRates(rec)
	m.touch(slot, rec)
	m.leaveRunning(slot, rec)
	if !before.holds {
		m.releaseSingleton(rec, None)
	}
	extra := m.tasks.extend(rec)
	extra.attempt--
	extra.at = 0
	extra.token = before.token
	extra.started = before.started
	extra.expires = before.expires
	extra.basis = before.basis
	m.transitBack(slot, rec, before.reserved)
	if m.level >= levelUndoKeepsTurn {
		m.restorePlace(rec, before.place)
	}

	// Expire the task now, because a Lease could take it before the next Tick.
	if m.isExpired(rec) {
		return m.expireTask(slot, rec)
	}
	return Pending
}

// restorePlace moves the fair key of a pending task back to a place in the round, unless it has an
// earlier one. After several of its leases are undone, in any order, a key thus stands where it did
// before the first.
func (m *Machine) restorePlace(rec *record, place roundPlace) {
	key := m.fairKeyOf(m.queueOf(rec), m.keysOf(rec))
	if !place.precedes(key.roundPlace) {
		return
	}
	key.roundPlace = place
	m.touchFairKey(key)
	m.updateShares(key)
}

// refundRates returns the tokens that chargeLease took for a running task. Vacating the slot then
// reopens its fair key.
func (m *Machine) refundRates(rec *record) {
	queue := m.queueOf(rec)
	if queue.limit != 0 {
		queue.limit.refund(queue.settings.Rate, m.costOf(rec))
		m.limitQueue(queue)
	}
	if t := m.fairKeyOf(queue, m.keysOf(rec)); t.limit != 0 {
		t.limit.refund(t.rate(queue), m.costOf(rec))
		m.touchFairKey(t)
	}
}
