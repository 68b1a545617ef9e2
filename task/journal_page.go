package task

import (
	"encoding/binary"
	"math"
	"slices"
)

// A stored journal is a sequence of bytes that any change can move (journal.go), so leases and
// queries return copies: a JournalEntry for each entry, in pages of limited size.
//
// Copying an entry has two steps. journal.view copies everything but the value, which is enough to
// tell whether the entry fits in a page. copyValue then adds the value if it is in memory. The
// machine does no I/O, so a value that is only in the state file is marked OnDisk, and the caller
// reads it.
//
// A value is inline if it is in the journal's own bytes, and external if it is stored separately.
// An entry's extension has the data that only some kinds of entry need.

const (
	// JournalPageBytes is the size of the first page of a journal, which comes with a lease or a
	// task.
	JournalPageBytes = 256 << 10
	// maxJournalPage is the size of a page that holds any journal.
	maxJournalPage = math.MaxInt

	// entryOverhead approximates the size of an entry in a response, without its name and value.
	entryOverhead = 96
	// iterationOverhead approximates the size of an Iteration in a response, without its prefix.
	iterationOverhead = 16
)

// JournalEntry is a copy of one entry of a journal.
type JournalEntry struct {
	Number     uint32
	Position   uint32 // order in which the handler reached the entry; 0 for a signal not yet reached
	Kind       EntryKind
	State      EntryState
	Name       string
	Value      []byte // for a failed entry, the error text and then its detail
	ValueLen   uint32 // the size of the value, even if Value is nil
	Omitted    bool   // Value is nil, and the journal does not have it
	OnDisk     bool   // Value is nil: read it from the state file and call SetValue
	Awaited    bool   // the task is suspended and waits for the entry
	StartedAt  Time
	FinishedAt Time
	Deadline   Time   // of a sleep, a wait, or a pending child that has not been imported yet
	Child      ID     // set only for a child entry
	Revision   uint64 // set only for a checkpoint

	// The remaining fields require at least LevelStepRules. These describe a failure; see
	// journal_failure.go.
	DetailLen   uint32 // the size of the detail at the end of a failed step's Value
	Provisional bool   // a retry may undo the failure
	ByOperator  bool   // only an operator's retry may undo a step's provisional failure
	Reopened    bool   // a retry wants the step to run again, unless later entries depend on it
	Confirmed   bool   // the failure stands; an older worker's step is neither this nor Provisional

	Interrupted bool // a graceful cancellation was delivered here

	// These describe a signal or message; see journal_mailbox.go.
	Mailbox string // of a signal, if that is not its name
	Digest  uint64 // of a message's ID
	Starts  bool   // the message was sent with Signal.Start

	// These describe a race; see journal_race.go.
	Candidates []uint32 // the numbers of the entries that take part
	Keep       bool     // the race does not cancel its losers

	// These require later levels.
	Run        bool   // the failure was written with JournalWrite.Run; requires LevelRun
	Attempt    uint32 // as in JournalWrite; requires LevelStepAttempts
	PlainSleep bool   // as in JournalWrite; requires LevelStepRepairs
	Supplied   bool   // the result came from CompleteStep; requires LevelStepRepairs
	SaveNumber uint64 // as in JournalWrite; requires LevelStepRepairs
	TypesLen   uint32 // as in JournalWrite; requires levelValueTypes, or levelResultTypes for a child

	sum    uint32 // checksum of the value, if OnDisk is set
	origin uint32 // the number in the value's key, if that is not Number
}

// Size approximates the size of the entry in a response, with its value.
func (e *JournalEntry) Size() int {
	size := entryOverhead + len(e.Name) + len(e.Mailbox)
	size += len(e.Candidates) * binary.MaxVarintLen32
	if e.Omitted {
		return size
	}
	return size + max(int(e.ValueLen), len(e.Value))
}

// SplitValue divides Value into the value itself and its types, which are nil if it has none.
func (e *JournalEntry) SplitValue() (value, types []byte) { return splitTypes(e.Value, e.TypesLen) }

// ref returns the field entryRef of the stored entry, whose meaning depends on the kind.
func (e *JournalEntry) ref() uint64 {
	switch e.Kind {
	case EntrySleep, EntrySignal:
		return uint64(max(e.Deadline, 0))
	case EntryChild:
		return uint64(e.Child)
	case EntryRace:
		return uint64(b2i(e.Keep))
	}
	if ref := failureRef(e.DetailLen, e.Run, e.Attempt); ref != 0 {
		return ref
	}
	return e.Revision
}

// JournalPage is a run of entries of one journal, by ascending number.
type JournalPage struct {
	Entries []JournalEntry
	More    bool   // further entries follow
	Total   uint32 // entries in the whole journal
	Bytes   int    // approximate size of the whole journal in a response

	Iterations []Iteration // least recently used first
	Digests    []uint64    // of recent message IDs; only in the first page, and not for workers
}

// Size approximates the size of the page in a response.
func (p *JournalPage) Size() (size int) {
	for i := range p.Entries {
		size += p.Entries[i].Size()
	}
	for _, iteration := range p.Iterations {
		size += iterationOverhead + len(iteration.Prefix)
	}
	return size
}

