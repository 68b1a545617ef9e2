package task

import (
	"math"
	"slices"
)

const (
	// JournalPageBytes is the size of the first page of a journal, which comes with a lease or a
	// task.
	JournalPageBytes = 256 << 10
	// entryOverhead approximates the size of an entry in a response, without its name and value.
	entryOverhead  = 96
	maxJournalPage = math.MaxInt
)

// JournalEntry is a copy of one entry of a journal.
type JournalEntry struct {
	Number     uint32
	Position   uint32 // order in which the handler reached the entry; 0 for a signal not yet reached
	Kind       EntryKind
	State      EntryState
	Name       string
	Value      []byte // for a failed entry, the error text and then its detail
	ValueLen   uint32
	Omitted    bool // Value is nil, and the journal does not have it
	OnDisk     bool // Value is nil: read it from the state file and call SetValue
	Awaited    bool
	StartedAt  Time
	FinishedAt Time
	Deadline   Time   // of a sleep, a wait, or a pending child that has not been imported yet
	Child      ID     // set only for a child entry
	Revision   uint64 // set only for a checkpoint

	// The following fields require LevelStepRules.
	DetailLen   uint32 // the size of the detail at the end of a failed step's Value
	Provisional bool   // a retry may undo the failure
	ByOperator  bool   // only an operator's retry may undo a step's provisional failure
	Reopened    bool   // a retry wants the step to run again, unless later entries depend on its failure
	Confirmed   bool   // the failure stands; a step of an older worker is neither this nor Provisional
	Interrupted bool   // a graceful cancellation was delivered here
	Mailbox     string // of a signal, if that is not its name
	Digest      uint64 // of a message's ID
	Starts      bool   // the message was sent with Signal.Start
	Candidates  []uint32
	Keep        bool   // the race does not cancel its losers
	Run         bool   // the failure was written with JournalWrite.Run; requires LevelRun
	Attempt     uint32 // as in JournalWrite; requires LevelStepAttempts
	PlainSleep  bool   // as in JournalWrite; requires LevelStepRepairs
	Supplied    bool   // the result came from CompleteStep; likewise
	SaveNumber  uint64 // as in JournalWrite; likewise

	sum    uint32 // checksum of the value, if OnDisk is set
	origin uint32 // the number in the value's key, if that is not Number
}

// Size approximates the size of the entry in a response, with its value.
func (e *JournalEntry) Size() int {
	n := entryOverhead + len(e.Name) + len(e.Mailbox) + 5*len(e.Candidates)
	if e.Omitted {
		return n
	}
	return n + max(int(e.ValueLen), len(e.Value))
}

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
func (p *JournalPage) Size() (n int) {
	for i := range p.Entries {
		n += p.Entries[i].Size()
	}
	for _, i := range p.Iterations {
		n += len(i.Prefix) + 16
	}
	return n
}

// summary returns a page that has the journal's totals but no entries.
func (j journal) summary() JournalPage {
	total := j.get(journalCount)
	if total == 0 {
		return JournalPage{}
	}
	return JournalPage{Total: total, More: true, Bytes: len(j) + int(j.get(journalValueBytes)) + int(total)*entryOverhead}
}

// page copies the entries whose numbers are greater than after, as many as fit in budget bytes. It
// calls fill to add each entry's value.
func (j journal) page(after uint32, budget int, fill func(*JournalEntry, entry)) JournalPage {
	return j.pageWithout(func(entry) bool { return false }, after, budget, fill)
}

// pageWithout is like page, but omits the entries for which skip returns true. It calls skip by
// ascending number.
func (j journal) pageWithout(skip func(entry) bool, after uint32, budget int, fill func(*JournalEntry, entry)) JournalPage {
	p := j.summary()
	p.More = false
	for _, e := range j.all() {
		if e.number() <= after || skip(e) {
			continue
		}
		out := j.view(e)
		budget -= out.Size()
		if budget < 0 {
			p.More = true
			break
		}
		fill(&out, e)
		p.Entries = append(p.Entries, out)
	}
	return p
}

// view copies an entry without its value.
func (j journal) view(e entry) JournalEntry {
	out := JournalEntry{
		Number: e.number(), Kind: e.kind(), State: e.state(), Name: string(e.name()), ValueLen: uint32(e.valueLen()),
		Omitted: e.has(entryOmitted), Awaited: e.has(entryAwaited), StartedAt: e.started(), FinishedAt: e.ended(),
		Deadline: e.deadline(), Child: e.child(), Position: e.position(),
	}
	if e.state() == EntryPending {
		out.FinishedAt = 0
	}
	if e.kind() == EntryCheckpoint {
		out.Revision = e.ref()
		out.SaveNumber = e.saveNumber()
	}
	if e.failed() {
		out.DetailLen = uint32(e.detailLen())
		out.Provisional = j.provisional(e)
		out.Run = e.failedInRun()
		out.Attempt = e.attempt()
		out.Confirmed = !out.Provisional && (e.kind() != EntryStep || e.mark() != unmarked)
		out.ByOperator = out.Provisional && e.mark() == markByOperator
		out.Reopened = out.Provisional && e.kind() == EntryStep && e.has(entryReopened)
	}
	out.Interrupted = e.mark() == markInterrupted
	out.Supplied = e.mark() == markSupplied
	if e.has(entryExtended) {
		out.PlainSleep = e.kind() == EntrySleep
		out.Candidates = e.candidates()
		out.Keep = e.kind() == EntryRace && e.ref() != 0
		out.Digest = e.digest()
		out.Starts = e.envelopeHas(envelopeStarts)
		out.origin = e.origin()
		if e.hasMailbox() {
			out.Mailbox = string(e.mailbox())
		}
	}
	return out
}

