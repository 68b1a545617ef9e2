package task

import (
	"cmp"
	"slices"
)

// The history keeps some of a journal's external values, which become inline values of the history
// record: those of checkpoints and, if the task finishes in a queue with KeepStepValues, the others
// too. Apply cannot read a value that is only in the state file, so such a value stays external
// until the record is written there.
//
// Invariant: the set of kept values, and the size that is charged to the history, do not depend on
// which values are in memory.

// Limits on the values of a finished task, as they are stored, which includes the overhead of
// encryption. Apply depends on them, so changing one requires a feature level.
const (
	// maxKeptCheckpoint is the size of a checkpoint that is kept without KeepStepValues.
	maxKeptCheckpoint = 128 << 10
	// maxKeptValues is the total size of the external values that a task keeps.
	maxKeptValues = 1 << 20
)

// keepRank says which values are kept first.
type keepRank uint8

const (
	rankCheckpoint keepRank = iota // kept in every queue, so KeepStepValues never displaces one
	rankOther
	rankChild // the child has its result too
)

func (e entry) keepRank() keepRank {
	switch {
	case e.kind() == EntryCheckpoint && e.valueLen() <= maxKeptCheckpoint:
		return rankCheckpoint
	case e.kind() == EntryChild:
		return rankChild
	}
	return rankOther
}

// keptValues returns the sorted numbers of the entries whose external values the history keeps.
// Within a rank, smaller values come first, so that large states do not displace a status.
func (j journal) keptValues(keepSteps bool) (numbers []uint32) {
	var candidates []entry
	for _, e := range j.all() {
		if e.has(entryExternal) && (keepSteps || e.keepRank() == rankCheckpoint) {
			candidates = append(candidates, e)
		}
	}
	slices.SortStableFunc(candidates, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.keepRank(), b.keepRank()), cmp.Compare(a.valueLen(), b.valueLen()))
	})
	room := maxKeptValues
	for _, e := range candidates {
		if e.valueLen() <= room {
			numbers = append(numbers, e.number())
			room -= e.valueLen()
		}
	}
	slices.Sort(numbers)
	return numbers
}

// stepValueBytes returns an upper bound on the values that KeepStepValues adds to the history if
// the task finishes now.
func (m *Machine) stepValueBytes(r *record) int {
	if !m.queueOf(r).settings.KeepStepValues {
		return 0
	}
	return min(int(m.journalOf(r).get(journalValueBytes)), maxKeptValues)
}

// missingValues describes the values that a history record lacks, because they are only in the
// state file.
type missingValues struct {
	journalAt int      // the offset of the journal, which ends the record
	numbers   []uint32 // sorted
	bytes     int
}

// appendInlined appends a copy of j in which the entries with the sorted numbers have their values
// inline. An entry stays external, and is returned in missing, if value does not return its value.
func (j journal) appendInlined(b []byte, numbers []uint32, value func(entry) []byte) (_ []byte, missing missingValues) {
	missing.journalAt = len(b)
	b = append(b, j[:journalHeader]...)
	for _, e := range j.all() {
		start := len(b)
		b = append(b, e...)
		if !containsSorted(numbers, e.number()) {
			continue
		}
		if v := value(e); e.hasValue(v) {
			b[start+entryFlags] &^= entryExternal
			b = append(b, v...)
		} else {
			missing.numbers = append(missing.numbers, e.number())
			missing.bytes += e.valueLen()
		}
	}
	return b, missing
}

// keepValues adds the cached values that a finishing task keeps to its history record, and returns
// the record and what it still lacks, or nil.
func (m *Machine) keepValues(record []byte, r *record) ([]byte, *missingValues) {
	if r.flags&flagJournal == 0 || m.level < levelKeptCheckpoints {
		return record, nil
	}
	j := m.journalOf(r)
	numbers := j.keptValues(m.queueOf(r).settings.KeepStepValues)
	before := len(record)
	if len(numbers) == 0 {
		return record, nil
	}
	cached := func(e entry) []byte { return m.journals.cachedValue(m, valueKey{r.id, e.origin()}) }
	record, missing := j.appendInlined(record[:before-len(j)], numbers, cached)
	m.workBytes += len(record) - before + missing.bytes
	if len(missing.numbers) == 0 {
		return record, nil
	}
	return record, &missing
}

// ValueReader returns the record of KindJournalValue that has a key, or nil if it is missing or
// damaged. The finished task then omits that value.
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

// StoredRecord returns the record to write to the history. It must be called before the
// checkpoint's records delete the task's values.
func (f *Finished) StoredRecord(read ValueReader) []byte {
	if f.missing == nil {
		return f.Record
	}
	at := f.missing.journalAt
	b, _ := journal(f.Record[at:]).appendInlined(append(make([]byte, 0, f.recordBytes()), f.Record[:at]...), f.missing.numbers, read.of(f.ID))
	return b
}

// LacksValues reports whether t has just finished, and some of the values that it keeps are only in
// the state file. ReadJournal omits those values until FillValues is called.
func (t *Task) LacksValues() bool { return t.missing != nil }

// FillValues adds the values that t lacks.
func (t *Task) FillValues(read ValueReader) {
	if t.missing != nil {
		t.journal, _ = t.journal.appendInlined(nil, t.missing.numbers, read.of(t.ID))
		t.missing = nil
	}
}
