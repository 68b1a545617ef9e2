package task

import (
	"cmp"
	"math"
	"slices"
)

// A finished task cannot run again, because it is in the history. An operator's retry of it
// therefore enqueues a new task, a rerun. If the task has durable steps, the rerun starts with a
// part of its journal (journal.go), so that it does not repeat the work that is recorded there. It
// also inherits the task's idempotency keys.
//
// This file plans that journal. It is not part of Apply: the server that proposes the rerun reads
// the finished task from the history, and puts the plan into the NewTask (journal_import.go).
//
// A task that was cancelled gracefully (journal_cancel.go) needs care. Once that cancellation was
// delivered to it, the handler may have begun a compensation, which undoes its earlier steps.
// Cancellation.Delivered is the lowest number that an entry of the compensation can have.
//
// An entry's number identifies it in the journal, and its position says when the handler reached it
// (0 if it has not). A race is an entry that waits for the first of several other entries
// (journal_race.go).

// Rerun is what a new task takes over from the finished task that it repeats.
type Rerun struct {
	// Steps is the initial journal. An entry whose value the history did not keep has Omitted set.
	Steps []JournalEntry
	// Removed has the entries that the operator asked to repeat, by position and without values.
	Removed  []JournalEntry
	Inherits *Inheritance
}

// Rerun plans the repetition of a task from DecodeFinished. If c names an entry, the new journal is
// what that Rewind would leave, and Rerun returns false if there is no such entry. Otherwise a
// completed task starts from the beginning, and a cancelled task continues where it was cancelled.
// If the new task must finish or repeat a compensation, it inherits the graceful cancellation,
// without a deadline.
func (t *Task) Rerun(c *Rewind) (plan Rerun, found bool) {
	var removed []uint32           // the sorted numbers of the entries to repeat
	from := uint32(math.MaxUint32) // the position from which the handler starts again
	switch {
	case c.Name != "":
		removed, from = t.journal.repeated(c)
		if len(removed) == 0 {
			return plan, false
		}
		plan.Removed = t.journal.views(removed)
	case t.State == Completed:
		removed = t.journal.numbers(func(entry) bool { return true })
	}

	cancel := t.continuedCancellation(c.Name, plan.Removed)
	if t.State == Cancelled {
		undone := t.journal.undoneWithCancellation(cancel.Delivered)
		removed = union(removed, undone)
	}

	steps := decodeStepState(t.steps)
	steps.replace(t.journal.views(removed))
	plan.Inherits = &Inheritance{
		KeyPrefix:  cmp.Or(t.KeyPrefix, t.ID.String()),
		Iterations: steps.iterations.list(),
		Replaced:   steps.replaced.list(),
		Cancel:     cancel,
	}
	plan.Steps = t.entriesForRerun(removed, from, cancel)
	plan.Inherits.Digests = recentMessageDigests(plan.Steps)
	return plan, true
}

// entriesForRerun returns the entries that a rerun keeps: all but those with the sorted numbers,
// and messages whose values the history did not keep. Those whose positions are at least from
// count as not yet reached. cancel is the cancellation that the rerun continues, if any.
func (t *Task) entriesForRerun(
	removed []uint32, from uint32, cancel Cancellation,
) (kept []JournalEntry) {
	for _, e := range t.ReadJournal(0 /* after */, maxJournalPage).Entries {
		lostMessage := e.Kind == EntryMessage && e.Omitted
		if lostMessage || containsSorted(removed, e.Number) {
			continue
		}

		if e.Position >= from {
			e.Position = 0
		}
		if e.IsPendingChild() && e.Number < cancel.Delivered {
			e.end(EntryCancelled, t.FinishedAt, nil) // it is part of the cancelled work
		}
		kept = append(kept, e)
	}
	return kept
}

// recentMessageDigests returns the digests of the last MaxMessages entries that have a message ID.
func recentMessageDigests(entries []JournalEntry) (digests []uint64) {
	for i := range entries {
		if digest := entries[i].Digest; digest != 0 {
			digests = append(digests, digest)
		}
	}
	return digests[max(0, len(digests)-MaxMessages):]
}

// continuedCancellation returns the cancellation that a rerun takes over, if any. Without it, the
// handler would continue the work that its compensation has undone. name is the entry to repeat, or
// "", and removed includes that entry.
func (t *Task) continuedCancellation(name string, removed []JournalEntry) Cancellation {
	delivered := t.Cancellation.Delivered
	if delivered == 0 {
		return Cancellation{}
	}
	if name == "" && !t.CompensationUnfinished() {
		return Cancellation{}
	}

	// An operator who names an entry from before the cancellation wants that work to run again.
	precedesCancellation := func(e JournalEntry) bool {
		return e.Name == name && e.Position < delivered
	}
	if slices.ContainsFunc(removed, precedesCancellation) {
		return Cancellation{}
	}
	return Cancellation{Reason: t.Cancellation.Reason, Delivered: delivered}
}

// undoneWithCancellation returns the sorted numbers of the entries that a rerun of a cancelled task
// must repeat: interrupted entries, cancelled children, and their pending races. If from is not 0,
// the rerun continues the cancellation, so only the children with at least that number and their
// races are repeated.
func (j journal) undoneWithCancellation(from uint32) []uint32 {
	undone := j.numbers(func(e entry) bool {
		if from == 0 && e.mark() == markInterrupted {
			return true
		}
		if e.kind() != EntryChild || e.number() < from {
			return false
		}
		unhandledFailure := j.provisional(e) && e.mark() == unmarked
		return e.state() == EntryPending || unhandledFailure
	})
	return union(undone, j.openRacesOf(undone))
}

// Compensation returns the name of the first step or child that a task from DecodeFinished recorded
// after its graceful cancellation was delivered, or "".
func (t *Task) Compensation() string {
	delivered := t.Cancellation.Delivered
	if delivered == 0 {
		return ""
	}

	for _, e := range t.journal.all() {
		isWork := e.kind() == EntryStep || e.kind() == EntryChild
		if isWork && e.mark() != markInterrupted && e.position() >= delivered {
			return string(e.name())
		}
	}
	return ""
}

// FailedChild returns the entry of the failed child that c repeats alone, if a task from
// DecodeFinished has one.
func (t *Task) FailedChild(c *Rewind) (JournalEntry, bool) {
	if e := t.journal.failedChild(c); e != nil {
		return t.journal.view(e), true
	}
	return JournalEntry{}, false
}
