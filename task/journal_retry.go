package task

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
		var from uint32
		for _, e := range m.journalOf(r).all() {
			if string(e.name()) == c.Name {
				from = e.number()
				break
			}
		}
		switch {
		case r.state == Running:
			return WrongState
		case from == 0:
			return NoSuchStep
		case m.sweep(s, r):
			return NotLive
		}
		if m.isSuspended(r) {
			m.toPending(s, r)
		}
		m.touch(s, r)
		m.removeEntries(r, func(e entry) bool {
			if e.number() < from || survivesRewind(e.kind(), e.state(), string(e.name()) == c.Name) {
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

// survivesRewind reports whether a later entry is kept. The sender of a signal was told that it arrived, and will not send it again.
func survivesRewind(kind EntryKind, state EntryState, named bool) bool {
	return kind == EntrySignal && state == EntryDone && !named
}

// StepsBefore returns the initial journal of a task that repeats a finished one from the first entry with a name, as Rewind would leave it.
// It returns false if there is no such entry. The history keeps only small values; the other entries have Omitted set.
func (t *Task) StepsBefore(name string) (steps []JournalEntry, found bool) {
	for _, e := range t.ReadJournal(0, maxJournalPage).Entries {
		found = found || e.Name == name
		switch {
		case found && !survivesRewind(e.Kind, e.State, e.Name == name):
		case e.Kind == EntryChild && e.State == EntryPending && t.State == Cancelled: // it was cancelled with its parent
		default:
			steps = append(steps, e)
		}
	}
	return steps, found
}
