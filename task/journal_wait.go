package task

import "slices"

// A suspended task is Scheduled or Blocked, and its reason says what it waits for.
//
// Invariant: exactly the pending entries that the task waits for are flagged entryAwaited, journalRemaining is between 1 and the number of
// those entries, and the task's timer is the earliest of their deadlines.

// Suspended reports whether the reason is that of a task that waits for journal entries.
func (r Reason) Suspended() bool {
	return r == ReasonSleeping || r == ReasonWaitingForSignal || r == ReasonWaitingForChildren
}

func (m *Machine) isSuspended(r *record) bool { return m.tasks.extra(r).reason.Suspended() }

// suspendTask ends a task's lease without counting the attempt, and suspends the task until the entries that the outcome awaits are ready.
func (m *Machine) suspendTask(s slot, r *record, o *Outcome) {
	m.touch(s, r)
	m.expireEntries(s, r)
	m.failLostChildren(s, r)
	m.leave(s, r)
	x := m.tasks.extend(r)
	x.attempt--
	x.deaths, x.expires = 0, 0

	j, numbers := m.journalOf(r), slices.Compact(slices.Sorted(slices.Values(o.Await)))
	var awaited []entry
	for _, e := range j.all() {
		if e.state() == EntryPending && (len(numbers) == 0 || contains(numbers, e.number())) {
			awaited = append(awaited, e)
		}
	}
	if len(awaited) == 0 || o.First && len(awaited) < len(numbers) {
		m.placeLast(r)
		m.transit(s, r, Pending)
		return
	}
	for _, e := range awaited {
		e[entryFlags] |= entryAwaited
	}
	if j.set(journalRemaining, uint32(len(awaited))); o.First {
		j.set(journalRemaining, 1)
	}
	if x.reason, x.at = j.waitsFor(); x.reason == ReasonSleeping {
		m.transit(s, r, Scheduled)
	} else {
		m.transit(s, r, Blocked)
	}
}

// waitsFor returns the reason and the timer of a suspended task.
func (j journal) waitsFor() (why Reason, at Time) {
	why = ReasonSleeping
	for _, e := range j.all() {
		if !e.has(entryAwaited) {
			continue
		}
		if d := e.deadline(); d != 0 && (at == 0 || d < at) {
			at = d
		}
		if e.kind() == EntrySignal {
			why = ReasonWaitingForSignal
		} else if e.kind() == EntryChild && why == ReasonSleeping {
			why = ReasonWaitingForChildren
		}
	}
	return why, at
}

// endSuspension clears a task's awaited flags and its reason. It is called when a suspended task leaves its state.
func (m *Machine) endSuspension(r *record) {
	j := m.journalOf(r)
	for _, e := range j.all() {
		e[entryFlags] &^= entryAwaited
	}
	j.set(journalRemaining, 0)
	m.tasks.extend(r).reason = NoReason
}

// finishEntry ends the pending entry at an offset. The caller calls resumeIfReady afterwards.
func (m *Machine) finishEntry(s slot, r *record, j journal, offset int, state EntryState, value []byte) journal {
	m.touch(s, r)
	if j.at(offset).has(entryAwaited) && j.get(journalRemaining) > 0 {
		j.add(journalRemaining, -1)
	}
	ended := m.now
	if d := j.at(offset).deadline(); d != 0 { // the deadline may be noticed late, and the end time decides the winner of a race
		ended = min(ended, d)
	}
	return m.setEntry(r, j, offset, state, ended, value)
}

// finishEntries passes each pending entry to outcome, and ends the entry with the returned state and error text, unless that state is
// EntryPending.
func (m *Machine) finishEntries(s slot, r *record, outcome func(entry) (EntryState, string)) {
	j := m.journalOf(r)
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		if e := j.at(offset); e.state() == EntryPending {
			if state, text := outcome(e); state != EntryPending {
				j = m.finishEntry(s, r, j, offset, state, []byte(text))
			}
		}
	}
}

// expireEntries ends the entries whose deadlines have passed. Only awaited entries have a timer, so the others are checked
// whenever their state matters.
func (m *Machine) expireEntries(s slot, r *record) {
	m.finishEntries(s, r, func(e entry) (EntryState, string) {
		switch {
		case e.deadline() == 0 || e.deadline() > m.now:
			return EntryPending, ""
		case e.kind() == EntrySleep:
			return EntryDone, ""
		case e.kind() == EntryChild:
			return EntryFailed, neverImported
		}
		return EntryTimedOut, ""
	})
}

// resumeIfReady makes a suspended task pending if enough entries have finished, and otherwise updates its reason and timer.
func (m *Machine) resumeIfReady(s slot, r *record) {
	if !m.isSuspended(r) {
		return
	}
	j := m.journalOf(r)
	if j.get(journalRemaining) == 0 {
		m.toPending(s, r)
		return
	}
	m.touch(s, r)
	x := m.tasks.extend(r)
	x.reason, x.at = j.waitsFor()
	m.timers.set(s, m.tasks.deadline(r))
}

// rescheduleSleep moves the end of the sleeps that a suspended task waits for. A task that waits for no sleep is refused, unless c.KeepTime
// is set.
func (m *Machine) rescheduleSleep(s slot, r *record, c *Reschedule) Code {
	var sleeps []entry
	for _, e := range m.journalOf(r).all() {
		if e.has(entryAwaited) && e.kind() == EntrySleep {
			sleeps = append(sleeps, e)
		}
	}
	if len(sleeps) == 0 && !c.KeepTime {
		return TaskSuspended
	}
	m.touch(s, r)
	if c.Priority != KeepPriority {
		m.setPriority(s, r, c.Priority)
	}
	if c.KeepTime {
		return OK
	}
	for _, e := range sleeps {
		e.setRef(uint64(max(c.RunAt, after(m.now, c.Delay), 1)))
	}
	m.expireEntries(s, r)
	m.resumeIfReady(s, r)
	return OK
}

// recipient returns the ID of the task that a signal is addressed to, or 0 if no task holds its unique key.
func (m *Machine) recipient(c *Signal) ID {
	if q := m.queueNames[c.Queue]; c.ID == 0 && q != nil {
		key := makeUniqueKey(q.number, c.UniqueKey)
		if e := m.unique[key]; e.until > m.now || m.hasKey(e.holder, key) {
			return e.holder
		}
	}
	return c.ID
}

func (m *Machine) signal(c *Signal) Result {
	item := Item{ID: m.recipient(c)}
	s := m.index.get(item.ID)
	switch {
	case !validEntry(c.Name, c.Payload):
		item.Code = Invalid
	case s == 0 || m.sweep(s, m.tasks.at(s)):
		item.Code = NotLive
	default:
		r := m.tasks.at(s)
		m.expireEntries(s, r)
		item.Code = m.deliverSignal(s, r, c)
		m.resumeIfReady(s, r)
		item.State = r.state
	}
	return Result{Items: []Item{item}}
}

func (m *Machine) deliverSignal(s slot, r *record, c *Signal) Code {
	j := m.journalOf(r)
	offset, e := j.named(EntrySignal, c.Name)
	usage := j.usage()
	if e != nil {
		usage.remove(e)
	}
	switch {
	case e != nil && e.state() == EntryDone:
		return Existing
	case e != nil && e.state() != EntryPending:
		return SignalTooLate
	case !usage.admits(&m.bounds, c.Name, c.Payload):
		return JournalFull
	case e == nil:
		m.touch(s, r)
		j, offset = m.appendEntry(r, EntrySignal, c.Name, m.now, 0)
	}
	m.finishEntry(s, r, j, offset, EntryDone, c.Payload)
	return OK
}
