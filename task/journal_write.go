package task

import (
	"math"
	"slices"
)

func (m *Machine) writeJournal(c *WriteJournal, want bool) Result {
	res := Result{Items: make([]Item, len(c.Writes))}
	if want {
		res.Written = make([]JournalEntry, len(c.Writes))
	}
	for i := range c.Writes {
		w, item := &c.Writes[i], &res.Items[i]
		item.ID = w.ID
		s := m.index.get(w.ID)
		if s == 0 {
			item.Code = NotLive
			continue
		}
		r := m.tasks.at(s)
		if item.State = r.state; !m.heldUnder(r, w.Token) {
			item.Code = StaleToken
			continue
		}
		var e entry
		if e, item.Code = m.write(s, r, w); want && e != nil {
			res.Written[i] = m.written(r, e, w)
		}
	}
	return res
}

// write applies one write of the lease holder, and returns its entry.
func (m *Machine) write(s slot, r *record, w *JournalWrite) (entry, Code) {
	if !w.valid() {
		return nil, Invalid
	}
	forget := slices.Sorted(slices.Values(w.Forget))
	_, old := m.journalOf(r).named(w.Kind, w.Name)
	var position uint32 // position that the new entry inherits from the old one, or 0
	if old != nil && w.Kind != EntrySignal && w.Kind != EntryChild {
		position = old.position()
	}
	if old != nil && contains(forget, old.number()) {
		old = nil
	}
	creates := w.Kind != NoEntry && (old == nil || w.Kind == EntryCheckpoint && (w.Revision == 0 || w.Revision > old.ref()))
	if !creates {
		m.touch(s, r)
		m.forgetAndCancel(s, r, forget, w.Cancel)
		if w.Kind == NoEntry {
			return nil, OK
		}
		m.expireEntries(s, r)
		j := m.journalOf(r)
		_, e := j.named(w.Kind, w.Name)
		if e.position() == 0 && j.get(journalLast) < math.MaxUint32 {
			j.add(journalLast, 1)
			j.reach(e)
		}
		return e, Existing
	}

	endsIteration := w.Kind == EntryCheckpoint && len(forget) > 0
	revision, progress := max(w.Revision, 1), true
	if old != nil {
		revision, progress = max(w.Revision, old.ref()+1), !old.holds(w.Value)
		forget = append(forget, old.number())
		slices.Sort(forget)
	}
	if !m.usageWithout(r, forget).admits(&m.bounds, w.Name, w.Value) {
		return nil, JournalFull
	}
	var child Item
	if w.Kind == EntryChild {
		if child = m.spawn(r, w.Child); child.Code != OK && child.Code != UniqueTaken {
			return nil, child.Code
		}
	}
	m.touch(s, r)
	m.forgetAndCancel(s, r, forget, w.Cancel)
	j, offset := m.addEntry(r, w, revision, child)
	if position == 0 || w.Kind == EntryCheckpoint {
		j.reach(j.at(offset))
	}
	if position != 0 {
		j.at(offset).setPosition(position)
	}
	if progress {
		j.setTime(journalWrittenAt, m.now)
		j.setTime(journalWriterStart, m.tasks.extra(r).started)
	}
	if progress && endsIteration { // reset the counters, or occasional failures would add up and end a task that loops indefinitely
		x := m.tasks.extend(r)
		x.attempt, x.failures = 1, 0
		m.updateSummary(s, r, r.state)
	}
	return j.at(offset), OK
}

// reach records that the handler has reached e. It sets the position of e to the highest entry number assigned so far.
func (j journal) reach(e entry) {
	e.setPosition(j.get(journalLast))
	j.set(journalFurthest, e.position())
}

func (w *JournalWrite) valid() bool {
	return (w.Kind == NoEntry || validEntry(w.Name, w.Value)) && w.Duration >= 0 && (w.Child != nil) == (w.Kind == EntryChild) &&
		(w.Child == nil || w.Child.canBeChild())
}

func contains(sorted []uint32, number uint32) bool {
	_, found := slices.BinarySearch(sorted, number)
	return found
}

// usageWithout returns the usage of a task's journal after some entries are removed.
func (m *Machine) usageWithout(r *record, sorted []uint32) journalUsage {
	j := m.journalOf(r)
	usage := j.usage()
	if len(sorted) > 0 {
		for _, e := range j.all() {
			if contains(sorted, e.number()) {
				usage.remove(e)
			}
		}
	}
	return usage
}

// addEntry appends the entry of an admitted write, and returns the journal and the entry's offset.
func (m *Machine) addEntry(r *record, w *JournalWrite, revision uint64, child Item) (journal, int) {
	started, state, value := m.now, EntryDone, w.Value
	var ref uint64
	switch w.Kind {
	case EntryStep:
		started = max(m.now-w.Duration, m.tasks.extra(r).started)
		if w.Failed {
			state = EntryFailed
		}
	case EntryCheckpoint:
		ref = revision
	case EntrySleep, EntrySignal:
		if value = nil; w.Duration > 0 {
			ref = uint64(after(m.now, w.Duration))
		}
		if w.Duration > 0 || w.Kind == EntrySignal {
			state = EntryPending
		}
	case EntryChild:
		if state, ref = EntryPending, uint64(child.ID); child.Code == UniqueTaken {
			state, ref, value = EntryFailed, 0, []byte("the unique key is taken by task "+child.ID.String())
		}
	}
	j, offset := m.appendEntry(r, w.Kind, w.Name, started, ref)
	if state != EntryPending {
		j = m.setEntry(r, j, offset, state, m.now, value)
	}
	return j, offset
}

// forgetAndCancel cancels and removes entries of a running task. Unknown numbers are ignored, because the write may be a retry.
func (m *Machine) forgetAndCancel(s slot, r *record, forget, cancel []uint32) {
	if len(cancel) > 0 {
		cancel = slices.Sorted(slices.Values(cancel))
		m.finishEntries(s, r, func(e entry) (EntryState, string) {
			if !contains(cancel, e.number()) {
				return EntryPending, ""
			}
			m.abandon(r, e)
			return EntryCancelled, ""
		})
	}
	if len(forget) > 0 {
		m.removeEntries(r, func(e entry) bool { return contains(forget, e.number()) })
	}
}

// written copies an entry for the result of a write. It omits a value that the writer already has.
func (m *Machine) written(r *record, e entry, w *JournalWrite) JournalEntry {
	out := e.view()
	if e.state() != EntryFailed && e.valueLen() > 0 && e.holds(w.Value) {
		out.Omitted = true
		return out
	}
	m.copyValue(&out, r.id, e)
	return out
}

// madeProgress reports whether a running task has changed its journal during this attempt.
func (m *Machine) madeProgress(r *record) bool {
	j := m.journalOf(r)
	return j.time(journalWrittenAt) != 0 && j.time(journalWriterStart) == m.tasks.extra(r).started
}

// inProgress reports whether a task is running, is suspended or has recorded work. A newer task with the same unique key neither replaces
// nor changes such a task.
func (m *Machine) inProgress(r *record) bool {
	return r.state == Running || m.isSuspended(r) || m.journalOf(r).time(journalWrittenAt) != 0
}
