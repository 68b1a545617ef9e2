package task

import (
	"math"
	"slices"
)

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
	j := t.journal
	st := decodeStepState(t.steps)
	removed := []uint32(nil)
	from := uint32(math.MaxUint32)
	switch {
	case c.Name != "":
		removed, from = j.repeated(c)
		if len(removed) == 0 {
			return plan, false
		}
		plan.Removed = j.views(removed)
	case t.State == Completed:
		removed = j.numbers(func(entry) bool { return true })
	}
	cancel := t.continuedCancellation(c.Name, plan.Removed)
	if t.State == Cancelled {
		removed = union(removed, j.undoneWithCancellation(cancel.Delivered))
	}
	st.replace(j.views(removed))
	plan.Inherits = &Inheritance{KeyPrefix: first(t.KeyPrefix, t.ID.String()), Iterations: st.iterations.list(), Replaced: st.replaced.list()}
	for _, e := range t.ReadJournal(0, maxJournalPage).Entries {
		if e.Position >= from {
			e.Position = 0
		}
		if e.IsPendingChild() && e.Number < cancel.Delivered { // it is part of the cancelled work
			e.end(EntryCancelled, t.FinishedAt, nil)
		}
		if !containsSorted(removed, e.Number) && (e.Kind != EntryMessage || !e.Omitted) {
			plan.Steps = append(plan.Steps, e)
			if e.Digest != 0 {
				plan.Inherits.Digests = append(plan.Inherits.Digests, e.Digest)
			}
		}
	}
	plan.Inherits.Digests = plan.Inherits.Digests[max(0, len(plan.Inherits.Digests)-MaxMessages):]
	plan.Inherits.Cancel = cancel
	return plan, true
}

// continuedCancellation returns the cancellation that a rerun takes over, if any. Without it, the
// handler would continue the work that its compensation has undone. name is the entry to repeat, or
// "", and removed includes that entry.
func (t *Task) continuedCancellation(name string, removed []JournalEntry) Cancellation {
	c := Cancellation{Reason: t.Cancellation.Reason, Delivered: t.Cancellation.Delivered}
	precedes := func(e JournalEntry) bool { return e.Name == name && e.Position < c.Delivered }
	if c.Delivered == 0 || (name == "" && !t.CompensationUnfinished()) || slices.ContainsFunc(removed, precedes) {
		return Cancellation{}
	}
	return c
}

// undoneWithCancellation returns the sorted numbers of the entries that a rerun of a cancelled task
// must repeat: interrupted entries, cancelled children, and their pending races. If from is not 0,
// the rerun continues the cancellation, so only the children with at least that number and their
// races are repeated.
func (j journal) undoneWithCancellation(from uint32) []uint32 {
	ended := j.numbers(func(e entry) bool {
		cancelledChild := e.kind() == EntryChild && (e.state() == EntryPending || (j.provisional(e) && e.mark() == unmarked))
		return (from == 0 && e.mark() == markInterrupted) || (e.number() >= from && cancelledChild)
	})
	return union(ended, j.numbers(func(e entry) bool {
		return e.isOpenRace() && slices.ContainsFunc(e.candidates(), func(n uint32) bool { return containsSorted(ended, n) })
	}))
}

// Compensation returns the name of the first step or child that a task from DecodeFinished recorded
// after its graceful cancellation was delivered, or "".
func (t *Task) Compensation() string {
	for _, e := range t.journal.all() {
		works := (e.kind() == EntryStep || e.kind() == EntryChild) && e.mark() != markInterrupted
		if from := t.Cancellation.Delivered; from != 0 && e.position() >= from && works {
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
