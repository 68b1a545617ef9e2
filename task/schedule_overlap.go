package task

import "slices"

// settleQueued treats the tick that waits as the overlap policy says now. Under allow, and where no task is in its way any more, a Tick makes its
// task; as long as the schedule is paused it waits, whatever it would make.
//
// Invariant: under skip no tick waits for a task.
func (m *Machine) settleQueued(s *schedule) {
	if s.queued.nominal == 0 || len(s.live) == 0 {
		return
	}
	switch s.policy.Overlap {
	case OverlapTerminate:
		if m.pauses(s, s.queued) {
			return
		}
	case OverlapSkip:
	case OverlapCancel: // it goes on waiting, for tasks that are asked to stop
		m.stopLive(s)
		return
	default:
		return
	}
	o := s.queued
	s.queued = occurrence{}
	m.occur(s, o)
}

// terminateLive cancels a schedule's tasks, and doesn't wait for their workers.
func (m *Machine) terminateLive(s *schedule) {
	for _, slot := range m.liveTasks(s) {
		r := m.tasks.at(slot)
		if r.state == Running {
			m.revoke(r, RevokedCancelled)
		}
		m.supersede(slot, r)
	}
}

// stopLive cancels the tasks of a schedule that don't run, and asks the workers of those that do to stop.
func (m *Machine) stopLive(s *schedule) {
	for _, slot := range m.liveTasks(s) {
		if r := m.tasks.at(slot); r.state != Running {
			m.supersede(slot, r)
		} else {
			m.effects.Stopping = append(m.effects.Stopping, StopRequest{Session: m.sessions.all[r.owner].id, Lease: LeaseRef{ID: r.id, Token: m.tasks.extra(r).token}})
		}
	}
}

// skipQueued has the tick that waits make way for a newer one.
func (m *Machine) skipQueued(s *schedule) {
	if q := s.queued; q.nominal != 0 {
		s.queued = occurrence{}
		m.skip(s, q, Item{ID: s.oldest(), Code: ScheduleOverlap})
	}
}

// takes reports whether a tick's task would be made if the schedule's tasks had ended. What refuses it then refuses it now.
func (m *Machine) takes(s *schedule, o occurrence) bool {
	if s.made > 0 {
		return m.takesGroup(s, o)
	}
	t := s.task(o)
	q := m.queueNames[t.Queue]
	line, code := m.resolveParents(&t)
	switch {
	case len(t.Payload) > maxPayload || m.admitToBatch(&t) != OK || code != OK:
		return false
	case q == nil:
		return true
	case q.mode == QueueDraining:
		return false
	}
	gone := load{}
	leaves := func(r *record) {
		if m.queueOf(r) == q {
			gone.tasks++
			gone.bytes += uint64(r.payloadLen)
		}
	}
	for _, i := range m.liveTasks(s) {
		leaves(m.tasks.at(i))
	}
	key := makeUniqueKey(q.number, t.UniqueKey)
	if e, taken := m.unique[key]; taken && t.UniqueKey != "" {
		ended := !m.hasKey(e.holder, key) || m.isLive(s, e.holder)
		_, victim, free := m.claimOf(e, ended, t.UniqueMode)
		switch {
		case !free:
			return false
		case victim == 0:
		case m.tasks.at(victim).state == Running: // of debouncing: it goes on without the key
		case t.UniqueMode == UniqueDebounce || slices.Contains(line.waits, e.holder):
			return false
		default:
			leaves(m.tasks.at(victim))
		}
	}
	return q.admitsAfter(gone, len(t.Payload))
}

// cancelThenOccur ends a schedule's tasks before a tick makes its own: those that don't run at once; the workers of those that do are asked
// to stop, and the tick waits. The newest tick counts: one that waits already makes way.
//
// Invariant: a task that was asked to stop keeps its lease, until its worker says how the attempt ended, or the lease runs out. So the
// tick's task and those before it never run at the same time.
func (m *Machine) cancelThenOccur(s *schedule, o occurrence) Item {
	m.stopLive(s)
	m.skipQueued(s)
	if len(s.live) == 0 {
		return m.makeTask(s, o)
	}
	s.queued = o
	m.noteTick(s, LedgerEntry{Nominal: o.nominal, Outcome: TickQueued, Origin: o.origin, Late: m.now - o.due, Task: s.oldest()})
	return Item{}
}

// isStopping reports whether a running task was asked to stop: a tick of its schedule waits for it. It follows from the schedule, so that it
// is over when the schedule's policy changes, or the schedule is deleted.
func (m *Machine) isStopping(r *record) bool {
	if r.flags&flagScheduled == 0 || r.state != Running {
		return false
	}
	s := m.schedules.byName[m.coldOf(r).tick.schedule]
	if s == nil || s.policy.Overlap != OverlapCancel || s.queued.nominal == 0 {
		return false
	}
	_, followed := m.runOf(s, r)
	return followed
}

// stopped ends a task that was asked to stop, or is about to be cancelled with its batch or workflow, when its attempt is over without
// success, however that came; false: it goes on.
func (m *Machine) stopped(s slot, r *record) bool {
	switch {
	case m.isStopping(r):
		m.supersede(s, r)
	case m.sweeping() && m.isBeingCancelled(r):
		m.toFinished(s, r, Cancelled, ReasonCancelled, nil)
	default:
		return false
	}
	return true
}

// Stopping returns the leases of a session whose tasks are to stop, by token.
func (m *Machine) Stopping(session uint64) []LeaseRef {
	var out []LeaseRef
	s, ok := m.sessions.get(session)
	if !ok {
		return nil
	}
	for i := s.head; i != 0; i = m.tasks.at(i).next {
		if r := m.tasks.at(i); m.isStopping(r) {
			out = append(out, LeaseRef{ID: r.id, Token: m.tasks.extra(r).token})
		}
	}
	return out
}

// IsStopping reports whether a task runs and was asked to stop.
func (m *Machine) IsStopping(id ID) bool {
	s := m.index.get(id)
	return s != 0 && m.isStopping(m.tasks.at(s))
}