// copyValue adds the value to an entry of a live task, from the cache if it is external.
func (m *Machine) copyValue(out *JournalEntry, id ID, e entry) {
	if m.level < LevelStepRules {
		out.Provisional = false
		out.Confirmed = false
	}
	if e.has(entryExternal) {
		out.fill(e, m.cachedValue(valueKey{id, e.origin()}))
	} else {
		out.fill(e, e.inlineValue())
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

// Journal returns a live task's entries whose numbers are greater than after, as many as fit in
// budget bytes. It returns false if the task is not live.
func (m *Machine) Journal(id ID, after uint32, budget int) (JournalPage, bool) {
	s := m.index.get(id)
	if s == 0 {
		return JournalPage{}, false
	}
	return m.journalPage(m.tasks.at(s), after, budget), true
}

// NamedEntry returns an entry of a live task's journal. Its kind is NoEntry if there is no such
// entry. It returns false if the task is not live.
func (m *Machine) NamedEntry(id ID, kind EntryKind, name string) (out JournalEntry, live bool) {
	s := m.index.get(id)
	if s == 0 {
		return out, false
	}
	j := m.journalOf(m.tasks.at(s))
	if _, e := j.findByName(kind, name); e != nil {
		out = j.view(e)
		m.copyValue(&out, id, e)
	}
	return out, true
}

func (m *Machine) journalPage(r *record, after uint32, budget int) JournalPage {
	p := m.journalOf(r).page(after, budget, func(out *JournalEntry, e entry) { m.copyValue(out, r.id, e) })
	p.addState(m.stepStateOf(r), after)
	return p
}

func (p *JournalPage) addState(st stepState, after uint32) {
	p.Iterations = st.iterations.list()
	if after == 0 {
		p.Digests = st.digests.list()
	}
}

// workerPage is journalPage without the messages, which a worker gets only by receiving them, and
// without the entries that skip accepts.
func (m *Machine) workerPage(r *record, skip func(entry) bool, after uint32, budget int) JournalPage {
	j := m.journalOf(r)
	hidden := func(e entry) bool { return e.kind() == EntryMessage || skip(e) }
	p := j.pageWithout(hidden, after, budget, func(out *JournalEntry, e entry) { m.copyValue(out, r.id, e) })
	if m.level < LevelStepRules {
		return p
	}
	for _, e := range j.all() {
		p.Total -= uint32(b2i(e.kind() == EntryMessage))
	}
	p.Iterations = m.stepStateOf(r).iterations.list()
	return p
}

// Awaited returns up to limit of the entries that a suspended task waits for, how many there are,
// and whether one is enough to resume it.
func (m *Machine) Awaited(id ID, limit int) (entries []JournalEntry, total int, first bool) {
	s := m.index.get(id)
	if s == 0 {
		return nil, 0, false
	}
	j := m.journalOf(m.tasks.at(s))
	for e := range j.watched() {
		if e.kind() == EntryRace { // its candidates follow
			continue
		}
		total++
		if total <= limit {
			entries = append(entries, j.view(e))
		}
	}
	return entries, total, int(j.get(journalRemaining)) < total
}

// AwaitsSignal reports whether the recipient of a signal has a pending wait for it.
func (m *Machine) AwaitsSignal(c *Signal) bool {
	s := m.index.get(m.recipient(c))
	if s == 0 {
		return false
	}
	return m.journalOf(m.tasks.at(s)).openMailbox(c.Name, 0).receiver != 0
}

// UnexpectedSignals returns the names of up to limit signals that a live task has received since it
// last started, and that it was not waiting for.
func (m *Machine) UnexpectedSignals(id ID, limit int) (names []string) {
	s := m.index.get(id)
	if s == 0 {
		return nil
	}
	r := m.tasks.at(s)
	for _, e := range m.journalOf(r).all() {
		if e.isUnreceived() && e.ended() > m.tasks.extra(r).started && len(names) < limit && !slices.Contains(names, string(e.name())) {
			names = append(names, string(e.name()))
		}
	}
	return names
}

// ReadJournal is Machine.Journal for a task from DecodeFinished or DecodeTask.
func (t *Task) ReadJournal(after uint32, budget int) JournalPage {
	p := t.journal.page(after, budget, func(out *JournalEntry, e entry) {
		switch {
		case !e.has(entryExternal) || !t.State.Finished():
			out.fill(e, e.inlineValue())
		case e.detailLen() > 0 && len(e.extension()) > 1:
			out.Value = slices.Clone(e.extension())
			out.ValueLen = uint32(len(e.extension()))
			out.DetailLen = 0
		default:
			out.Omitted = true
			out.DetailLen = 0
		}
	})
	p.addState(decodeStepState(t.steps), after)
	return p
}

// HasSignal reports whether a task from DecodeFinished received a signal.
func (t *Task) HasSignal(name string) bool {
	_, e := t.journal.findByName(EntrySignal, name)
	return e != nil && e.state() == EntryDone
}
