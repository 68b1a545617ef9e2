package task

import (
	"cmp"
	"slices"
)

// The history keeps a journal without its external values, except for those of checkpoints, which become inline values of the history
// record. Apply cannot read a value that is only in the state file, so such a value stays external until the record is written there.
//
// Invariant: the set of kept values, and the size that is charged to the history, do not depend on which values are in memory.

// Limits on the checkpoints of a finished task. Apply depends on them, so changing one requires a feature level.
const (
	// maxKeptCheckpoint is the size of one value as it is stored, which includes the overhead of encryption.
	maxKeptCheckpoint = 128 << 10
	// maxKeptCheckpoints is the total size of the external values that a task keeps.
	maxKeptCheckpoints = 1 << 20
)

// keptCheckpoints returns the sorted numbers of the checkpoints whose external values the history keeps. Smaller values come first, so that
// large states do not displace a status.
func (j journal) keptCheckpoints() (numbers []uint32) {
	var candidates []entry
	for _, e := range j.all() {
		if e.kind() == EntryCheckpoint && e.has(entryExternal) && e.valueLen() <= maxKeptCheckpoint {
			candidates = append(candidates, e)
		}
	}
	slices.SortStableFunc(candidates, func(a, b entry) int { return cmp.Compare(a.valueLen(), b.valueLen()) })
	size := 0
	for _, e := range candidates {
		if size += e.valueLen(); size > maxKeptCheckpoints {
			break
		}
		numbers = append(numbers, e.number())
	}
	slices.Sort(numbers)
	return numbers
}

// missingValues describes the values that a history record lacks, because they are only in the state file.
type missingValues struct {
	journalAt int      // the offset of the journal, which ends the record
	numbers   []uint32 // sorted
	bytes     int
}

// appendInlined appends a copy of j in which the entries with the sorted numbers have their values inline. An entry stays external, and is
// returned in missing, if value does not return its value.
func (j journal) appendInlined(b []byte, numbers []uint32, value func(entry) []byte) (_ []byte, missing missingValues) {
	missing.journalAt = len(b)
	b = append(b, j[:journalHeader]...)
	for _, e := range j.all() {
		start := len(b)
		if b = append(b, e...); !contains(numbers, e.number()) {
			continue
		}
		if v := value(e); e.holds(v) {
			b[start+entryFlags] &^= entryExternal
			b = append(b, v...)
		} else {
			missing.numbers, missing.bytes = append(missing.numbers, e.number()), missing.bytes+e.valueLen()
		}
	}
	return b, missing
}

// keepCheckpoints adds the cached values of a finishing task's checkpoints to its history record, and returns the record and what it still
// lacks, or nil.
func (m *Machine) keepCheckpoints(record []byte, r *record) ([]byte, *missingValues) {
	if r.flags&flagJournal == 0 || m.level < levelKeptCheckpoints {
		return record, nil
	}
	j := m.journalOf(r)
	numbers, before := j.keptCheckpoints(), len(record)
	if len(numbers) == 0 {
		return record, nil
	}
	cached := func(e entry) []byte { return m.cachedValue(valueKey{r.id, e.origin()}) }
	record, missing := j.appendInlined(record[:before-len(j)], numbers, cached)
	m.workBytes += len(record) - before + missing.bytes
	if len(missing.numbers) == 0 {
		return record, nil
	}
	return record, &missing
}

// ValueReader returns the record of KindJournalValue that has a key, or nil if it is missing or damaged. The finished task then omits that
// value.
type ValueReader func(key []byte) (record []byte)

func (read ValueReader) of(id ID) func(entry) []byte {
	return func(e entry) []byte {
		record := read(JournalValueKey(id, e.origin()))
		return record[min(len(record), 1):] // after the version
	}
}

// recordBytes returns the size of the result of StoredRecord.
func (f *Finished) recordBytes() int {
	if f.missing == nil {
		return len(f.Record)
	}
	return len(f.Record) + f.missing.bytes
}

// LacksValues reports whether the record must be completed by StoredRecord.
func (f *Finished) LacksValues() bool { return f.missing != nil }

// StoredRecord returns the record to write to the history. It must be called before the checkpoint's records delete the task's values.
func (f *Finished) StoredRecord(read ValueReader) []byte {
	if f.missing == nil {
		return f.Record
	}
	at := f.missing.journalAt
	b, _ := journal(f.Record[at:]).appendInlined(append(make([]byte, 0, f.recordBytes()), f.Record[:at]...), f.missing.numbers, read.of(f.ID))
	return b
}

// LacksValues reports whether t has just finished, and some of its checkpoints have their values only in the state file. ReadJournal omits
// those values until FillValues is called.
func (t *Task) LacksValues() bool { return t.missing != nil }

// FillValues adds the values that t lacks.
func (t *Task) FillValues(read ValueReader) {
	if t.missing != nil {
		t.journal, _ = t.journal.appendInlined(nil, t.missing.numbers, read.of(t.ID))
		t.missing = nil
	}
}
