package task

import (
	"encoding/binary"
	"math"
)

// The following functions change the journal of a task that has been touched. Each may move the journal in the arena.

// journalOf returns a task's journal, or nil.
func (m *Machine) journalOf(r *record) journal {
	if r.flags&flagJournal == 0 {
		return nil
	}
	return m.coldOf(r).journal
}

// openJournal returns a task's journal, which it creates if necessary.
func (m *Machine) openJournal(r *record) journal {
	if r.flags&flagJournal == 0 {
		c := m.coldOf(r)
		c.journal = make(journal, journalHeader)
		m.setCold(r, c)
		r.flags |= flagJournal
	}
	return m.journalOf(r)
}

// splice replaces n bytes at an offset of j, the task's journal, and returns the new journal. Most changes fit in the existing arena item.
func (m *Machine) splice(r *record, j journal, offset, n int, with []byte) journal {
	old := m.coldBytes(r)
	at, size := len(old)-len(j)+offset, len(old)+len(with)-n
	var frame [binary.MaxVarintLen64]byte
	prefix := binary.PutUvarint(frame[:], uint64(len(old)))
	if binary.PutUvarint(frame[:], uint64(size)) == prefix && classSize(classOf(prefix+size)) == m.arena.size(r.cold) {
		item := m.arena.get(r.cold, m.arena.size(r.cold))
		copy(item, frame[:prefix])
		if len(with) != n {
			copy(item[prefix+at+len(with):], old[at+n:])
		}
		copy(item[prefix+at:], with)
	} else {
		m.setColdBytes(r, append(append(append(make([]byte, 0, size), old[:at]...), with...), old[at+n:]...))
	}
	m.dirty.bytes += max(len(with)-n, 0)
	return m.coldBytes(r)[len(old)-len(j):]
}

// appendEntry adds a pending entry, and returns the journal and the entry's offset.
func (m *Machine) appendEntry(r *record, kind EntryKind, name string, started Time, ref uint64) (journal, int) {
	j := m.openJournal(r)
	j.add(journalLast, 1)
	j.add(journalCount, 1)
	return m.splice(r, j, len(j), 0, newEntry(kind, name, j.get(journalLast), started, ref)), len(j)
}

// setEntry gives the entry at an offset a state and a value. A value beyond the journal's limit is omitted.
func (m *Machine) setEntry(r *record, j journal, offset int, state EntryState, ended Time, value []byte) journal {
	old := j.at(offset)
	m.dropValue(r, j, old)
	var storage byte
	switch {
	case len(value) == 0:
	case len(value) > MaxEntryValue || int(j.get(journalValueBytes))+len(value) > m.bounds.journalValueBytes:
		storage = entryOmitted
	case len(value) > maxInlineValue || len(j) >= maxInlineJournal:
		storage = entryExternal
		m.putValue(valueKey{r.id, old.number()}, value)
	}
	e := old.with(state, ended, value, storage)
	j.add(journalValueBytes, e.storedBytes())
	return m.splice(r, j, offset, len(old), e)
}

// dropValue releases the value of an entry that is about to be replaced or removed, and updates the journal's size.
func (m *Machine) dropValue(r *record, j journal, e entry) {
	j.add(journalValueBytes, -e.storedBytes())
	if e.has(entryExternal) {
		m.deleteValue(valueKey{r.id, e.number()})
	}
}

// removeEntries removes the entries for which remove returns true. None of them may be awaited.
func (m *Machine) removeEntries(r *record, remove func(entry) bool) {
	j := m.journalOf(r)
	first := 0
	var kept []byte // of the entries after the first removed one
	for offset, e := range j.all() {
		switch {
		case remove(e):
			m.dropValue(r, j, e)
			j.add(journalCount, -1)
			if first == 0 {
				first = offset
			}
		case first != 0:
			kept = append(kept, e...)
		}
	}
	if first != 0 {
		m.splice(r, j, first, len(j)-first, kept)
	}
}

// journalUsage holds the quantities that the limits of a journal apply to.
type journalUsage struct {
	entries, bytes, values int
	last                   uint32
}

func (j journal) usage() journalUsage {
	return journalUsage{int(j.get(journalCount)), len(j), int(j.get(journalValueBytes)), j.get(journalLast)}
}

func (u *journalUsage) remove(e entry) {
	u.entries, u.bytes, u.values = u.entries-1, u.bytes-len(e), u.values-e.storedBytes()
}

// admits reports whether one more entry fits in the journal.
func (u journalUsage) admits(b *bounds, name string, value []byte) bool {
	return u.entries < b.journalEntries && u.bytes+entryHeader+len(name) <= maxJournalBytes &&
		u.values+len(value) <= b.journalValueBytes && u.last < math.MaxUint32
}

func validEntry(name string, value []byte) bool {
	return name != "" && len(name) <= MaxEntryName && len(value) <= MaxEntryValue
}
