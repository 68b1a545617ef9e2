package task

import (
	"math"
	"slices"
)

func (*WriteJournal) opcode() opcode    { return opWriteJournal }
func (*WriteJournal) creates() creation { return creation{} }

func (c *WriteJournal) needs(w *needWalk) {
	for i := range c.Writes {
		w.child(&c.Writes[i])
	}
}

func (c *WriteJournal) apply(m *Machine) Result {
	res := Result{Items: make([]Item, len(c.Writes))}
	if m.wantResults {
		res.Written = make([]JournalEntry, len(c.Writes))
		if m.level >= LevelStepRules {
			res.Notes = make([]WriteNotes, len(c.Writes))
		}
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
		item.State = r.state
		if !m.heldUnder(r, w.Token) {
			item.Code = StaleToken
			continue
		}
		var e entry
		e, item.Code = m.write(s, r, w)
		if e != nil && (w.Kind == EntrySignal || w.Kind == EntryRace) {
			m.journalOf(r).noteTold(e)
		}
		if m.wantResults && e != nil {
			res.Written[i] = m.written(r, e, w)
		}
		if res.Notes != nil {
			res.Notes[i] = m.notes(r, e, w)
		}
	}
	return res
}

// change is a write together with what it finds in the journal.
type change struct {
	*JournalWrite
	waits    []uint32 // sorted numbers of the entries that an interruption includes
	forget   []uint32 // sorted numbers of the entries to remove
	confirm  []entry  // valid until the journal changes
	old      entry    // the entry with the same kind and name, unless it is forgotten; likewise
	position uint32   // that the new entry inherits from the old one, or 0
	changes  bool     // the write adds an entry or changes its value
}

// write applies one write of the lease holder, and returns its entry.
func (m *Machine) write(s slot, r *record, w *JournalWrite) (entry, Code) {
	if !w.valid() || w.UsesStepRules() && m.level < w.Level() {
		return nil, Invalid
	}
	j := m.journalOf(r)
	c := change{JournalWrite: w, forget: slices.Sorted(slices.Values(w.Forget))}
	if w.Interrupt && m.level >= LevelRun {
		alone := *w
		alone.Cancel = nil
		c.JournalWrite, c.waits = &alone, slices.Sorted(slices.Values(w.Cancel))
	}
	var ok bool
	if c.confirm, ok = j.toConfirm(w.Confirm); !ok {
		return nil, JournalChanged
	}
	if w.Kind != NoEntry {
		c.findOld(j)
	}
	switch {
	case w.Interrupt && c.old == nil && !m.interruptsStep(r, &c):
		m.prepare(s, r, &change{JournalWrite: &JournalWrite{}, confirm: c.confirm})
		return nil, OK
	case w.Kind == NoEntry:
		m.prepare(s, r, &c)
		return nil, OK
	case c.old == nil || w.Kind == EntryCheckpoint && (w.Revision == 0 || w.Revision > c.old.ref()):
		return m.createEntry(s, r, &c)
	}
	m.prepare(s, r, &c)
	return m.reachAgain(s, r, w), Existing
}

// findOld looks up the entry with the write's kind and name. An interruption replaces a failed step
// that was going to run again.
func (c *change) findOld(j journal) {
	_, c.old = j.named(c.Kind, c.Name)
	if c.old == nil {
		return
	}
	if c.Kind != EntrySignal && c.Kind != EntryChild {
		c.position = c.old.position()
	}
	if c.Interrupt && c.old.state() == EntryFailed {
		if sleep := j.backoffOf(c.Name); sleep != nil {
			c.alsoForget(sleep, c.old)
		} else if c.old.has(entryReopened) {
			c.alsoForget(c.old)
		}
	}
	if contains(c.forget, c.old.number()) {
		c.old = nil
	}
}

func (c *change) alsoForget(entries ...entry) {
	for _, e := range entries {
		c.forget = append(c.forget, e.number())
	}
	slices.Sort(c.forget)
}

// reachAgain returns the current state of an entry that a write found, and gives an early signal
// its position.
func (m *Machine) reachAgain(s slot, r *record, w *JournalWrite) entry {
	m.expireEntries(s, r)
	j := m.journalOf(r)
	offset, e := j.named(w.Kind, w.Name)
	if e != nil && e.position() == 0 && j.get(journalLast) < math.MaxUint32 {
		j.add(journalLast, 1)
		j.reach(e)
		m.noteProgress(s, r, w.Kind)
		return m.journalOf(r).at(offset)
	}
	return e
}