// summary returns a page that has the journal's totals but no entries.
func (j journal) summary() JournalPage {
	total := j.get(journalCount)
	if total == 0 {
		return JournalPage{}
	}
	valueBytes := int(j.get(journalValueBytes))
	return JournalPage{
		Total: total,
		More:  true,
		Bytes: len(j) + valueBytes + int(total)*entryOverhead,
	}
}

// pageWithout is like page, but omits the entries for which skip returns true. It calls skip by
// ascending number.
func (j journal) pageWithout(
	skip func(entry) bool, after uint32, budget int, fill func(*JournalEntry, entry),
) JournalPage {
	page := j.summary()
	page.More = false
	for _, e := range j.all() {
		if e.number() <= after || skip(e) {
			continue
		}

		out := j.view(e)
		budget -= out.Size()
		if budget < 0 {
			page.More = true
			break
		}
		fill(&out, e)
		page.Entries = append(page.Entries, out)
	}
	return page
}

// view copies an entry without its value.
func (j journal) view(e entry) JournalEntry {
	out := JournalEntry{
		Number:      e.number(),
		Position:    e.position(),
		Kind:        e.kind(),
		State:       e.state(),
		Name:        string(e.name()),
		ValueLen:    uint32(e.valueLen()),
		Omitted:     e.has(entryOmitted),
		Awaited:     e.has(entryAwaited),
		StartedAt:   e.started(),
		Deadline:    e.deadline(),
		Child:       e.child(),
		Interrupted: e.mark() == markInterrupted,
		Supplied:    e.mark() == markSupplied,
	}
	if e.state() != EntryPending { // a pending child stores its deadline as its end time
		out.FinishedAt = e.ended()
	}
	if e.kind() == EntryCheckpoint {
		out.Revision = e.ref()
		out.SaveNumber = e.saveNumber()
	}
	if e.failed() {
		out.copyFailure(e, j.provisional(e))
	}
	if e.has(entryExtended) {
		out.copyExtension(e)
	}
	return out
}

// copyFailure sets the fields that describe a failed or timed-out entry.
func (e *JournalEntry) copyFailure(stored entry, provisional bool) {
	e.DetailLen = uint32(stored.detailLen())
	e.Run = stored.failedInRun()
	e.Attempt = stored.attempt()

	e.Provisional = provisional
	if provisional {
		e.ByOperator = stored.mark() == markByOperator
		e.Reopened = stored.kind() == EntryStep && stored.has(entryReopened)
	} else {
		e.Confirmed = !stored.isUnmarkedStep()
	}
}

// copyExtension sets the fields that only an entry with an extension has.
func (e *JournalEntry) copyExtension(stored entry) {
	e.PlainSleep = stored.kind() == EntrySleep // a sleep has no other extension
	e.TypesLen = stored.typesLen()

	e.Candidates = stored.candidates()
	e.Keep = stored.keepsLosers()

	e.Digest = stored.digest()
	e.Starts = stored.envelopeHas(envelopeStarts)
	e.origin = stored.origin()
	if stored.hasMailbox() {
		e.Mailbox = string(stored.mailbox())
	}
}

// copyValue adds the value to an entry of a live task, from the cache if it is external. It also
// clears the fields that the cluster's feature level does not have yet.
func (t *journalTable) copyValue(m *Machine, out *JournalEntry, id ID, stored entry) {
	if m.level < LevelStepRules {
		out.Provisional = false
		out.Confirmed = false
	}

	if stored.has(entryExternal) {
		key := valueKey{task: id, number: stored.origin()}
		out.fill(stored, t.cachedValue(m, key))
	} else {
		out.fill(stored, stored.inlineValue())
	}
}

// fill sets e.Value to a copy of value. If value is empty and the stored entry's value is external,
// it sets e.OnDisk instead.
func (e *JournalEntry) fill(stored entry, value []byte) {
	if len(value) > 0 {
		e.Value = slices.Clone(value)
	} else if stored.has(entryExternal) {
		e.OnDisk = true
		e.sum = stored.valueSum()
	}
}

// workerPage is journalPage without the messages, which a worker gets only by receiving them, and
// without the entries that skip accepts.
func (m *Machine) workerPage(
	rec *record, skip func(entry) bool, after uint32, budget int,
) JournalPage {
	journal := m.journalOf(rec)
	hidden := func(e entry) bool { return e.kind() == EntryMessage || skip(e) }
	fill := func(out *JournalEntry, e entry) { m.journals.copyValue(m, out, rec.id, e) }
	page := journal.pageWithout(hidden, after, budget, fill)
	if m.level < LevelStepRules {
		return page // there are no messages or iterations yet
	}

	for _, e := range journal.all() {
		if e.kind() == EntryMessage {
			page.Total--
		}
	}
	page.Iterations = m.stepStateOf(rec).iterations.list()
	return page
}

const (
	versionBlockBytes = 12 // the uint32 number and the uint64 hash
	maxVersionBlocks  = 32
	// maxResentJournal is the size up to which sending a journal with each lease is cheaper than
	// another request.
	maxResentJournal = 16 << 10
)

// leasePageBytes returns how much of the journal comes with a lease. Workers that confirm failures
// also cache journals, so their leases omit a large journal, and they read only its changes. Other
// workers always get a full page, because they may not expect a small journal to have further
// pages.
func (j journal) leasePageBytes() int {
	if j.time(journalWrittenAt) != 0 && j.time(journalWriterStart) == 0 && j.summary().Bytes > maxResentJournal {
		return 0
	}
	return JournalPageBytes
}
