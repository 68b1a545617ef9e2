package task

import "slices"

// A suspended task is Scheduled or Blocked, and its reason says what it waits for.
//
// Invariant: exactly the pending entries that the task waits for are flagged entryAwaited,
// journalRemaining is between 1 and the number of those entries, and the task's timer is the
// earliest of their deadlines and those of their races' candidates.

// Suspended reports whether the reason is that of a task that waits for journal entries.
func (r Reason) Suspended() bool {
	return r == ReasonSleeping || r == ReasonWaitingForSignal || r == ReasonWaitingForChildren
}

func (m *Machine) isSuspended(r *record) bool { return m.tasks.extra(r).reason.Suspended() }

// suspendTask ends a task's lease without counting the attempt, and suspends the task until the
// entries that the outcome awaits are ready.
func (m *Machine) suspendTask(s slot, r *record, o *Outcome) {
	m.touch(s, r)
	m.expireEntries(s, r)
	m.failLostChildren(s, r)
	m.leave(s, r)
	m.clearLostLeases(r)
	m.setShielded(r, o.Shielded)
	x := m.tasks.extend(r)
	x.attempt--
	x.deaths = 0
	x.expires = 0

	j := m.journalOf(r)
	numbers := slices.Compact(slices.Sorted(slices.Values(o.Await)))
	var awaited []entry
	for _, e := range j.all() {
		if e.state() == EntryPending && (len(numbers) == 0 || containsSorted(numbers, e.number())) {
			awaited = append(awaited, e)
		}
	}
	ready := len(awaited) == 0 || (o.First && len(awaited) < len(numbers))
	if ready || (!o.Shielded && m.interruptWait(s, r, numbers)) {
		if ready && j.isAnswered(numbers, x.started) {
			m.placeBegun(r)
		} else {
			m.placeLast(r)
		}
		m.transit(s, r, Pending)
		return
	}
	for _, e := range awaited {
		e[entryFlags] |= entryAwaited
	}
	j.set(journalRemaining, uint32(len(awaited)))
	if o.First {
		j.set(journalRemaining, 1)
	}
	x.reason, x.at = j.waitsFor()
	if x.reason == ReasonSleeping {
		m.transit(s, r, Scheduled)
	} else {
		m.transit(s, r, Blocked)
	}
}

// interruptWait delivers a requested cancellation to the entries that a task is about to wait for,
// and reports whether it did.
func (m *Machine) interruptWait(s slot, r *record, sorted []uint32) bool {
	numbers := m.toInterrupt(r, sorted)
	if len(numbers) > 0 {
		m.interrupt(s, r, numbers)
	}
	return len(numbers) > 0
}

// toInterrupt returns the entries that get a requested cancellation if the task waits for those
// with the sorted numbers.
func (m *Machine) toInterrupt(r *record, sorted []uint32) []uint32 {
	if !m.stepStateOf(r).cancel.awaitsDelivery() {
		return nil
	}
	return m.journalOf(r).interruptibleOf(sorted)
}

// interruptibleOf is interruptible for the entries with the sorted numbers, or for all, and for the
// candidates of their races.
func (j journal) interruptibleOf(sorted []uint32) (numbers []uint32) {
	for e := range j.withCandidates(func(e entry) bool { return len(sorted) == 0 || containsSorted(sorted, e.number()) }) {
		numbers = append(numbers, e.number())
	}
	return j.filterInterruptible(numbers)
}

// InterruptsWait reports whether a task would get a requested cancellation if it waited for the
// given entries.
func (m *Machine) InterruptsWait(id ID, await []uint32) bool {
	s := m.index.get(id)
	return s != 0 && len(m.toInterrupt(m.tasks.at(s), slices.Sorted(slices.Values(await)))) > 0
}