// createEntry applies a write that adds or overwrites an entry.
func (m *Machine) createEntry(s slot, r *record, c *change) (entry, Code) {
	endsIteration := c.Kind == EntryCheckpoint && len(c.forget) > 0
	revision, repeated := max(c.Revision, 1), c.repeatsSave()
	c.changes = true
	if c.old != nil {
		revision, c.changes = max(c.Revision, c.old.ref()+1), !c.old.holds(c.Value)
		c.alsoForget(c.old)
	}
	child, code := m.admitEntry(r, c)
	if code != OK {
		return nil, code
	}
	m.prepare(s, r, c)
	if !c.ConfirmsFailures && c.changes {
		m.settleUndone(r, true)
	}
	if c.changes {
		m.noteChange(r, repeated)
	}
	j, offset := m.addEntry(r, c.JournalWrite, revision, child)
	e := j.at(offset)
	if c.position == 0 || c.Kind == EntryCheckpoint {
		j.reach(e)
	}
	if c.position != 0 {
		e.setPosition(c.position)
	}
	if c.Kind == EntryCheckpoint {
		m.emitCheckpoint(r)
	}
	if c.Kind == EntryStep && c.Failed {
		m.noteSessionFailure(r)
	}
	if c.Reopen == ReopenByOperator { // the step has used its own attempts
		m.failCanary(r, canaryStepFailed)
	}
	if !c.changes {
		return e, OK
	}
	j.setTime(journalWrittenAt, m.now)
	if !c.ConfirmsFailures {
		j.setTime(journalWriterStart, m.tasks.extra(r).started)
	}
	switch {
	case endsIteration: // reset the counters, or occasional failures would add up and end a task that loops indefinitely
		m.tasks.extend(r).attempt = 1
		m.resetFailures(r)
		m.setBaseline(r, 0)
		m.updateSummary(s, r, r.state)
	case e.isProgress(e.state()) || e.child() != 0:
		m.noteProgress(s, r, c.Kind)
	case c.Attempt != 0:
		m.recordStepAttempt(s, r, c.JournalWrite)
	}
	return m.followUp(s, r, c, offset), OK
}

// repeatsSave reports whether the write is a save that gets no further than the stored one. Its
// value may still differ, as a status with a timestamp does in every run.
func (c *change) repeatsSave() bool {
	return c.old != nil && len(c.Forget) == 0 && c.SaveNumber != 0 && c.SaveNumber <= c.old.saveNumber()
}

// noteChange must precede each change of the journal by the lease holder. repeated means that the
// change is a repeated save.
func (m *Machine) noteChange(r *record, repeated bool) {
	if m.level < levelRepeatedSaves {
		return
	}
	if st, only := m.stepStateOf(r), repeated && !m.madeProgress(r); st.onlyRepeatedSaves != only {
		st.onlyRepeatedSaves = only
		m.setStepState(r, &st)
	}
}

// admitEntry checks that a new entry fits, and spawns its child.
func (m *Machine) admitEntry(r *record, c *change) (child Item, code Code) {
	j := m.journalOf(r)
	size := entryHeader + len(c.Name) + extensionSize(len(c.extension(j)))
	switch {
	case c.Kind == EntryRace && !j.admitsRace(c.Candidates):
		return child, Invalid
	case !m.usageAfter(j, c).fits(&m.bounds, size, len(c.Value)+len(c.Detail)):
		return child, JournalFull
	case c.Kind != EntryChild:
		return child, OK
	}
	child = m.spawn(r, c.Name, c.Child)
	if child.Code != OK && child.Code != UniqueTaken {
		return child, child.Code
	}
	if len(c.Confirm) > 0 { // replacing an earlier child through its unique key changes the journal
		c.confirm, _ = m.journalOf(r).toConfirm(c.Confirm)
	}
	return child, OK
}

// followUp applies the consequences of the new entry at an offset, and returns the entry as it is
// afterwards.
func (m *Machine) followUp(s slot, r *record, w *change, offset int) entry {
	switch {
	case len(w.waits) > 0:
		m.interrupt(s, r, m.journalOf(r).interruptibleOf(w.waits))
		_, e := m.journalOf(r).named(w.Kind, w.Name)
		return e
	case w.Interrupt:
		m.noteDelivery(r)
	case w.Kind == EntryRace:
		m.expireEntries(s, r)
		_, e := m.journalOf(r).named(w.Kind, w.Name)
		return e
	case w.Kind == EntrySignal && m.level >= LevelStepRules && m.match(s, r, first(w.Mailbox, w.Name)):
		_, e := m.journalOf(r).named(w.Kind, w.Name)
		return e
	}
	return m.journalOf(r).at(offset)
}

