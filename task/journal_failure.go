package task

import "slices"

// A failed or timed-out entry either stands, or is provisional, in which case a retry may undo it.
// A worker that sets ConfirmsFailures marks each failure explicitly. For any other worker, a
// failure stands once the worker has written to the journal under a lease that began after the
// failure (journalWriterStart).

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

func (e entry) mark() entryMark { return entryMark(e[entryFlags] & entryMarkBits >> entryMarkShift) }

// setMark also clears entryReopened.
func (e entry) setMark(k entryMark) {
	e[entryFlags] = e[entryFlags]&^(entryMarkBits|entryReopened) | byte(k)<<entryMarkShift
}

// failed reports whether the entry failed or timed out.
func (e entry) failed() bool { return e.state() == EntryFailed || e.state() == EntryTimedOut }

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

// unhandled reports whether no entry can depend on the outcome of e. That is the case if e is not
// confirmed, and ended after journalWriterStart, so that no worker can have acted on it without
// confirming it.
func (j journal) unhandled(e entry) bool {
	return e.ended() > j.time(journalWriterStart) && e.mark() != markConfirmed
}

func (j journal) provisional(e entry) bool {
	return e.failed() && j.unhandled(e) && (e.kind() != EntryStep || e.mark() != unmarked)
}

// toConfirm returns the entries that a write confirms, or false if a repair has undone one of the
// failures. Unknown numbers are ignored, because an earlier try of the write may have removed them.
func (j journal) toConfirm(numbers []uint32) (entries []entry, ok bool) {
	if len(numbers) == 0 {
		return nil, true
	}
	numbers = slices.Sorted(slices.Values(numbers))
	for _, e := range j.all() {
		switch {
		case !containsSorted(numbers, e.number()):
		case e.failed():
			entries = append(entries, e)
		case e.state() != EntryCancelled:
			return nil, false
		}
	}
	return entries, true
}

// confirmStepFailures makes the provisional failures of steps stand when a lease ends without an
// outcome. The attempt may have acted on them without recording that work.
func (m *Machine) confirmStepFailures(s slot, r *record) {
	if m.level < LevelStepRules {
		return
	}
	for _, e := range m.journalOf(r).all() {
		if k := e.mark(); (k == markByRetry || k == markByOperator) && !e.has(entryReopened) {
			m.touch(s, r)
			e.setMark(markConfirmed)
		}
	}
}

// reopenSteps reopens the provisional failures of steps whose marks are at most limit. The next
// attempt then decides whether each of these steps runs again. If the only provisional failure is
// also the last entry, nothing can depend on it, so it is removed instead. With several failures,
// the last one is kept, because it may be the compensation of an earlier one.
func (m *Machine) reopenSteps(s slot, r *record, limit entryMark) {
	if m.level < LevelStepRules {
		return
	}
	j := m.journalOf(r)
	var open []entry
	var latest uint32
	for _, e := range j.all() {
		if e.position() != 0 {
			latest = max(latest, e.position(), e.number())
		}
		if e.kind() == EntryStep && e.mark() <= limit && j.provisional(e) {
			open = append(open, e)
		}
	}
	if len(open) == 0 {
		return
	}
	m.touch(s, r)
	retrying := j.stepNamesWithBackoff()
	last := uint32(0)
	undecided := j.numbers(func(e entry) bool { return e.kind() == EntryStep && j.provisional(e) && !retrying[string(e.name())] })
	for _, e := range open {
		if !retrying[string(e.name())] {
			e[entryFlags] |= entryReopened
			last = e.number()
		}
	}
	if last == latest && len(undecided) == 1 {
		m.removeEntries(r, func(e entry) bool { return e.number() == last })
	}
}

// undoChildFailure makes the failed entry at an offset pending again. If the running attempt has
// seen the failure, the entry is flagged entryReopened until that lease ends. A worker that
// confirms failures then learns of the change at its next confirmation. A write by any other worker
// restores the failure.
func (m *Machine) undoChildFailure(s slot, r *record, j journal, offset int) journal {
	m.touch(s, r)
	e := j.at(offset)
	seen := r.state == Running && (e.ended() <= m.tasks.extra(r).started || e.has(entryReopened))
	j = m.setEntry(r, j, offset, EntryPending, 0, nil)
	if !seen {
		return j
	}
	j.at(offset)[entryFlags] |= entryReopened
	st := m.stepStateOf(r)
	st.childFailureUndone = true
	m.setStepState(r, &st)
	return m.journalOf(r)
}

