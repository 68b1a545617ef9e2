package task

import "fmt"

func states(to ...State) (set uint16) {
	for _, s := range to {
		set |= 1 << s
	}
	return set
}

// transitions is the table: where a task may go from each state. To None is a deletion. docs/STATES.md draws it.
var transitions = [stateCount]uint16{
	None:       states(Scheduled, Blocked, Pending, DeadLetter),
	Scheduled:  states(Scheduled, Pending, Cancelled, DeadLetter, None),
	Blocked:    states(Scheduled, Pending, Cancelled, DeadLetter, None),
	Pending:    states(Pending, Scheduled, Running, Cancelled, DeadLetter, None),
	Running:    states(Pending, Scheduled, Blocked, Completed, Cancelled, DeadLetter),
	DeadLetter: states(Blocked, Pending, Cancelled, DeadLetter, None),
}

// transit is the one door through which a task changes its state. The caller has set what the new state needs: order for
// Pending; at for Scheduled, Running and DeadLetter; owner, token and started for Running. Counters, lists, timers,
// keys and dependants follow from here.
//
// Going to a finished state or to None takes the record out of memory: r is invalid afterwards.
func (m *Machine) transit(s slot, r *record, to State) {
	from := r.state
	if transitions[from]&(1<<to) == 0 {
		panic(fmt.Sprintf("task: %v: no transition from %v to %v", r.id, from, to))
	}
	m.touch(s, r)
	if m.comesLate(r, from, to) {
		m.rerank(r, from == DeadLetter && to == Blocked)
	}
	if r.flags&flagMember != 0 {
		m.countMember(r, from, to)
	}
	if to == None {
		m.outlive(r, None, nil)
	}
	q := m.queueOf(r)
	if from == Running && q.live[Running] == uint64(q.settings.MaxRunning) && q.live[Pending] > 0 {
		m.announce(q) // it has room again
	}
	m.passKey(r, to)
	q.live[from]--
	q.live[to]++
	m.count(s, r, to)
	q.weigh(r, from, to)
	m.noteRoom(q)
	m.touchQueue(q)
	r.state = to
	m.emit(r, from, to)
	if r.flags&(flagBatch|flagJoined) != 0 {
		m.countInBatches(r, from, to)
	}
	switch to {
	case Pending:
		m.link(s, r)
		m.announce(q)
	case Running:
		m.sessions.link(&m.tasks, s, r)
		m.occupy(r)
	case DeadLetter:
		if from == None { // it is put back as it was
			break
		}
		q.deadLettered++
		m.releaseUnique(r)
		m.parentEnded(r.id, false)
		m.leaveSchedule(r, to)
		m.passOn(r, q)
		if spawner := m.spawnerOf(r); spawner != 0 {
			m.childEnded(spawner, r.id, EntryFailed, []byte(m.deathText(r)))
		}
	case Completed, Cancelled, None:
		m.releaseUnique(r)
		m.parentEnded(r.id, to == Completed)
		m.leaveSchedule(r, to)
		spawner, id := m.spawnerOf(r), r.id
		m.discard(s, r)
		if spawner != 0 && to == None { // toFinished reports the other outcomes
			m.childEnded(spawner, id, EntryCancelled, nil)
		}
		return
	}
	m.timers.set(s, m.tasks.deadline(r))
}

// leave takes a task out of the list that its state keeps it in. It comes before any change of the fields that the
// list depends on (priority, kind, queue, deaths, owner, order), and is followed by transit.
func (m *Machine) leave(s slot, r *record) {
	m.touch(s, r)
	switch r.state {
	case Pending:
		m.unlink(r)
	case Running:
		if q := m.queueOf(r); q.live[Pending] > 0 && m.sessions.all[r.owner].isFull(q) {
			m.announce(q) // its worker may take another
		}
		m.sessions.unlink(&m.tasks, r)
		m.vacate(r)
	case Blocked:
		for _, p := range m.coldOf(r).waits {
			m.stopWaiting(p)
		}
	}
	if r.flags&flagJournal != 0 && m.isSuspended(r) {
		m.endSuspension(r)
	}
}

