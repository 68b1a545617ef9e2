package task

import "slices"

// A handler that must wait for a sleep, a signal or a child does not occupy a worker meanwhile. It
// records a pending entry in its journal (journal.go) and ends its attempt with OutcomeSuspend. The
// task is then suspended: it is Scheduled if it waits only for sleeps, and otherwise Blocked. Its
// reason says what it waits for.
//
//  1. durableTask.suspend flags the awaited entries, and stores in journalRemaining how many must end.
//  2. A signal, the end of a child or a deadline ends an entry, and countEnd counts it.
//  3. resumeIfReady makes the task pending when none remains, and its handler runs again.
//
// The watched entries are the awaited ones and the candidates of the races among them
// (journal_race.go).
//
// Invariant: exactly the pending entries that the task waits for are flagged entryAwaited,
// journalRemaining is between 1 and the number of those entries, and the task's timer is the
// earliest deadline of the watched entries.

// Suspended reports whether the reason is that of a task that waits for journal entries.
func (r Reason) Suspended() bool {
	return r == ReasonSleeping || r == ReasonWaitingForSignal || r == ReasonWaitingForChildren
}

func (m *Machine) isSuspended(rec *record) bool { return m.tasks.extra(rec).reason.Suspended() }

// suspend ends a task's lease without counting the attempt, and suspends the task until the
// entries that the outcome awaits are ready. If there is nothing to wait for, the task becomes
// pending instead.
func (d durableTask) suspend(m *Machine, outcome *Outcome) {
	m.touch(d.slot, d.rec)
	d.expireEntries(m)
	d.failLostChildren(m)

	m.leave(d.slot, d.rec)
	m.clearLostLeases(d.rec)
	d.setShielded(m, outcome.Shielded)
	extra := m.tasks.extend(d.rec)
	extra.attempt--
	extra.deaths = 0
	extra.expires = 0

	// The entries may have ended since the worker last saw them.
	journal := m.journalOf(d.rec)
	numbers := slices.Sorted(slices.Values(outcome.Await))
	numbers = slices.Compact(numbers)
	awaited := journal.pendingAmong(numbers)
	someEnded := len(awaited) < len(numbers)
	if len(awaited) == 0 || (outcome.First && someEnded) {
		// placeBegun queues the task as work in progress; see begun_first.go.
		if journal.isAnswered(numbers, extra.started) {
			m.placeBegun(d.rec)
		} else {
			m.placeLast(d.rec)
		}
		m.transit(d.slot, d.rec, Pending)
		return
	}

	// A graceful cancellation asks the handler to stop and to undo its work. It ends the wait at
	// once, unless the handler has shielded the wait from cancellation.
	if !outcome.Shielded {
		interrupted := d.interruptWait(m, numbers)
		if interrupted {
			m.placeLast(d.rec)
			m.transit(d.slot, d.rec, Pending)
			return
		}
	}

	journal.markAwaited(awaited, outcome.First)
	extra.reason, extra.at = journal.waitsFor()
	if extra.reason == ReasonSleeping {
		m.transit(d.slot, d.rec, Scheduled)
	} else {
		m.transit(d.slot, d.rec, Blocked)
	}
}

// isInAwaitList reports whether the sorted numbers of Outcome.Await select the entry. An empty list
// selects all entries.
func (e entry) isInAwaitList(sorted []uint32) bool {
	return len(sorted) == 0 || containsSorted(sorted, e.number())
}

// pendingAmong returns the pending entries with the sorted numbers, or all pending entries if there
// are no numbers.
func (j journal) pendingAmong(sorted []uint32) (pending []entry) {
	for _, e := range j.all() {
		if e.state() == EntryPending && e.isInAwaitList(sorted) {
			pending = append(pending, e)
		}
	}
	return pending
}

// markAwaited records that the task waits for all of the entries or, with anyOne, for the first of
// them.
func (j journal) markAwaited(entries []entry, anyOne bool) {
	for _, e := range entries {
		e[entryFlags] |= entryAwaited
	}
	remaining := uint32(len(entries))
	if anyOne {
		remaining = 1
	}
	j.set(journalRemaining, remaining)
}

