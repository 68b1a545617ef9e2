package task

import "github.com/rowlock/rowlock/task/internal/wire"

// A dead letter is a task that has failed permanently. It stays in memory so that an operator can
// inspect or retry it. This file deletes the dead letters that have outlived their queue's
// DeadLetterRetention.
//
// A dead letter has no timer. Instead, the machine makes passes over the live tasks by ascending
// ID, which costs a dead letter no memory and lets a new setting apply to the existing ones. A pass
// is spread over several Tick commands, with which the leader runs timers and deferred work. The
// next pass is planned for the earliest expiry among the dead letters that the previous pass has
// kept, and those that have been added since.

// deadLetterExpiry is the state of the passes. It is part of the replicated state.
type deadLetterExpiry struct {
	due    Time // when the next pass starts, or 0 if none is needed
	cursor ID   // the task at which the current pass continues, or 0 between passes
}

// expirySlack returns how long a dead letter may outlive its retention, so that one pass deletes
// many: 1% of the retention, and at least a second.
func expirySlack(retention Duration) Duration { return max(retention/100, second) }

// expiresAt returns when a dead letter's retention ends, or 0 if it is kept. Members of workflows
// and batches are kept, because deleting them would change the outcome of their group.
func (m *Machine) expiresAt(rec *record) Time {
	retention := m.queueOf(rec).settings.DeadLetterRetention
	inGroup := rec.flags&(flagWorkflow|flagBatch|flagJoined) != 0
	if retention == 0 || inGroup {
		return 0
	}
	diedAt := m.tasks.extra(rec).at
	return after(diedAt, retention)
}

// isStillNeeded reports whether an expired dead letter was spawned by a task that is still live. It
// is then kept, because a retry of that parent also retries its dead children.
func (m *Machine) isStillNeeded(rec *record) bool {
	if rec.flags&flagChild == 0 {
		return false
	}
	parent := m.spawnerOf(rec)
	return m.index.Get(parent) != 0
}

// watch plans a pass for a dead letter that is new in its queue, or that the current pass has kept.
func (e *deadLetterExpiry) watch(m *Machine, rec *record) {
	expiry := m.expiresAt(rec)
	if expiry == 0 {
		return
	}
	expiry = max(expiry, m.now) // one that is still needed may have expired already
	slack := expirySlack(m.queueOf(rec).settings.DeadLetterRetention)
	e.plan(after(expiry, slack))
}

// plan makes the next pass start no later than at.
func (e *deadLetterExpiry) plan(at Time) {
	if e.due == 0 || at < e.due {
		e.due = at
	}
}

// step starts or continues a pass, within the limits of one Tick.
func (e *deadLetterExpiry) step(m *Machine) {
	isDue := e.due != 0 && e.due <= m.now
	if e.cursor == 0 && isDue {
		e.cursor = 1 // the lowest ID
		e.due = 0
	}
	if e.cursor == 0 {
		return
	}

	expired := e.findExpired(m)
	m.budget -= len(expired) // the transitions that this Tick may still make
	for _, id := range expired {
		// A deletion earlier in this loop may have changed the task. Only then is the task missing,
		// or its deletion refused, so the code is ignored.
		if slot := m.index.Get(id); slot != 0 {
			_ = m.delete(slot, m.tasks.At(slot), DeadLetter)
		}
	}
}

// findExpired continues the pass, and returns the dead letters to delete in this Tick. It moves the
// cursor to the first task that it has not examined, or to 0 if the pass is complete.
func (e *deadLetterExpiry) findExpired(m *Machine) (expired []ID) {
	scansLeft := m.bounds.scan
	limit := min(m.budget, maxPurgeStep)
	plannedBytes := 0

	above := e.cursor - 1
	const below = 0 // no upper bound
	e.cursor = 0
	m.index.Between(above, below, false /* backwards */, func(id ID, slot slot) bool {
		if scansLeft == 0 || len(expired) >= limit || !m.mayWork(plannedBytes) {
			e.cursor = id
			return false
		}
		scansLeft--
		// The summary index has each task's state, and is cheaper to read than the task's record.
		if m.summaryIndex.at(slot).state() != DeadLetter {
			return true
		}

		rec := m.tasks.At(slot)
		expiry := m.expiresAt(rec)
		hasExpired := expiry != 0 && expiry <= m.now
		if !hasExpired || m.isStillNeeded(rec) {
			e.watch(m, rec)
			return true
		}
		expired = append(expired, id)
		plannedBytes += m.transitionBytes(rec, None)
		return true
	})
	return expired
}

// rewind is called when the cluster's time is set back because clocks were wrong (time_rewind.go).
// That changes when the dead letters expire, so rewind plans a pass for the new time, unless no
// pass is planned or in progress.
func (e *deadLetterExpiry) rewind(to Time) {
	if *e != (deadLetterExpiry{}) {
		e.plan(to)
	}
}

func (e *deadLetterExpiry) append(b []byte) []byte {
	b = wire.AppendInt(b, e.due)
	return wire.AppendUint(b, uint64(e.cursor))
}

// read decodes the output of append. It rejects the zero value, which is never stored.
func (e *deadLetterExpiry) read(r *reader) {
	e.due = r.Int()
	e.cursor = ID(r.Uint())
	if e.due < 0 || *e == (deadLetterExpiry{}) {
		r.Fail()
	}
}