const undoneChild = "the task failed, and was retried after its parent had acted on the failure"

// settleUndone ends the effect of undoChildFailure on the current lease. With restore, the failures
// stand after all.
func (m *Machine) settleUndone(r *record, restore bool) {
	st := m.stepStateOf(r)
	if !st.childFailureUndone {
		return
	}
	st.childFailureUndone = false
	m.setStepState(r, &st)
	j := m.journalOf(r)
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		e := j.at(offset)
		if e.kind() != EntryChild || !e.has(entryReopened) {
			continue
		}
		e[entryFlags] &^= entryReopened
		if restore {
			j = m.setEntry(r, j, offset, EntryFailed, m.now, []byte(undoneChild))
			j.at(offset).setMark(markConfirmed)
		}
	}
}

// childRetried is called when a child that is a dead letter is retried. If its failure is
// provisional in the parent's journal, the entry becomes pending again.
func (m *Machine) childRetried(child *record) {
	s := m.index.get(m.spawnerOf(child))
	if s == 0 || m.level < LevelStepRules {
		return
	}
	r := m.tasks.at(s)
	j := m.journalOf(r)
	if offset := j.ofChild(child.id); offset != 0 && j.provisional(j.at(offset)) && child.youngerThan(r) {
		m.undoChildFailure(s, r, j, offset)
	}
}

// StandingFailure is a failure that a retry replays.
type StandingFailure struct {
	JournalEntry // without its value
	// Next is the entry that the handler reached next. Its kind is NoEntry if there is none.
	Next JournalEntry
	// Undecided means that the next attempt decides whether the later entries depend on the failure.
	Undecided bool
}

// StandingFailures returns up to limit failures of a live task that a retry does not simply undo,
// the most recent first, and their number.
func (m *Machine) StandingFailures(id ID, limit int) (failures []StandingFailure, total int) {
	s := m.index.get(id)
	if s == 0 {
		return nil, 0
	}
	j := m.journalOf(m.tasks.at(s))
	last := j.unmarkedFailures()
	retrying := j.stepNamesWithBackoff()
	var found []entry
	for _, e := range j.all() {
		switch step := e.kind() == EntryStep; {
		case !e.failed() || containsSorted(last, e.number()) || (step && retrying[string(e.name())]):
		case !j.provisional(e) || (step && e.number() < j.get(journalFurthest)):
			found = append(found, e)
		}
	}
	for _, e := range slices.Backward(found[max(0, len(found)-limit):]) {
		failures = append(failures, StandingFailure{JournalEntry: j.view(e), Next: j.reachedAfter(e), Undecided: j.provisional(e)})
	}
	return failures, len(found)
}

// reachedAfter returns the first entry that began after a failure. A step that was already running
// belongs to another branch, unless the worker does not confirm failures: it may record a failure
// together with the next step.
func (j journal) reachedAfter(failure entry) JournalEntry {
	for _, e := range j.all() {
		follows := e.started() >= failure.ended() || (e.kind() == EntryStep && failure.mark() == unmarked)
		if e.number() > failure.number() && e.position() != 0 && follows {
			return j.view(e)
		}
	}
	return JournalEntry{}
}

// RetryProspects returns, without values, the entries because of which the retry of a dead letter
// may end differently. These are the failures that the retry may undo, and the children that have
// completed after since.
func (m *Machine) RetryProspects(id ID, since Time) []JournalEntry {
	s := m.index.get(id)
	if s == 0 {
		return nil
	}
	j := m.journalOf(m.tasks.at(s))
	return j.views(union(j.unmarkedFailures(), j.numbers(func(e entry) bool {
		return j.provisional(e) || (e.kind() == EntryChild && e.state() == EntryDone && e.ended() > since)
	})))
}