// reach records that the handler has reached e. It sets the position of e to the highest entry
// number assigned so far.
func (j journal) reach(e entry) {
	e.setPosition(j.get(journalLast))
	j.set(journalFurthest, e.position())
}

func (w *JournalWrite) valid() bool {
	return (w.Kind == NoEntry || validEntry(w.Name, w.Value)) && w.Duration >= 0 && (w.Child != nil) == (w.Kind == EntryChild) &&
		(w.Child == nil || w.Child.canBeChild()) && w.validRules()
}

func (w *JournalWrite) validRules() bool {
	failure := w.Kind == EntryStep && w.Failed
	return w.Kind != EntryMessage && (len(w.Candidates) > 0) == (w.Kind == EntryRace) && len(w.Candidates) <= MaxJournalEntries &&
		(len(w.Detail) == 0 || failure && len(w.Value) > 0 && len(w.Value)+len(w.Detail) <= MaxEntryValue) &&
		(w.Reopen == ReopenNever || failure) && (w.Mailbox == "" || w.Kind == EntrySignal) && (w.Until == 0 || w.Kind == EntrySleep) &&
		(!w.Interrupt || w.Kind == EntryStep && !w.Failed) && (!w.Stopped || w.Interrupt) && (!w.Run || failure || w.Interrupt) &&
		max(len(w.Mailbox), len(w.ForgetPrefix)) <= MaxEntryName && (w.Attempt == 0 || failure && w.Attempt <= MaxStepAttempt) &&
		(!w.PlainSleep || NamesBackoff(w.Kind, w.Name)) && (w.SaveNumber == 0 || w.Kind == EntryCheckpoint)
}

// extension returns the extension of the entry that w adds to j.
func (w *JournalWrite) extension(j journal) []byte {
	switch {
	case w.Kind == EntryRace:
		return encodeCandidates(w.Candidates)
	case w.Mailbox != "" && w.Mailbox != w.Name:
		return newEnvelope(0, 0, false, w.Mailbox)
	case len(w.Detail) > 0:
		return j.errorStart(w.Value)
	case w.PlainSleep:
		return []byte(plainSleep)
	case w.SaveNumber != 0:
		return encodeSaveNumber(w.SaveNumber)
	}
	return nil
}

// errorStart returns the extension of a step whose error has a detail: as much of the text as would
// be inline, and at least one byte.
func (j journal) errorStart(text []byte) []byte {
	if len(j) >= maxInlineJournal {
		return text[:1]
	}
	return text[:min(len(text), maxInlineValue)]
}

func contains(sorted []uint32, number uint32) bool {
	_, found := slices.BinarySearch(sorted, number)
	return found
}

// usageAfter returns the usage of a journal after a write has removed entries. A message is not
// removed, even with the entry that holds it if that is also cancelled.
func (m *Machine) usageAfter(j journal, c *change) journalUsage {
	usage := j.usage()
	if len(c.forget) == 0 {
		return usage
	}
	cancel := slices.Sorted(slices.Values(c.Cancel))
	for _, e := range j.all() {
		returned := m.level >= LevelStepRules && e.isReceived() && contains(cancel, e.number())
		if c.removes(e) && !returned {
			usage.remove(e)
		}
	}
	return usage
}

func (c *change) removes(e entry) bool {
	return contains(c.forget, e.number()) && e.kind() != EntryMessage
}

// addEntry appends the entry of an admitted write, and returns the journal and the entry's offset.
func (m *Machine) addEntry(r *record, w *JournalWrite, revision uint64, child Item) (journal, int) {
	started := m.now
	state := EntryDone
	value := w.Value
	mark := unmarked
	var ref uint64
	switch w.Kind {
	case EntryStep:
		started = max(m.now-w.Duration, m.tasks.extra(r).started)
		if w.Failed {
			state = EntryFailed
			mark = w.failureMark()
			value = append(slices.Clip(value), w.Detail...)
			ref = failureRef(uint32(len(w.Detail)), w.Run, w.Attempt)
		} else if w.Interrupt {
			state = EntryCancelled
			mark = markInterrupted
			value = nil
		}
	case EntryCheckpoint:
		ref = revision
	case EntrySleep, EntrySignal:
		value, ref = nil, uint64(max(w.Until, 0))
		if w.Duration > 0 && w.Until == 0 {
			ref = uint64(after(m.now, w.Duration))
		}
		if w.Duration > 0 && w.Until == 0 || w.Until > m.now || w.Kind == EntrySignal {
			state = EntryPending
		}
	case EntryChild:
		state, ref = EntryPending, uint64(child.ID)
		if child.Code == UniqueTaken {
			state = EntryFailed
			ref = 0
			value = []byte("the unique key is taken by task " + child.ID.String())
		}
	case EntryRace:
		state, ref = EntryPending, uint64(b2i(w.Keep))
	}
	j, offset := m.appendEntry(r, w.Kind, w.Name, started, ref, w.extension(m.journalOf(r)))
	if state != EntryPending {
		j = m.setEntry(r, j, offset, state, m.now, value)
		j.at(offset).setMark(mark)
		j.at(offset)[entryFlags] |= byte(b2i(w.Reopen == ReopenAlways)) * entryReopened
	} else if w.Until != 0 {
		j.at(offset).setMark(markAbsolute)
	}
	return j, offset
}