// deadline is when a task's one timer fires; 0: never.
func (s *slab) deadline(r *record) Time {
	x := s.extra(r)
	switch r.state {
	case Scheduled:
		if x.expires != 0 {
			return min(x.at, x.expires)
		}
		return x.at
	case Pending:
		if x.at != 0 && x.expires != 0 {
			return min(x.at, x.expires)
		}
		return x.at + x.expires
	case Blocked:
		if x.reason.Suspended() {
			return x.at
		}
		return x.expires
	case Running:
		return x.at
	}
	return 0
}

// discard takes a task's record out of memory.
func (m *Machine) discard(s slot, r *record) {
	m.timers.clear(r)
	m.index.remove(r.id)
	m.hashSum -= r.hash
	shape := m.tasks.shape(r)
	m.kinds.release(shape.kind)
	m.flows.release(shape.flow, &m.requirements)
	if r.payload != 0 {
		m.resident -= int(r.payloadLen)
		m.arena.release(r.payload)
	}
	if r.flags&flagParents != 0 {
		m.orphan(r)
	}
	if r.flags&flagJournal != 0 {
		m.deleteValues(r)
	}
	if r.cold != 0 {
		m.arena.release(r.cold)
		m.callbackFinished(r.id) // a callback task always has cold fields
	}
	m.dirty.gone(r)
	m.tasks.release(s)
}

// announce says once an entry that a queue has gained pending tasks.
func (m *Machine) announce(q *queue) {
	if !q.announced {
		q.announced = true
		m.effects.Ready = append(m.effects.Ready, q.name)
	}
}

// endAnnounced ends the entry for which queues were announced. Some may have been deleted since, by the same entry.
func (m *Machine) endAnnounced() {
	for _, name := range m.effects.Ready {
		if q := m.queueNames[name]; q != nil {
			q.announced = false
		}
	}
}

// placeFirst gives a task that becomes pending the place before all others of its priority.
func (m *Machine) placeFirst(r *record) {
	r.order = m.front
	m.tasks.setAt(r, 0)
	m.front--
}

// placeLast gives a task that becomes pending the place behind all others of its priority. One that has its singleton key for itself comes
// first: those that wait for it have waited long enough.
func (m *Machine) placeLast(r *record) {
	if r.flags&flagHolds != 0 {
		m.placeFirst(r)
		return
	}
	r.order = m.back
	m.tasks.setAt(r, 0)
	m.back++
	if r.state != None && r.state != Pending && m.level >= levelReadyTime {
		m.tasks.extend(r).ready = m.now
	}
}

// toPending makes a task pending, behind all others of its priority.
func (m *Machine) toPending(s slot, r *record) {
	m.leave(s, r)
	m.placeLast(r)
	m.transit(s, r, Pending)
}

// toScheduled makes a task wait until a time; if that isn't in the future it is pending at once.
func (m *Machine) toScheduled(s slot, r *record, at Time) {
	if at <= m.now {
		m.toPending(s, r)
		return
	}
	m.leave(s, r)
	m.tasks.setAt(r, at)
	m.transit(s, r, Scheduled)
}

func (m *Machine) toDeadLetter(s slot, r *record, why Reason) {
	m.leave(s, r)
	x := m.tasks.extend(r)
	x.at, x.reason = m.now, why
	m.transit(s, r, DeadLetter)
}

// toFinished puts a task into the history.
func (m *Machine) toFinished(s slot, r *record, to State, why Reason, result []byte) {
	worker := ""
	if r.state == Running {
		worker = m.sessions.all[r.owner].worker
	}
	m.leave(s, r)
	m.tasks.extend(r).reason = why
	m.archive(r, to, worker, result)
	m.outlive(r, to, result)
	spawner, id, outcome := m.spawnerOf(r), r.id, EntryDone
	if to == Cancelled {
		outcome = EntryCancelled
		m.abandonChildren(r)
	}
	m.transit(s, r, to)
	if spawner != 0 {
		m.childEnded(spawner, id, outcome, result)
	}
}
