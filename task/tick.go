package task

import "slices"

// tick performs the work that is due, in this order: dependents of ended parents, abandoned children, task timers, purges, queued schedule
// ticks, workflow and batch cancellations, callbacks and expiries. It makes at most maxTransitions transitions. If work remains, another
// Tick is due immediately.
func (m *Machine) tick() Result {
	if m.suspended() {
		return Result{}
	}
	m.stepCascades()
	m.stepAbandoned()
	m.stepTimers()
	for len(m.purges) > 0 && m.budget > 0 && m.stepPurge() {
	}
	m.stepSchedules()
	for len(m.workflows.cancelling) > 0 && m.budget > 0 && m.stepWorkflowCancel() {
	}
	for len(m.batches.cancelling) > 0 && m.budget > 0 && m.stepBatchCancel() {
	}
	m.stepCallbacks(m.bounds.transitions) // before the alarms, which may drop batches
	m.stepAlarms()
	m.requests.expire(m.now, m.bounds.requests)
	m.trimAudit()
	return Result{}
}

func (m *Machine) stepTimers() {
	for m.budget > 0 {
		t, ok := m.timers.next()
		if !ok || t.at > m.now {
			return
		}
		m.budget--
		m.fire(t.slot, m.tasks.at(t.slot))
	}
}

// fire handles a task's due timer.
func (m *Machine) fire(s slot, r *record) {
	x := m.tasks.extra(r)
	switch {
	case m.sweep(s, r):
	case x.reason.Suspended():
		m.expireEntries(s, r)
		m.resumeIfReady(s, r)
	case r.state == Running:
		m.timedOut(s, r)
	case x.expires != 0 && x.token != 0 && m.level >= levelTTLEndsAtLease: // it was leased before the cluster reached that level
		m.touch(s, r)
		m.tasks.extend(r).expires = 0
		m.timers.set(s, m.tasks.deadline(r))
	case x.expires != 0 && x.expires <= m.now:
		m.toDeadLetter(s, r, ReasonExpired)
	case r.state == Pending:
		m.unreserve(s, r)
	default:
		m.toPending(s, r)
	}
}

// NextTimer returns the state time at which the next Tick is due, which may be in the past. It returns false if no Tick is needed, as while
// the cluster is suspended.
func (m *Machine) NextTimer() (Time, bool) {
	if m.suspended() {
		return 0, false
	}
	if len(m.cascades)+len(m.abandoned) > 0 || len(m.purges) > 0 || len(m.schedules.wakes) > 0 || len(m.workflows.cancelling) > 0 ||
		len(m.batches.cancelling) > 0 || len(m.batches.due) > 0 || len(m.batches.queuesWithSpace) > 0 {
		return m.now, true
	}
	var next []Time
	if t, ok := m.timers.next(); ok {
		next = append(next, t.at)
	}
	if len(m.alarms) > 0 {
		next = append(next, m.alarms[0].at)
	}
	if len(m.wakes) > 0 {
		next = append(next, m.wakes[0].at)
	}
	if at, ok := m.requests.next(); ok {
		next = append(next, at)
	}
	if at, ok := m.audit.next(); ok {
		next = append(next, at)
	}
	if len(next) == 0 {
		return 0, false
	}
	return slices.Min(next), true
}
