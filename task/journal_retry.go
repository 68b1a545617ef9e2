package task

import "slices"

// unhandled reports whether nothing was written to the journal by an attempt that could see how an entry ended. Undoing that outcome
// then contradicts no other entry. An attempt sees the journal as of its lease.
func (j journal) unhandled(e entry) bool { return e.ended() > j.time(journalWriterStart) }

// reopenFailures gives a dead letter that is retried another chance at the failures that it did not handle: it waits again for signals
// that timed out, and for failed children, which are retried too.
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
	m.removeEntries(r, func(e entry) bool { return e.state() == EntryTimedOut && j.unhandled(e) }) // j moves only afterwards
	for _, id := range dead {
		s := m.index.get(id)
		_ = m.retry(s, m.tasks.at(s)) // a dead letter is never refused
	}
}

func (m *Machine) rewind(c *Rewind) Result {
	return m.each([]ID{c.ID}, None, func(s slot, r *record) Code {
		removed := m.journalOf(r).rewound(c.Name)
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

// rewound returns the sorted numbers of the entries that a rewind to a name removes, or none if no entry has the name.
//
// A later signal that has arrived is kept: its sender was told so, and will not send it again. An earlier entry is removed if it lost
// a race that is removed, because a cancelled entry is ready and would win the next one.
func (j journal) rewound(name string) (removed []uint32) {
	losers := map[Time][]uint32{} // by the time of their cancellation, which is when the step that records the winner ended
	found := false
	for _, e := range j.all() {
		named := string(e.name()) == name
		if found = found || named; found && (named || e.kind() != EntrySignal || e.state() != EntryDone) {
			removed = append(removed, e.number())
		} else if e.state() == EntryCancelled {
			losers[e.ended()] = append(losers[e.ended()], e.number())
		}
		if e.kind() == EntryStep {
			if found {
				removed = append(removed, losers[e.ended()]...)
			}
			delete(losers, e.ended())
		}
	}
	slices.Sort(removed)
	return removed
}

// StepsBefore returns the initial journal of a task that repeats a finished one from the first entry with a name, as Rewind would leave it.
// It returns false if there is no such entry. The history keeps only small values; the other entries have Omitted set.
func (t *Task) StepsBefore(name string) (steps []JournalEntry, found bool) {
	removed := t.journal.rewound(name)
	for _, e := range t.ReadJournal(0, maxJournalPage).Entries {
		switch {
		case contains(removed, e.Number):
		case e.Kind == EntryChild && e.State == EntryPending && t.State == Cancelled: // it was cancelled with its parent
		default:
			steps = append(steps, e)
		}
	}
	return steps, len(removed) > 0
}
