package task

import "fmt"

func states(to ...State) (set uint16) {
	for _, s := range to {
		set |= 1 << s
	}
	return set
}

// transitions lists the states that a task may enter from each state. A transition to None is a deletion. docs/STATES.md shows the table.
var transitions = [stateCount]uint16{
	None:       states(Scheduled, Blocked, Pending, DeadLetter),
	Scheduled:  states(Scheduled, Pending, Cancelled, DeadLetter, None),
	Blocked:    states(Scheduled, Pending, Cancelled, DeadLetter, None),
	Pending:    states(Pending, Scheduled, Running, Cancelled, DeadLetter, None),
	Running:    states(Pending, Scheduled, Blocked, Completed, Cancelled, DeadLetter),
	DeadLetter: states(Blocked, Pending, Cancelled, DeadLetter, None),
}

// transit is the only function that changes a task's state. It updates the counters, lists, timers, keys and dependents. The caller must
// first set the fields that the new state needs: order for Pending; at for Scheduled, Running and DeadLetter; and owner, token and started
// for Running.
//
// A transition to a finished state or to None frees the record, so r is invalid afterwards.
func (m *Machine) transit(s slot, r *record, to State) {
	from := r.state
	if transitions[from]&(1<<to) == 0 {
		panic(fmt.Sprintf("task: %v: no transition from %v to %v", r.id, from, to))
	}
	m.touch(s, r)
	m.chargeBytes(r, to)
	if m.needsNewRank(r, from, to) {
		m.rerank(r, from == DeadLetter && to == Blocked)
	}
	if r.flags&flagMember != 0 {
		m.countMember(r, from, to)
	}
	if to == None {
		m.retainOutcome(r, None, nil)
	}
	q := m.queueOf(r)
	if from == Running && q.live[Running] == uint64(q.settings.MaxRunning) && q.live[Pending] > 0 {
		m.announce(q) // the queue drops below MaxRunning
	}
	if from == DeadLetter {
		m.dropKeptKey(s, r)
	}
	m.releaseSingleton(r, to)
	q.live[from]--
	q.live[to]++
	m.updateSummary(s, r, to)
	q.countBytes(r, from, to)
	m.recheckWaiters(q)
	m.touchQueue(q)
	r.state = to
	if to == DeadLetter || to == None || to.Finished() {
		q.unreached.set(s, 0)
	} else if from == DeadLetter {
		q.unreached.set(s, m.indexedSince(r))
	}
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
		q.running.add(&m.tasks, s)
		m.occupy(r)
	case DeadLetter:
		m.expiry.watch(m, r)
		if from == None { // an imported dead letter has no side effects
			break
		}
		q.deadLettered++
		m.keepKey(r)
		m.releaseUnique(r)
		m.parentEnded(r.id, false)
		m.leaveSchedule(r, to)
		m.leaveOtherRuns(r)
		m.moveToDeadLetterQueue(r, q)
		if spawner := m.spawnerOf(r); spawner != 0 {
			m.childEnded(spawner, r.id, EntryFailed, []byte(m.deathText(r)))
		}
		m.createFailureTask(r, q)
	case Completed, Cancelled, None:
		m.releaseUnique(r)
		m.parentEnded(r.id, to == Completed)
		m.leaveSchedule(r, to)
		m.leaveOtherRuns(r)
		spawner, id := m.spawnerOf(r), r.id
		m.discard(s, r)
		if spawner != 0 && to == None { // toFinished reports the other outcomes
			m.childEnded(spawner, id, EntryCancelled, nil)
		}
		return
	}
	m.timers.set(s, m.tasks.deadline(r))
}

