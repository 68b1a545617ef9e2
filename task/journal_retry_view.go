package task

import "slices"

// StandingFailure is a failure that a retry replays.
type StandingFailure struct {
	JournalEntry // without its value
	// Next is the entry that the handler reached next. Its kind is NoEntry if there is none.
	Next JournalEntry
	// Undecided means that the next attempt decides whether the later entries depend on the
	// failure.
	Undecided bool
}

// StandingFailures returns up to limit failures of a live task that a retry does not simply undo,
// the most recent first, and their number.
func (v View) StandingFailures(id ID, limit int) (failures []StandingFailure, total int) {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return nil, 0
	}

	journal := v.m.journalOf(v.m.tasks.At(slot))
	standing := journal.standingFailures()
	recent := standing[max(0, len(standing)-limit):]
	for _, e := range slices.Backward(recent) {
		failures = append(failures, StandingFailure{
			JournalEntry: journal.view(e),
			Next:         journal.reachedAfter(e),
			Undecided:    journal.provisional(e),
		})
	}
	return failures, len(standing)
}

// standingFailures returns the failures that stand, and the provisional failures of steps after
// which the handler has continued.
func (j journal) standingFailures() (found []entry) {
	repeated := j.unmarkedFailures()
	retrying := j.stepNamesWithBackoff()
	for _, e := range j.all() {
		if !e.failed() {
			continue
		}
		isStep := e.kind() == EntryStep
		runsAgain := containsSorted(repeated, e.number()) || (isStep && retrying[string(e.name())])
		if runsAgain {
			continue
		}
		if !j.provisional(e) || (isStep && j.continuedAfter(e)) {
			found = append(found, e)
		}
	}
	return found
}

// reachedAfter returns the first entry that began after a failure. A step that was already running
// belongs to another branch, unless the worker does not confirm failures: it may record a failure
// together with the next step.
func (j journal) reachedAfter(failure entry) JournalEntry {
	for _, e := range j.all() {
		if e.number() <= failure.number() || e.position() == 0 {
			continue
		}
		beganLater := e.started() >= failure.ended()
		mayBeRecordedTogether := e.kind() == EntryStep && failure.mark() == unmarked
		if beganLater || mayBeRecordedTogether {
			return j.view(e)
		}
	}
	return JournalEntry{}
}

// RetryProspects returns, without values, the entries because of which the retry of a dead letter
// may end differently. These are the failures that the retry may undo, and the children that have
// completed after since.
func (v View) RetryProspects(id ID, since Time) []JournalEntry {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return nil
	}

	journal := v.m.journalOf(v.m.tasks.At(slot))
	numbers := journal.numbers(func(e entry) bool {
		completedChild := e.kind() == EntryChild && e.state() == EntryDone
		return journal.provisional(e) || (completedChild && e.ended() > since)
	})
	numbers = union(journal.unmarkedFailures(), numbers)
	return journal.views(numbers)
}

// FailedChild returns the child whose outcome a Rewind of a live task needs, or 0.
func (v View) FailedChild(c *Rewind) ID {
	slot := v.m.index.Get(c.ID)
	if slot == 0 {
		return 0
	}
	journal := v.m.journalOf(v.m.tasks.At(slot))
	if failure := journal.failedChild(c); failure != nil {
		return failure.child()
	}
	return 0
}

// RepeatedBy returns the entries of a live task that a Rewind would repeat, by position and without
// values.
func (v View) RepeatedBy(c *Rewind) []JournalEntry {
	slot := v.m.index.Get(c.ID)
	if slot == 0 {
		return nil
	}
	journal := v.m.journalOf(v.m.tasks.At(slot))
	removed, _ := journal.repeated(c)
	return journal.views(removed)
}

// LaterSignals returns the later signals of a rewind of a live task to name, without values.
func (v View) LaterSignals(id ID, name string) []JournalEntry {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return nil
	}
	journal := v.m.journalOf(v.m.tasks.At(slot))
	return journal.views(journal.laterSignals(name))
}

// LaterSignals is like View.LaterSignals for a task from DecodeFinished.
func (t *Task) LaterSignals(name string) []JournalEntry {
	return t.journal.views(t.journal.laterSignals(name))
}
