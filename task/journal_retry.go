package task

import (
	"bytes"
	"cmp"
	"math"
	"slices"
)

// retrySuffix ends the name of the sleep between the attempts of a step. The step's failure is final if there is no such sleep.
const retrySuffix = " (retry)"

// unhandled reports whether e ended after the start of the last attempt that wrote to the journal. An attempt sees the journal as it was
// when the attempt was leased. No entry can therefore depend on the outcome of an unhandled entry, and that outcome can safely be undone.
func (j journal) unhandled(e entry) bool { return e.ended() > j.time(journalWriterStart) }

// finalFailures returns the sorted numbers of the failed steps that are not waiting for a retry. passed lists the failures after which the
// handler continued, and last lists the others.
func (j journal) finalFailures() (passed, last []uint32) {
	retrying := map[string]bool{}
	for _, e := range j.all() {
		if name, ok := bytes.CutSuffix(e.name(), []byte(retrySuffix)); ok && e.kind() == EntrySleep {
			retrying[string(name)] = true
		}
	}
	for _, e := range j.all() {
		switch {
		case e.kind() != EntryStep || e.state() != EntryFailed || retrying[string(e.name())]:
		case e.number() < j.get(journalFurthest):
			passed = append(passed, e.number())
		default:
			last = append(last, e.number())
		}
	}
	return passed, last
}

// ReplayedFailures returns the names of the failed steps and children of a live task that a retry replays instead of running them again.
func (m *Machine) ReplayedFailures(id ID) (names []string) {
	s := m.index.get(id)
	if s == 0 {
		return nil
	}
	j := m.journalOf(m.tasks.at(s))
	passed, _ := j.finalFailures()
	for _, e := range j.all() {
		if contains(passed, e.number()) || e.kind() == EntryChild && e.state() == EntryFailed && !j.unhandled(e) {
			names = append(names, string(e.name()))
		}
	}
	return names
}

// reopenFailures resets the unhandled failures in the journal of a dead letter that is being retried. Failed steps will run again, and the
// task will wait again for signals that timed out and for failed children. Children that are dead letters are retried too.
func (m *Machine) reopenFailures(r *record) {
	j := m.journalOf(r)
	if j == nil {
		return
	}
	var dead []ID
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		e := j.at(offset)
		if e.state() != EntryFailed || !j.unhandled(e) {
			continue
		}
		if child := m.liveChild(r, e); child != nil {
			if child.state == DeadLetter {
				dead = append(dead, child.id)
			}
			j = m.setEntry(r, j, offset, EntryPending, 0, nil)
		}
	}
	_, failed := j.finalFailures()
	m.removeEntries(r, func(e entry) bool { // j stays valid during the callbacks
		return contains(failed, e.number()) || e.state() == EntryTimedOut && j.unhandled(e)
	})
	for _, id := range dead {
		s := m.index.get(id)
		_ = m.retry(s, m.tasks.at(s)) // a dead letter is never refused
	}
}

func (m *Machine) rewind(c *Rewind) Result {
	return m.each([]ID{c.ID}, None, func(s slot, r *record) Code {
		removed, from := m.journalOf(r).rewound(c.Name)
		switch {
		case r.state == Running:
			return WrongState
		case len(removed) == 0:
			return NoSuchStep
		case m.sweep(s, r):
			return NotLive
		}
		if m.isSuspended(r) {
			m.toPending(s, r)
		}
		m.touch(s, r)
		m.removeEntries(r, func(e entry) bool {
			if !contains(removed, e.number()) {
				if e.position() >= from { // a signal that is kept, and that the handler will reach again
					e.setPosition(0)
				}
				return false
			}
			m.abandon(r, e)
			return true
		})
		if r.state == Blocked {
			return OK
		}
		return m.retry(s, r)
	})
}

// lastReached returns the entry's position or, for a checkpoint, the position at which its value was last saved.
func (e entry) lastReached() uint32 {
	if e.kind() == EntryCheckpoint {
		return e.number()
	}
	return e.position()
}

// rewound returns the sorted numbers of the entries that a rewind to name removes, or nil if no entry has that name. from is the position
// at which the rewind starts. A rewind to a signal that the handler has not reached removes only that signal.
//
// A later signal that has arrived is kept, because its sender received an acknowledgement and will not resend it. If the step that recorded
// the winner of a race (steps.First) is removed, so are the entries that the race cancelled. A cancelled entry counts as ready, and would
// otherwise win the repeated race.
func (j journal) rewound(name string) (removed []uint32, from uint32) {
	found := false
	from = math.MaxUint32
	for _, e := range j.all() {
		if string(e.name()) == name {
			found, from = true, min(from, cmp.Or(e.position(), from))
		}
	}
	if !found {
		return nil, from
	}
	losers := map[Time][]uint32{} // cancelled entries, by cancellation time, which is when the step that records the winner ended
	backoff := name + retrySuffix
	for _, e := range j.all() {
		named := string(e.name()) == name || e.kind() == EntrySleep && string(e.name()) == backoff
		remove := named || e.lastReached() >= from && (e.kind() != EntrySignal || e.state() != EntryDone)
		if remove {
			removed = append(removed, e.number())
		} else if e.state() == EntryCancelled {
			losers[e.ended()] = append(losers[e.ended()], e.number())
		}
		if e.kind() == EntryStep {
			if remove {
				removed = append(removed, losers[e.ended()]...)
			}
			delete(losers, e.ended())
		}
	}
	slices.Sort(removed)
	return removed, from
}

// removedBy returns the entries that a rewind to a name removes, by position and without values.
func (j journal) removedBy(name string) (entries []JournalEntry) {
	removed, _ := j.rewound(name)
	for _, e := range j.all() {
		if contains(removed, e.number()) {
			entries = append(entries, e.view())
		}
	}
	slices.SortStableFunc(entries, func(a, b JournalEntry) int { return cmp.Compare(a.Position, b.Position) })
	return entries
}

// RemovedBy returns the entries of a live task that a Rewind to a name would remove, by position and without values.
func (m *Machine) RemovedBy(id ID, name string) []JournalEntry {
	if s := m.index.get(id); s != 0 {
		return m.journalOf(m.tasks.at(s)).removedBy(name)
	}
	return nil
}

// RemovedBy is Machine.RemovedBy for a task from DecodeFinished.
func (t *Task) RemovedBy(name string) []JournalEntry { return t.journal.removedBy(name) }

// StepsBefore returns the initial journal for a new task that repeats the finished task t from the named entry. The journal is as Rewind
// would leave it. StepsBefore returns false if there is no such entry. The history keeps only small values, so entries with larger values
// have Omitted set.
func (t *Task) StepsBefore(name string) (steps []JournalEntry, found bool) {
	removed, from := t.journal.rewound(name)
	for _, e := range t.ReadJournal(0, maxJournalPage).Entries {
		if e.Position >= from {
			e.Position = 0
		}
		switch {
		case contains(removed, e.Number):
		case e.Kind == EntryChild && e.State == EntryPending && t.State == Cancelled: // the child was cancelled with its parent
		default:
			steps = append(steps, e)
		}
	}
	return steps, len(removed) > 0
}
