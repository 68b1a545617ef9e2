package task

import "slices"

// This file decides which failures in a journal (journal.go) a retry of the task may undo.
//
// A handler can catch the error of a step, a child or a wait, and continue with other work, such as
// a refund. If a retry then ran the failed step again, and it succeeded, both the step and the
// refund would have happened. A failed or timed-out entry is therefore in one of two conditions:
//
//   - It stands if work may depend on it. Every later run gets the same error from the journal.
//   - Otherwise it is provisional, and a retry may undo it.
//
// A worker that sets JournalWrite.ConfirmsFailures confirms each failure that its handler acts on,
// which makes it stand. For any other worker, a failure stands once the worker has written to the
// journal under a lease that began after the failure (journalWriterStart).
//
// A retry undoes the failure of a step by reopening it (reopenSteps), and that of a child by making
// its entry pending again (undoChildFailure). journal_retry.go has the retries of operators, and
// docs/adr/0024-rules-for-failures-in-durable-steps.md explains the rules.
//
// An entry's number identifies it in the journal, and its position says when the handler reached it
// (0 if it has not). A step's backoff is the sleep entry that delays its retry.

// entryMark says what is known about an entry besides its state. It is stored in the entry's flags.
type entryMark uint8

const (
	// unmarked: a failure is provisional if it is a child's or a timeout. For a step, see
	// journal.unmarkedFailures.
	unmarked entryMark = iota
	// markConfirmed: work depends on the entry's outcome.
	markConfirmed
	// markByRetry: the retry after a failed attempt reopens the step, and so does an operator's.
	markByRetry
	// markByOperator: only an operator's retry reopens the step.
	markByOperator
	// markInterrupted: the entry was cancelled to deliver a graceful cancellation.
	markInterrupted
	// markAbsolute: a pending sleep ends at a given time, and not after a duration.
	markAbsolute
	// markSupplied: an operator supplied the step's result. It requires LevelStepRepairs.
	markSupplied

	entryMarkCount
)

// Reopen says which retries may run a failed step again. The numbers are part of the log's format.
type Reopen uint8

// The values of Reopen.
const (
	ReopenNever Reopen = iota
	ReopenByRetry
	ReopenByOperator
	// ReopenAlways reopens the step at once, so that every later attempt runs it, unless an
	// operator supplies its result first. Workers use it for a value that cannot be stored. It
	// requires Run and levelStepValues.
	ReopenAlways
)

func (e entry) mark() entryMark {
	bits := e[entryFlags] & entryMarkBits
	return entryMark(bits >> entryMarkShift)
}

// setMark replaces the entry's mark. It also clears entryReopened.
func (e entry) setMark(mark entryMark) {
	e[entryFlags] &^= entryMarkBits | entryReopened
	e[entryFlags] |= byte(mark) << entryMarkShift
}

// failed reports whether the entry failed or timed out.
func (e entry) failed() bool { return e.state() == EntryFailed || e.state() == EntryTimedOut }

// isUnmarkedStep reports whether the entry is a step without a mark. If it has failed, its worker
// has not said whether a retry may undo the failure.
func (e entry) isUnmarkedStep() bool { return e.kind() == EntryStep && e.mark() == unmarked }

// failureMark returns the mark of the failed step that the write records.
func (w *JournalWrite) failureMark() entryMark {
	switch {
	case w.Reopen == ReopenByRetry:
		return markByRetry
	case w.Reopen == ReopenByOperator || w.Reopen == ReopenAlways:
		return markByOperator
	case w.ConfirmsFailures:
		return markConfirmed
	}
	return unmarked
}

// unhandled reports whether no entry can depend on the outcome of e. Two conditions must hold: no
// worker has confirmed e, and e ended after journalWriterStart, so that a worker that does not
// confirm failures cannot have acted on it either.
func (j journal) unhandled(e entry) bool {
	return e.ended() > j.time(journalWriterStart) && e.mark() != markConfirmed
}

// provisional reports whether e is a failure that a retry may undo. The failure of an unmarked step
// never is; journal.unmarkedFailures has the rule for those.
func (j journal) provisional(e entry) bool {
	return e.failed() && j.unhandled(e) && !e.isUnmarkedStep()
}

func (j journal) isProvisionalStep(e entry) bool {
	return e.kind() == EntryStep && j.provisional(e)
}

// continuedAfter reports whether the handler has reached a new entry, or saved a checkpoint, since
// e was added.
func (j journal) continuedAfter(e entry) bool { return e.number() < j.get(journalFurthest) }

// toConfirm returns the entries that a write confirms, or false if a repair has undone one of the
// failures. Unknown numbers are ignored, because an earlier try of the write may have removed them.
func (j journal) toConfirm(numbers []uint32) (entries []entry, ok bool) {
	if len(numbers) == 0 {
		return nil, true
	}

	numbers = slices.Sorted(slices.Values(numbers))
	for _, e := range j.all() {
		if !containsSorted(numbers, e.number()) || e.state() == EntryCancelled {
			continue
		}
		if !e.failed() {
			return nil, false
		}
		entries = append(entries, e)
	}
	return entries, true
}