// interruptWait delivers a requested cancellation to the entries that a task is about to wait for,
// and reports whether it did.
func (d durableTask) interruptWait(m *Machine, sorted []uint32) bool {
	numbers := m.toInterrupt(d.rec, sorted)
	if len(numbers) == 0 {
		return false
	}
	d.interrupt(m, numbers)
	return true
}

// toInterrupt returns the entries that get a requested cancellation if the task waits for those
// with the sorted numbers.
func (m *Machine) toInterrupt(rec *record, sorted []uint32) []uint32 {
	if !m.stepStateOf(rec).cancel.awaitsDelivery() {
		return nil
	}
	return m.journalOf(rec).interruptibleOf(sorted)
}

// interruptibleOf returns the numbers of the entries that a graceful cancellation can interrupt,
// among those with the sorted numbers and the candidates of their races. Without numbers, it
// considers all entries.
func (j journal) interruptibleOf(sorted []uint32) (numbers []uint32) {
	isListed := func(e entry) bool { return e.isInAwaitList(sorted) }
	for e := range j.withCandidates(isListed) {
		numbers = append(numbers, e.number())
	}
	return j.filterInterruptible(numbers)
}

// waitsFor returns the reason and the timer of a suspended task. If it waits for several kinds of
// entry, a signal determines the reason before a child, and a child before a sleep.
func (j journal) waitsFor() (why Reason, at Time) {
	why = ReasonSleeping
	for e := range j.watched() {
		deadline := e.deadline()
		if deadline != 0 && (at == 0 || deadline < at) {
			at = deadline
		}

		switch {
		case e.kind() == EntrySignal:
			why = ReasonWaitingForSignal
		case e.kind() == EntryChild && why == ReasonSleeping:
			why = ReasonWaitingForChildren
		}
	}
	return why, at
}

// endSuspension clears a task's awaited flags and its reason. It is called when a suspended task
// leaves its state.
func (d durableTask) endSuspension(m *Machine) {
	journal := m.journalOf(d.rec)
	for _, e := range journal.all() {
		e[entryFlags] &^= entryAwaited
	}
	journal.set(journalRemaining, 0)
	m.tasks.extend(d.rec).reason = NoReason
}

// finishEntry ends the pending entry at an offset, and returns the new journal. The caller calls
// resumeIfReady afterwards.
func (d durableTask) finishEntry(
	m *Machine, j journal, offset int, state EntryState, value []byte,
) journal {
	m.touch(d.slot, d.rec)
	pending := j.at(offset)
	progress := j.countEnd(d.rec, pending, state)

	// The deadline may be noticed late, and the end time decides the winner of a race.
	ended := m.now
	if deadline := pending.deadline(); deadline != 0 {
		ended = min(ended, deadline)
	}

	// setEntry clears the flag of undoChildFailure, which must last until the lease ends.
	reopened := pending[entryFlags] & entryReopened
	j = d.setEntry(m, j, offset, state, ended, value)
	j.at(offset)[entryFlags] |= reopened

	if progress && m.level >= LevelStepRules {
		d.noteProgress(m, j.at(offset).kind())
		return m.journalOf(d.rec) // noteProgress may have moved it
	}
	return j
}

// countEnd updates the number of remaining entries for an entry that is about to end in a state,
// and reports whether that end is progress.
func (j journal) countEnd(rec *record, e entry, state EntryState) (progress bool) {
	awaited := e.has(entryAwaited)
	if awaited && j.get(journalRemaining) > 0 {
		j.add(journalRemaining, -1)
	}

	if !awaited && rec.state != Running {
		return false
	}
	reached := e.position() != 0
	return reached && e.isProgress(state)
}

// isProgress reports whether the entry's ending in a state restarts the task's count of failures;
// see durableTask.noteProgress.
func (e entry) isProgress(state EntryState) bool {
	return state == EntryDone && !e.isBackoff()
}