// waitsFor returns the reason and the timer of a suspended task.
func (j journal) waitsFor() (why Reason, at Time) {
	why = ReasonSleeping
	for e := range j.watched() {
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

// endSuspension clears a task's awaited flags and its reason. It is called when a suspended task
// leaves its state.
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
	e := j.at(offset)
	progress := j.countEnd(r, e, state)
	undone := e[entryFlags] & entryReopened
	ended := m.now
	if d := e.deadline(); d != 0 { // the deadline may be noticed late, and the end time decides the winner of a race
		ended = min(ended, d)
	}
	j = m.setEntry(r, j, offset, state, ended, value)
	j.at(offset)[entryFlags] |= undone
	if progress && m.level >= LevelStepRules {
		m.noteProgress(s, r, j.at(offset).kind())
		return m.journalOf(r)
	}
	return j
}

// countEnd updates the number of remaining entries for an entry that is about to end, and reports
// whether that end is progress.
func (j journal) countEnd(r *record, e entry, state EntryState) (progress bool) {
	if e.has(entryAwaited) && j.get(journalRemaining) > 0 {
		j.add(journalRemaining, -1)
	}
	return (e.has(entryAwaited) || r.state == Running) && e.position() != 0 && e.isProgress(state)
}

// isProgress reports whether it restarts the count of failures if the entry gets a state.
func (e entry) isProgress(state EntryState) bool {
	return state == EntryDone && !e.isBackoff()
}

// finishEntries passes each pending entry to outcome, and ends the entry with the returned state
// and error text, unless that state is EntryPending. It then decides the races that this affects.
func (m *Machine) finishEntries(s slot, r *record, outcome func(entry) (EntryState, string)) {
	j := m.journalOf(r)
	changed := false
	racing := false
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		if e := j.at(offset); e.state() == EntryPending {
			racing = racing || e.kind() == EntryRace
			if state, text := outcome(e); state != EntryPending {
				j = m.finishEntry(s, r, j, offset, state, []byte(text))
				changed = true
			}
		}
	}
	if changed && racing {
		m.decideRaces(s, r)
	}
}

// expireEntries decides races, and ends the entries whose deadlines have passed. Only watched
// entries have a timer, so the others are checked whenever their state matters.
func (m *Machine) expireEntries(s slot, r *record) {
	due := false
	racing := false
	for _, e := range m.journalOf(r).all() {
		if e.state() == EntryPending {
			due = due || e.endBy(m.now) != 0
			racing = racing || e.kind() == EntryRace
		}
	}
	if racing { // a loser is cancelled, even if its deadline has passed since
		m.decideRaces(s, r)
	}
	if !due {
		return
	}
	m.finishEntries(s, r, func(e entry) (EntryState, string) {
		if e.endBy(m.now) == 0 {
			return EntryPending, ""
		}
		return e.atDeadline()
	})
}

// atDeadline returns the state and error text of a pending entry that reaches its deadline.
func (e entry) atDeadline() (EntryState, string) {
	switch e.kind() {
	case EntrySleep:
		return EntryDone, ""
	case EntryChild:
		return EntryFailed, neverImported
	default:
		return EntryTimedOut, ""
	}
}

// isWaitOver reports whether a task is suspended, and enough of its entries have finished.
func (m *Machine) isWaitOver(r *record) bool {
	return m.isSuspended(r) && m.journalOf(r).get(journalRemaining) == 0
}

// resumeAnswered is resumeIfReady after a signal or the end of a child. timedOut means that a
// deadline had already ended the wait.
func (m *Machine) resumeAnswered(s slot, r *record, timedOut bool) {
	if m.isWaitOver(r) && !timedOut {
		m.toBegun(s, r)
		return
	}
	m.resumeIfReady(s, r)
}

// resumeIfReady makes a suspended task pending if enough entries have finished, and otherwise
// updates its reason and timer.
func (m *Machine) resumeIfReady(s slot, r *record) {
	switch {
	case m.isWaitOver(r):
		m.toPending(s, r)
	case m.isSuspended(r):
		m.touch(s, r)
		x := m.tasks.extend(r)
		x.reason, x.at = m.journalOf(r).waitsFor()
		m.timers.set(s, m.deadline(r))
	}
}

// rescheduleSleep moves the end of the sleeps that a suspended task waits for. A task that waits
// for no sleep is refused, unless c.KeepTime is set.
func (m *Machine) rescheduleSleep(s slot, r *record, c *Reschedule) Code {
	var sleeps []entry
	for e := range m.journalOf(r).watched() {
		if e.kind() == EntrySleep {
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
		e.setMark(unmarked)
		if c.RunAt == e.deadline() && m.level >= LevelStepRules {
			e.setMark(markAbsolute)
		}
	}
	m.expireEntries(s, r)
	m.resumeIfReady(s, r)
	return OK
}