// leave removes a task from the list for its current state. It must precede any change to the fields that the list depends on (priority,
// kind, queue, deaths, owner, order), and be followed by transit.
func (m *Machine) leave(s slot, r *record) {
	m.touch(s, r)
	switch r.state {
	case Pending:
		m.unlink(r)
	case Running:
		if q := m.queueOf(r); q.live[Pending] > 0 && m.sessions.all[r.owner].isFull(q) {
			m.announce(q) // the session drops below its limit for the queue
		}
		m.sessions.unlink(&m.tasks, r)
		m.queueOf(r).running.remove(&m.tasks, r)
		delete(m.undo.before, r.id)
		m.chargeSlotTime(r)
		m.vacate(r)
		if r.flags&flagJournal != 0 {
			m.settleUndone(r, false)
		}
	case Blocked:
		for _, p := range m.coldOf(r).waits {
			m.stopWaiting(p)
		}
	}
	if r.flags&flagJournal != 0 && m.isSuspended(r) {
		m.endSuspension(r)
	}
}

// deadline returns when a task's timer must fire, or 0 if it needs no timer.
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

// discard removes a task from memory.
func (m *Machine) discard(s slot, r *record) {
	if f := m.streakOfTask(r); f != nil {
		f.tasks--
	}
	m.timers.clear(r)
	m.index.remove(r.id)
	m.hashSum -= r.hash
	shape := m.tasks.shape(r)
	m.kinds.release(shape.kind)
	m.dispatchKeys.release(shape.keys, &m.requirements)
	if r.payload != 0 {
		m.resident -= int(r.payloadLen)
		m.arena.release(r.payload)
	}
	if r.flags&flagParents != 0 {
		m.releaseParentRefs(r)
	}
	if r.flags&flagJournal != 0 {
		m.deleteValues(r)
	}
	if r.cold != 0 {
		m.arena.release(r.cold)
		m.callbackFinished(r.id) // a callback task always has cold fields
	}
	m.dirty.markRemoved(r)
	m.tasks.release(s)
}

// announce adds a queue to Effects.Ready, once per entry.
func (m *Machine) announce(q *queue) {
	if !q.announced {
		q.announced = true
		m.effects.Ready = append(m.effects.Ready, q.name)
	}
}

// endAnnounced clears the announced flags at the end of an entry. The entry may have deleted an announced queue.
func (m *Machine) endAnnounced() {
	for _, name := range m.effects.Ready {
		if q := m.queueNames[name]; q != nil {
			q.announced = false
		}
	}
}

// placeFirst gives a task that becomes pending an order that puts it ahead of all other tasks of its priority.
func (m *Machine) placeFirst(r *record) {
	r.order = m.front
	m.tasks.setAt(r, 0)
	m.front--
}

// placeLast gives a task that becomes pending an order that puts it behind all other tasks of its priority. A task that holds an ordered
// singleton key goes to the front instead, because it blocks the key's other tasks.
func (m *Machine) placeLast(r *record) {
	if r.state != None && r.state != Pending && m.level >= levelReadyTime && (r.flags&flagHolds == 0 || m.level >= LevelJumps) {
		m.tasks.extend(r).ready = m.now
	}
	if r.flags&flagHolds != 0 {
		m.placeFirst(r)
		return
	}
	r.order = m.back
	m.tasks.setAt(r, 0)
	m.back++
}

// toPending makes a task pending, at the back of its priority.
func (m *Machine) toPending(s slot, r *record) {
	m.leave(s, r)
	m.placeLast(r)
	m.transit(s, r, Pending)
}

// toScheduled schedules a task for at, or makes it pending if at is not in the future.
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

// toFinished completes or cancels a task and moves it to the history.
func (m *Machine) toFinished(s slot, r *record, to State, why Reason, result []byte) {
	if to == Cancelled {
		m.abandonChildren(r)
	}
	m.retire(s, r, to, why, result)
}

// retire is toFinished without the effect on the task's children.
func (m *Machine) retire(s slot, r *record, to State, why Reason, result []byte) {
	worker := ""
	if r.state == Running {
		worker = m.sessions.all[r.owner].worker
	}
	m.leave(s, r)
	m.tasks.extend(r).reason = why
	m.archive(r, to, worker, result)
	m.retainOutcome(r, to, result)
	spawner, id, outcome := m.spawnerOf(r), r.id, EntryDone
	if to == Cancelled {
		outcome = EntryCancelled
	}
	m.transit(s, r, to)
	if spawner != 0 {
		m.childEnded(spawner, id, outcome, result)
	}
}