// confirmStepFailures makes the provisional failures of steps stand when a lease ends without an
// outcome. The attempt may have acted on them without recording that work.
func (d durableTask) confirmStepFailures(m *Machine) {
	if m.level < LevelStepRules {
		return
	}
	for _, e := range m.journalOf(d.rec).all() {
		reopenable := e.mark() == markByRetry || e.mark() == markByOperator
		if reopenable && !e.has(entryReopened) {
			m.touch(d.slot, d.rec)
			e.setMark(markConfirmed)
		}
	}
}

// reopenSteps reopens the provisional failures of steps whose marks are at most limit. With
// markByRetry, those are the steps that any retry may repeat. markByOperator adds the steps that
// only an operator's retry may repeat. The next attempt then decides whether each of these steps
// runs again.
func (d durableTask) reopenSteps(m *Machine, limit entryMark) {
	if m.level < LevelStepRules {
		return
	}

	journal := m.journalOf(d.rec)
	var failures []entry
	var latest uint32 // the highest number or position of an entry that the handler has reached
	for _, e := range journal.all() {
		if e.position() != 0 {
			latest = max(latest, e.position(), e.number())
		}
		if journal.isProvisionalStep(e) && e.mark() <= limit {
			failures = append(failures, e)
		}
	}
	if len(failures) == 0 {
		return
	}

	// A step that has a backoff will run again in any case.
	m.touch(d.slot, d.rec)
	retrying := journal.stepNamesWithBackoff()
	var lastReopened uint32
	for _, e := range failures {
		if !retrying[string(e.name())] {
			e[entryFlags] |= entryReopened
			lastReopened = e.number()
		}
	}

	// If the only provisional failure is also the last entry, nothing can depend on it, so it is
	// removed instead. With several failures, the last one is kept, because it may be the
	// compensation of an earlier one.
	provisional := journal.numbers(func(e entry) bool {
		return journal.isProvisionalStep(e) && !retrying[string(e.name())]
	})
	if len(provisional) == 1 && lastReopened == latest {
		d.removeEntries(m, func(e entry) bool { return e.number() == lastReopened })
	}
}

// undoParentFailure is called when a child that is a dead letter is retried. If its failure is
// provisional in the parent's journal, the entry becomes pending again.
func (d durableTask) undoParentFailure(m *Machine) {
	slot := m.index.Get(m.spawnerOf(d.rec))
	if slot == 0 || m.level < LevelStepRules {
		return
	}

	parent := m.tasks.At(slot)
	journal := m.journalOf(parent)
	offset := journal.ofChild(d.rec.id)
	if offset == 0 {
		return
	}
	if journal.provisional(journal.at(offset)) && d.rec.youngerThan(parent) {
		durable(slot, parent).undoChildFailure(m, journal, offset)
	}
}

// undoChildFailure makes the failed entry at an offset pending again, and returns the new journal.
//
// The running attempt may have seen the failure, and may be about to act on it. In that case the
// entry is flagged entryReopened until the lease ends. A worker that confirms failures then learns
// of the change at its next confirmation. A write by any other worker restores the failure.
func (d durableTask) undoChildFailure(m *Machine, j journal, offset int) journal {
	m.touch(d.slot, d.rec)
	failure := j.at(offset)
	precedesLease := failure.ended() <= m.tasks.extra(d.rec).started
	seen := d.rec.state == Running && (precedesLease || failure.has(entryReopened))

	j = d.setEntry(m, j, offset, EntryPending, 0 /* ended */, nil /* value */)
	if !seen {
		return j
	}

	j.at(offset)[entryFlags] |= entryReopened
	steps := m.stepStateOf(d.rec)
	steps.childFailureUndone = true
	d.setStepState(m, &steps)
	return m.journalOf(d.rec)
}

// undoneChild is the error of a child whose failure settleUndone has restored.
const undoneChild = "the task failed, and was retried after its parent had acted on the failure"

// settleUndone ends the effect of undoChildFailure on the current lease, by clearing entryReopened
// in the child entries. If restore is set, those entries fail again, and their failures stand.
func (d durableTask) settleUndone(m *Machine, restore bool) {
	steps := m.stepStateOf(d.rec)
	if !steps.childFailureUndone {
		return
	}
	steps.childFailureUndone = false
	d.setStepState(m, &steps)

	// Restoring a failure resizes the journal, so this loop cannot use journal.all.
	journal := m.journalOf(d.rec)
	for offset := journalHeader; offset < len(journal); offset += len(journal.at(offset)) {
		e := journal.at(offset)
		if e.kind() != EntryChild || !e.has(entryReopened) {
			continue
		}
		e[entryFlags] &^= entryReopened
		if restore {
			journal = d.setEntry(m, journal, offset, EntryFailed, m.now, []byte(undoneChild))
			journal.at(offset).setMark(markConfirmed)
		}
	}
}
