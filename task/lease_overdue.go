package task

// A timeout normally ends a lease at once, so that a dead worker delays its tasks little. But the
// attempt then counts as a failure, whatever has become of the worker. That is wrong in two cases:
//
//   - The task allows one worker death. A retry would start it again, although its worker has died.
//   - The attempt is the last, and the worker died before it started the task, which would become a
//     dead letter without having run.
//
// Such a lease becomes overdue instead. It accepts no more writes, and lasts until the worker's fate
// is known:
//
//   - If the worker answers, with an outcome or a heartbeat, the attempt has timed out. For a
//     heartbeat, the leader proposes the outcome.
//   - If the session ends first, the lease ends as if the task had no timeout.
//
// Only the leader knows which starts were reported. Every last attempt therefore becomes overdue,
// and the leader at once ends those that it knows to have started; see Effects.Overdue.
//
// Invariant: a running task with a timeout is overdue exactly while it has no deadline.

// isOverdue reports whether a task's lease has outlasted its timeout.
func (s *slab) isOverdue(rec *record) bool {
	return rec.state == Running && s.extra(rec).at == 0 && s.shape(rec).timeout > 0
}

// allowsOneDeath reports whether a task is quarantined at its first worker death.
func (s *slab) allowsOneDeath(rec *record) bool { return s.shape(rec).maxDeaths == 1 }

// reachTimeout handles the timer of a running task.
func (m *Machine) reachTimeout(slot slot, rec *record) {
	mayHideDeath := m.tasks.allowsOneDeath(rec) || m.isLastAttempt(rec)
	if m.level < levelOverdueLeases || !mayHideDeath {
		m.timedOut(slot, rec)
		return
	}

	session := m.sessions.all[rec.owner]
	m.touch(slot, rec)
	m.tasks.setAt(rec, 0)
	m.timers.set(slot, m.deadline(rec))
	session.overdue++

	if !m.tasks.allowsOneDeath(rec) {
		lease := LeaseRef{ID: rec.id, Token: m.tasks.extra(rec).token}
		m.effects.Overdue = append(m.effects.Overdue, StopRequest{Session: session.id, Lease: lease})
	}
}

// confirmsTimeout reports whether an outcome ends an overdue lease as timed out. It does not if the
// handler was never called, or if the leader takes the lease back without having heard of it.
func (o *Outcome) confirmsTimeout() bool {
	return o.Kind != OutcomeUnstarted && o.Revoke != RevokedUnlisted
}