// finishEntries passes each pending entry to outcome, and ends the entry with the returned state
// and error text, unless that state is EntryPending. It then decides the races that this affects.
func (d durableTask) finishEntries(m *Machine, outcome func(entry) (EntryState, string)) {
	changed := false
	hasOpenRace := false

	// Ending an entry can resize the journal, so this loop cannot use journal.all.
	journal := m.journalOf(d.rec)
	for offset := journalHeader; offset < len(journal); offset += len(journal.at(offset)) {
		e := journal.at(offset)
		if e.state() != EntryPending {
			continue
		}
		if e.kind() == EntryRace {
			hasOpenRace = true
		}

		state, text := outcome(e)
		if state != EntryPending {
			journal = d.finishEntry(m, journal, offset, state, []byte(text))
			changed = true
		}
	}

	if changed && hasOpenRace {
		d.decideRaces(m)
	}
}

// expireEntries decides races, and ends the entries whose deadlines have passed. Only watched
// entries have a timer, so the others are checked whenever their state matters.
func (d durableTask) expireEntries(m *Machine) {
	anyDue := false
	hasOpenRace := false
	for _, e := range m.journalOf(d.rec).all() {
		if e.state() == EntryPending {
			anyDue = anyDue || e.endBy(m.now) != 0
			hasOpenRace = hasOpenRace || e.kind() == EntryRace
		}
	}

	// Races come first, so that a loser is cancelled even if its deadline has passed since.
	if hasOpenRace {
		d.decideRaces(m)
	}
	if !anyDue {
		return
	}
	d.finishEntries(m, func(e entry) (EntryState, string) {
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
func (d durableTask) isWaitOver(m *Machine) bool {
	return m.isSuspended(d.rec) && m.journalOf(d.rec).get(journalRemaining) == 0
}

// resumeIfReady makes a suspended task pending if enough entries have finished, and otherwise
// updates its reason and timer.
func (d durableTask) resumeIfReady(m *Machine) {
	switch {
	case d.isWaitOver(m):
		m.toPending(d.slot, d.rec)
	case m.isSuspended(d.rec):
		m.touch(d.slot, d.rec)
		extra := m.tasks.extend(d.rec)
		extra.reason, extra.at = m.journalOf(d.rec).waitsFor()
		m.timers.set(d.slot, m.deadline(d.rec))
	}
}

// resumeAnswered is resumeIfReady after a signal or the end of a child. The task then resumes as
// work in progress (begun_first.go), unless timedOut says that a deadline had already ended the
// wait.
func (d durableTask) resumeAnswered(m *Machine, timedOut bool) {
	if d.isWaitOver(m) && !timedOut {
		m.toBegun(d.slot, d.rec)
		return
	}
	d.resumeIfReady(m)
}

// rescheduleSleep moves the end of the sleeps that a suspended task waits for. A task that waits
// for no sleep is refused, unless c.KeepTime is set.
func (d durableTask) rescheduleSleep(m *Machine, c *Reschedule) Code {
	var sleeps []entry
	for e := range m.journalOf(d.rec).watched() {
		if e.kind() == EntrySleep {
			sleeps = append(sleeps, e)
		}
	}
	if len(sleeps) == 0 && !c.KeepTime {
		return TaskSuspended
	}

	m.touch(d.slot, d.rec)
	if c.Priority != KeepPriority {
		m.setPriority(d.slot, d.rec, c.Priority)
	}
	if c.KeepTime {
		return OK
	}

	deadline := max(c.RunAt, after(m.now, c.Delay), 1) // 0 would mean no deadline
	mark := unmarked
	if deadline == c.RunAt && m.level >= LevelStepRules {
		mark = markAbsolute
	}
	for _, sleep := range sleeps {
		sleep.setDeadline(deadline)
		sleep.setMark(mark)
	}

	d.expireEntries(m)
	d.resumeIfReady(m)
	return OK
}