// prepare confirms, cancels and removes entries for an admitted write. Unknown numbers are ignored,
// because the write may be a retry.
func (m *Machine) prepare(s slot, r *record, c *change) {
	m.touch(s, r)
	for _, e := range c.confirm {
		e.setMark(markConfirmed)
	}
	var overwritten uint32
	if c.old != nil {
		overwritten = c.old.number()
	}
	if c.Kind == EntryCheckpoint && c.changes {
		m.setRepeats(s, r, false)
	}
	if len(c.Cancel)+len(c.forget) == 0 {
		return
	}
	returns := m.cancelEntries(s, r, c)
	forgot := false
	if len(c.forget) > 0 {
		m.removeEntries(r, func(e entry) bool {
			forgot = forgot || c.removes(e) && e.number() != overwritten
			return c.removes(e)
		})
	}
	returns.deliver(s)
	if forgot && c.forgetsPrefix() {
		m.nextIteration(r, c.ForgetPrefix)
	}
	if forgot && c.Kind == EntryCheckpoint && !c.changes {
		m.setRepeats(s, r, true)
	}
}

// cancelEntries cancels the entries that a write lists, and returns the messages that they had
// received.
func (m *Machine) cancelEntries(s slot, r *record, c *change) returns {
	if len(c.Cancel) == 0 {
		return returns{}
	}
	cancel := slices.Sorted(slices.Values(c.Cancel))
	if m.level >= LevelStepRules { // an entry that has reached its deadline may have won a race
		m.decideRaces(s, r)
	}
	m.finishEntries(s, r, func(e entry) (EntryState, string) {
		if !contains(cancel, e.number()) {
			return EntryPending, ""
		}
		m.abandon(r, e)
		return EntryCancelled, ""
	})
	j, returns := m.journalOf(r), m.newReturns(r)
	for offset := journalHeader; offset < len(j) && m.level >= LevelStepRules; offset += len(j.at(offset)) {
		if e := j.at(offset); e.isReceived() && contains(cancel, e.number()) {
			j = returns.take(j, offset, c.removes(e))
		}
	}
	return returns
}

func (m *Machine) notes(r *record, e entry, w *JournalWrite) WriteNotes {
	st := m.stepStateOf(r)
	n := WriteNotes{CancelRequested: st.cancel.requested(), AttemptsLeft: m.attemptsLeft(r)}
	if w.forgetsPrefix() {
		n.Iteration = st.iterations.of(w.ForgetPrefix)
	}
	if e != nil {
		n.Candidates = m.raceResult(r, e)
	}
	return n
}

// written copies an entry for the result of a write. It omits a value that the writer already has.
func (m *Machine) written(r *record, e entry, w *JournalWrite) JournalEntry {
	out := m.journalOf(r).view(e)
	if e.state() != EntryFailed && e.valueLen() > 0 && e.holds(w.Value) {
		out.Omitted = true
		return out
	}
	m.copyValue(&out, r.id, e)
	return out
}

// madeProgress reports whether a running task has changed its journal during this attempt, other
// than with repeated saves.
func (m *Machine) madeProgress(r *record) bool {
	j, started := m.journalOf(r), m.tasks.extra(r).started
	written := j.time(journalWrittenAt)
	changed := written != 0 && (j.time(journalWriterStart) == started || m.level >= LevelStepRules && written > started)
	return changed && !m.stepStateOf(r).onlyRepeatedSaves
}

// inProgress reports whether a task is running, is suspended or has recorded work. A newer task
// with the same unique key neither replaces nor changes such a task.
func (m *Machine) inProgress(r *record) bool {
	return r.state == Running || m.isSuspended(r) || m.journalOf(r).time(journalWrittenAt) != 0
}
