package task

import (
	"cmp"
	"math"
	"slices"
)

// This file applies WriteJournal (journal_command.go), with which the holder of a lease adds
// entries to its task's journal (journal.go).
//
// An entry is identified by its kind and name. If a write finds such an entry, it returns that
// entry with the code Existing. A handler that runs again therefore gets its earlier results, and a
// retried write adds nothing. Only a checkpoint is overwritten; a write of a checkpoint is called a
// save.
//
// Besides adding an entry, a write can act on other entries, which it lists by number:
//
//   - Confirming a failed entry records that the handler has acted on the failure, so that a retry
//     of the task can no longer undo it.
//   - Cancelling a pending entry ends it. Cancelling a signal entry that has received a message
//     returns the message to its mailbox.
//   - Forgetting an entry removes it, so that a loop can use the name again.
//
// A write with Interrupt set is an interruption: it asks for the task's graceful cancellation to be
// delivered to the handler in place of a step.
//
// A refused write changes nothing, so createEntry has a fixed order: admitEntry makes the checks,
// updateExistingEntries confirms, cancels and removes other entries, addEntry appends the new one,
// and applyConsequences applies its consequences.

// WriteJournal implements Command.

func (*WriteJournal) opcode() opcode    { return opWriteJournal }
func (*WriteJournal) creates() creation { return creation{} }

func (c *WriteJournal) needs(walk *needWalk) {
	for i := range c.Writes {
		walk.yieldChild(&c.Writes[i])
	}
}

func (c *WriteJournal) apply(m *Machine) Result {
	result := Result{Items: make([]Item, len(c.Writes))}
	if m.wantResults {
		result.Written = make([]JournalEntry, len(c.Writes))
		if m.level >= LevelStepRules {
			result.Notes = make([]WriteNotes, len(c.Writes))
		}
	}

	for i := range c.Writes {
		write := &c.Writes[i]
		item := &result.Items[i]
		item.ID = write.ID

		slot := m.index.Get(write.ID)
		if slot == 0 {
			item.Code = NotLive
			continue
		}
		rec := m.tasks.At(slot)
		item.State = rec.state
		if !m.heldUnder(rec, write.Token) {
			item.Code = StaleToken
			continue
		}

		writer := durable(slot, rec)
		entry, code := writer.applyWrite(m, write)
		item.Code = code

		// Record that the worker has been told of the message that this wait or race has received.
		if entry != nil && (write.Kind == EntrySignal || write.Kind == EntryRace) {
			m.journalOf(rec).noteTold(entry)
		}

		if m.wantResults && entry != nil {
			result.Written[i] = writer.writtenEntry(m, entry, write)
		}
		if result.Notes != nil {
			result.Notes[i] = writer.writeNotes(m, entry, write)
		}
	}
	return result
}

// change is a write together with the existing entries that it affects.
type change struct {
	*JournalWrite
	// interrupted has the sorted numbers of the entries that are interrupted along with the step.
	interrupted []uint32
	// forget has the sorted numbers of the entries to remove: those that the write lists, and those
	// that its new entry replaces.
	forget []uint32

	// These entries alias the journal, so they are valid only until it changes.
	confirm []entry // the failures to confirm
	old     entry   // the entry with the same kind and name, unless it is forgotten

	// position is the old entry's place in the order in which the handler reached the entries. The
	// new entry inherits it. It is 0 if there is nothing to inherit.
	position uint32
	// changesValue is set by createEntry, unless the write saves a checkpoint's stored value again.
	changesValue bool
	// shortLists is set by admitEntry, if the write adds a race.
	shortLists shortLists
}

// applyWrite applies one write of the lease holder, and returns its entry.
func (d durableTask) applyWrite(m *Machine, write *JournalWrite) (entry, Code) {
	if !write.valid() || (write.UsesStepRules() && m.level < write.level()) {
		return nil, Invalid
	}

	journal := m.journalOf(d.rec)
	change := change{JournalWrite: write, forget: slices.Sorted(slices.Values(write.Forget))}
	if write.Interrupt && m.level >= LevelRun {
		// The entries in Cancel are interrupted along with the step, instead of being cancelled.
		withoutCancel := *write
		withoutCancel.Cancel = nil
		change.JournalWrite = &withoutCancel
		change.interrupted = slices.Sorted(slices.Values(write.Cancel))
	}

	confirm, ok := journal.toConfirm(write.Confirm)
	if !ok {
		// An entry that the worker saw as failed is not a failure any more, because the failure has
		// been undone.
		return nil, JournalChanged
	}
	change.confirm = confirm
	if write.Kind != NoEntry {
		change.findOld(journal)
	}

	switch {
	case write.Interrupt && change.old == nil && !d.interruptsStep(m, &change):
		// The cancellation is not delivered at this step, so no entry is added.
		d.updateExistingEntries(m, change.onlyConfirmations())
		return nil, OK

	case write.Kind == NoEntry:
		d.updateExistingEntries(m, &change)
		return nil, OK

	case change.old == nil || change.overwritesCheckpoint():
		return d.createEntry(m, &change)

	default:
		// The entry exists: the handler is running again, or the write is a retry.
		d.updateExistingEntries(m, &change)
		return d.reachAgain(m, write), Existing
	}
}

// onlyConfirmations returns a change that confirms the same failures as c, and does nothing else.
func (c *change) onlyConfirmations() *change {
	return &change{JournalWrite: &JournalWrite{}, confirm: c.confirm}
}

// overwritesCheckpoint reports whether the write replaces c.old, which must not be nil. A save with
// a revision replaces only a checkpoint with a lower revision. A save with the revision 0 always
// replaces the checkpoint.
func (c *change) overwritesCheckpoint() bool {
	if c.Kind != EntryCheckpoint {
		return false
	}
	storedRevision := c.old.ref()
	return c.Revision == 0 || c.Revision > storedRevision
}

// findOld sets c.old to the entry with the write's kind and name, and c.position to the position
// that a replacement inherits. It leaves c.old nil if there is no such entry, or if the write
// removes it.
func (c *change) findOld(journal journal) {
	_, c.old = journal.findByName(c.Kind, c.Name)
	if c.old == nil {
		return
	}

	if c.Kind != EntrySignal && c.Kind != EntryChild {
		c.position = c.old.position()
	}

	// An interruption replaces a failed step that was going to run again, either after a backoff or
	// because a retry has reopened it. The sleep entry of the backoff is removed with the step.
	if c.Interrupt && c.old.state() == EntryFailed {
		if sleep := journal.backoffOf(c.Name); sleep != nil {
			c.alsoForget(sleep, c.old)
		} else if c.old.has(entryReopened) {
			c.alsoForget(c.old)
		}
	}

	if containsSorted(c.forget, c.old.number()) {
		c.old = nil
	}
}

// alsoForget adds entries to those that the write removes.
func (c *change) alsoForget(entries ...entry) {
	for _, e := range entries {
		c.forget = append(c.forget, e.number())
	}
	slices.Sort(c.forget)
}

// reachAgain returns the current state of an existing entry that a write has named. A signal that
// arrived before the handler asked for it has an entry without a position. Such an entry gets the
// next position here, and counts as progress.
func (d durableTask) reachAgain(m *Machine, write *JournalWrite) entry {
	// Not every deadline has a timer, so the entry may be overdue and still pending.
	d.expireEntries(m)

	journal := m.journalOf(d.rec)
	offset, entry := journal.findByName(write.Kind, write.Name)
	arrivedEarly := entry != nil && entry.position() == 0
	if arrivedEarly && journal.get(journalLastNumber) < math.MaxUint32 {
		journal.add(journalLastNumber, 1)
		journal.markReached(entry)
		d.noteProgress(m, write.Kind)
		return m.journalOf(d.rec).at(offset) // noteProgress may have moved the journal
	}
	return entry
}

// createEntry applies a write that adds or overwrites an entry.
func (d durableTask) createEntry(m *Machine, change *change) (entry, Code) {
	// A checkpoint that forgets other entries ends an iteration of a loop. This must be determined
	// before the overwritten checkpoint is added to change.forget.
	endsIteration := change.Kind == EntryCheckpoint && len(change.forget) > 0
	repeated := change.repeatsSave()

	revision := max(change.Revision, 1)
	change.changesValue = true
	if change.old != nil {
		storedRevision := change.old.ref()
		revision = max(change.Revision, storedRevision+1)
		change.changesValue = !change.old.hasValue(change.Value)
		change.alsoForget(change.old)
	}

	// This is the last point at which the write can be refused.
	child, code := d.admitEntry(m, change)
	if code != OK {
		return nil, code
	}

	d.updateExistingEntries(m, change)
	if len(change.shortLists) > 0 {
		d.shortenRaces(m, change.shortLists)
	}
	if change.changesValue {
		// A worker that does not list its confirmations may have based this write on a child's
		// failure that was undone during its lease. That failure must then stand after all.
		if !change.ConfirmsFailures {
			d.settleUndone(m, true /* restore */)
		}
		d.trackRepeatedSaves(m, repeated)
	}

	journal, offset := d.addEntry(m, change.JournalWrite, revision, child)
	entry := journal.at(offset)

	// A new entry or a save marks how far the handler has got. An entry that replaces another one
	// then takes that one's position.
	if change.position == 0 || change.Kind == EntryCheckpoint {
		journal.markReached(entry)
	}
	if change.position != 0 {
		entry.setPosition(change.position)
	}

	// Notify the observers of events, the session, and any bulk retry that uses this task as a canary
	// to decide whether to continue.
	if change.Kind == EntryCheckpoint {
		m.emitCheckpoint(d.rec)
	}
	if change.Kind == EntryStep && change.Failed {
		m.noteSessionFailure(d.rec)
	}
	if change.Reopen == ReopenByOperator { // the step has used its own attempts
		m.operations.noteFailedStep(m, d.rec)
	}

	// Saving an unchanged value is not progress, and has no further consequences.
	if !change.changesValue {
		return entry, OK
	}
	journal.setTime(journalWrittenAt, m.now)
	if !change.ConfirmsFailures {
		journal.setTime(journalWriterStart, m.tasks.extra(d.rec).started)
	}
	d.updateAttemptCounts(m, change, entry, endsIteration)
	return d.applyConsequences(m, change, offset), OK
}

// updateAttemptCounts updates a task's counts of attempts and failures for an entry that is new or
// has a new value. endsIteration means that the entry is a checkpoint that forgets other entries.
func (d durableTask) updateAttemptCounts(
	m *Machine, change *change, entry entry, endsIteration bool,
) {
	switch {
	case endsIteration:
		// Reset the counters, or occasional failures would add up and end a task that loops
		// indefinitely.
		m.tasks.extend(d.rec).attempt = 1
		m.resetFailures(d.rec)
		d.setBaseline(m, 0)
		m.updateSummary(d.slot, d.rec, d.rec.state)
	case entry.isProgress(entry.state()) || entry.child() != 0:
		d.noteProgress(m, change.Kind)
	case change.Attempt != 0:
		d.recordStepAttempt(m, change.JournalWrite)
	}
}

// repeatsSave reports whether the write is a repeated save: one that forgets nothing, and whose
// number within the handler's run is no higher than that of the stored save. The handler has then
// got no further than in an earlier run. Comparing the values would not show this, because a value
// such as a status with a timestamp differs in every run.
//
// For example, attempt 1 makes saves 1 to 3 and then fails. In attempt 2, the first save has the
// number 1 and the stored save has the number 3, so that first save is repeated.
func (c *change) repeatsSave() bool {
	return c.old != nil && len(c.Forget) == 0 &&
		c.SaveNumber != 0 && c.SaveNumber <= c.old.saveNumber()
}

// trackRepeatedSaves records whether all of the current lease's changes to the journal are repeated
// saves, which madeProgress does not count. repeated says whether the coming change is one.
// trackRepeatedSaves must precede each change by the lease holder, because it examines the journal
// as it was before.
func (d durableTask) trackRepeatedSaves(m *Machine, repeated bool) {
	if m.level < levelRepeatedSaves {
		return
	}

	steps := m.stepStateOf(d.rec)
	onlyRepeated := repeated && !m.madeProgress(d.rec)
	if steps.onlyRepeatedSaves != onlyRepeated {
		steps.onlyRepeatedSaves = onlyRepeated
		d.setStepState(m, &steps)
	}
}

// admitEntry checks that a new entry is valid and within the journal's limits. For a child entry,
// it also enqueues the child task and returns the result of that.
func (d durableTask) admitEntry(m *Machine, change *change) (child Item, code Code) {
	journal := m.journalOf(d.rec)
	size := entryHeader + len(change.Name) + extensionSize(len(change.extension(journal)))
	valueSize := len(change.Value) + len(change.Detail)
	if change.Kind == EntryRace && m.level >= levelShortRaces {
		var freed int
		change.shortLists, freed = journal.shortListsAfter(change)
		size -= freed
	}

	switch {
	case change.Kind == EntryRace && !journal.admitsRace(change.Candidates):
		return child, Invalid
	case !change.usageAfter(m, journal).fitsSizes(&m.bounds, size, valueSize):
		return child, JournalFull
	case change.Kind != EntryChild:
		return child, OK
	}

	// The child comes last, because the write must not be refused once the child exists.
	child = d.spawn(m, change.Name, change.Child)
	if child.Code != OK && child.Code != UniqueTaken {
		return child, child.Code
	}

	// Replacing an earlier child through its unique key changes the journal, so the entries to
	// confirm are looked up again.
	if len(change.Confirm) > 0 {
		change.confirm, _ = m.journalOf(d.rec).toConfirm(change.Confirm)
	}
	return child, OK
}

// applyConsequences applies the consequences of the new entry at an offset, and returns the entry
// as it is afterwards.
func (d durableTask) applyConsequences(m *Machine, change *change, offset int) entry {
	moved := false // whether the entry's offset may have changed
	switch {
	case len(change.interrupted) > 0:
		// Entries are interrupted along with the step.
		d.interrupt(m, m.journalOf(d.rec).interruptibleOf(change.interrupted))
		moved = true

	case change.Interrupt:
		// Only the step is interrupted.
		d.noteDelivery(m)

	case change.Kind == EntryRace:
		// One of the candidates may already have won the new race.
		d.expireEntries(m)
		moved = true

	case change.Kind == EntrySignal && m.level >= LevelStepRules:
		// A message may already be in the mailbox that the new entry waits on.
		moved = d.match(m, cmp.Or(change.Mailbox, change.Name))
	}

	if moved {
		_, entry := m.journalOf(d.rec).findByName(change.Kind, change.Name)
		return entry
	}
	return m.journalOf(d.rec).at(offset)
}

// markReached records that the handler has reached e. It sets the position of e to the highest
// entry number assigned so far.
func (j journal) markReached(e entry) {
	e.setPosition(j.get(journalLastNumber))
	j.set(journalFurthest, e.position())
}

// valid reports whether the write is well formed, regardless of the journal and the feature level.
func (w *JournalWrite) valid() bool {
	switch {
	case w.Kind != NoEntry && !validEntry(w.Name, w.Value),
		w.Duration < 0,
		(w.Child != nil) != (w.Kind == EntryChild),
		w.Child != nil && !w.Child.canBeChild():
		return false
	}
	return w.validRules()
}

// validRules checks the kinds and fields that require LevelStepRules or a later level.
func (w *JournalWrite) validRules() bool {
	failure := w.Kind == EntryStep && w.Failed

	// Each of these fields is allowed only in certain kinds of write.
	switch {
	case w.Kind == EntryMessage,
		(len(w.Candidates) > 0) != (w.Kind == EntryRace),
		len(w.Detail) > 0 && (!failure || len(w.Value) == 0),
		w.Reopen != ReopenNever && !failure,
		w.Attempt != 0 && !failure,
		w.Mailbox != "" && w.Kind != EntrySignal,
		w.Until != 0 && w.Kind != EntrySleep,
		w.Interrupt && (w.Kind != EntryStep || w.Failed),
		w.Stopped && !w.Interrupt,
		w.Run && !failure && !w.Interrupt,
		w.PlainSleep && !NamesBackoff(w.Kind, w.Name),
		w.SaveNumber != 0 && w.Kind != EntryCheckpoint,
		w.TypesLen != 0 && (!w.Kind.hasTypes() || w.Kind == EntryChild || w.Failed || w.Interrupt),
		w.TypesLen != 0 && int(w.TypesLen) >= len(w.Value):
		return false
	}

	detailFits := len(w.Detail) == 0 || len(w.Value)+len(w.Detail) <= MaxEntryValue
	return detailFits &&
		len(w.Candidates) <= MaxJournalEntries &&
		len(w.Mailbox) <= MaxEntryName &&
		len(w.ForgetPrefix) <= MaxEntryName &&
		w.Attempt <= MaxStepAttempt
}

// extension returns the extension of the entry that w adds to a journal, or nil. An extension is
// data that only some entries need besides their name and value, such as a race's candidates.
func (w *JournalWrite) extension(journal journal) []byte {
	switch {
	case w.Kind == EntryRace:
		return encodeCandidates(w.Candidates)
	case w.Mailbox != "" && w.Mailbox != w.Name:
		return newEnvelope(0, 0, false, w.Mailbox)
	case len(w.Detail) > 0:
		return journal.errorStart(w.Value)
	case w.PlainSleep:
		return []byte(plainSleepExtension)
	}
	return valueExtension(w.SaveNumber, w.TypesLen)
}

// errorStart returns the extension of a failed step whose error has a detail. The extension is the
// start of the error text: as many bytes as this journal would store inside an entry for a value,
// and at least one.
func (j journal) errorStart(text []byte) []byte {
	if len(j) >= maxInlineJournal {
		return text[:1]
	}
	return text[:min(len(text), maxInlineValue)]
}

// containsSorted reports whether a sorted list has a number.
func containsSorted(sorted []uint32, number uint32) bool {
	_, found := slices.BinarySearch(sorted, number)
	return found
}

// usageAfter returns how much of its limits a journal uses once the write has removed entries.
// Messages stay in the journal. A signal entry that is both cancelled and forgotten returns its
// message to the mailbox, so that entry is not counted as freed either.
func (c *change) usageAfter(m *Machine, journal journal) journalUsage {
	usage := journal.usage()
	if len(c.forget) == 0 {
		return usage
	}

	cancel := slices.Sorted(slices.Values(c.Cancel))
	for _, entry := range journal.all() {
		returnsMessage := m.level >= LevelStepRules &&
			entry.isReceived() && containsSorted(cancel, entry.number())
		if c.removes(entry) && !returnsMessage {
			usage.remove(entry)
		}
	}
	return usage
}

// removes reports whether the write removes an entry. It never removes a message.
func (c *change) removes(e entry) bool {
	return containsSorted(c.forget, e.number()) && e.kind() != EntryMessage
}

// addEntry appends the entry of a write that admitEntry has accepted, and returns the journal and
// the entry's offset.
func (d durableTask) addEntry(
	m *Machine, write *JournalWrite, revision uint64, child Item,
) (journal, int) {
	started := m.now
	state := EntryDone
	value := write.Value
	mark := unmarked

	// The meaning of ref depends on the kind: it holds facts about a step's failure, a checkpoint's
	// revision, the deadline of a sleep or wait, a child's ID, or whether a race keeps its losers.
	var ref uint64

	switch write.Kind {
	case EntryStep:
		// The worker reports only a duration. The step cannot have started before the lease did.
		started = max(m.now-write.Duration, m.tasks.extra(d.rec).started)
		if write.Failed {
			state = EntryFailed
			mark = write.failureMark()
			value = append(slices.Clip(value), write.Detail...)
			ref = failureRef(uint32(len(write.Detail)), write.Run, write.Attempt)
		} else if write.Interrupt {
			state = EntryCancelled
			mark = markInterrupted
			value = nil
		}

	case EntryCheckpoint:
		ref = revision

	case EntrySleep, EntrySignal:
		value = nil
		hasDuration := write.Duration > 0 && write.Until == 0
		ref = uint64(max(write.Until, 0))
		if hasDuration {
			ref = uint64(after(m.now, write.Duration))
		}

		// A sleep that is already over is done at once. A signal entry waits even without a deadline.
		if hasDuration || write.Until > m.now || write.Kind == EntrySignal {
			state = EntryPending
		}

	case EntryChild:
		state = EntryPending
		ref = uint64(child.ID)
		if child.Code == UniqueTaken {
			state = EntryFailed
			ref = 0
			value = []byte("the unique key is taken by task " + child.ID.String())
		}

	case EntryRace:
		state = EntryPending
		ref = uint64(b2i(write.Keep))
	}

	extension := write.extension(m.journalOf(d.rec))
	journal, offset := d.appendEntry(m, write.Kind, write.Name, started, ref, extension)
	if state != EntryPending {
		journal = d.setEntry(m, journal, offset, state, m.now, value)
		entry := journal.at(offset)
		entry.setMark(mark)
		if write.Reopen == ReopenAlways {
			entry[entryFlags] |= entryReopened
		}
	} else if write.Until != 0 {
		// Record that the sleep ends at a given time, and not after a duration.
		journal.at(offset).setMark(markAbsolute)
	}
	return journal, offset
}

// updateExistingEntries makes a write's changes to existing entries: it confirms, cancels and then
// removes them. The caller must not refuse the write afterwards. Unknown entry numbers are ignored,
// because the write may be a retry whose first try has removed those entries.
func (d durableTask) updateExistingEntries(m *Machine, change *change) {
	m.touch(d.slot, d.rec)
	for _, e := range change.confirm {
		e.setMark(markConfirmed)
	}

	// The number is read first, because the following calls can move the journal.
	var overwritten uint32
	if change.old != nil {
		overwritten = change.old.number()
	}

	// A checkpoint with a new value shows that the handler is advancing, so the entries that follow
	// count as progress again.
	if change.Kind == EntryCheckpoint && change.changesValue {
		d.setMayRepeatEntries(m, false /* repeats */)
	}

	if len(change.Cancel) == 0 && len(change.forget) == 0 {
		return
	}

	// Entries are cancelled before they are removed, so that their children are cancelled and their
	// messages are collected. The messages then return to their mailboxes.
	returns := d.cancelEntries(m, change)
	forgot := false // whether an entry other than the overwritten one was removed
	if len(change.forget) > 0 {
		d.removeEntries(m, func(entry entry) bool {
			removed := change.removes(entry)
			if removed && entry.number() != overwritten {
				forgot = true
			}
			return removed
		})
	}
	returns.deliver()

	// Steps that reuse the forgotten names need new idempotency keys.
	if forgot && change.forgetsPrefix() {
		d.nextIteration(m, change.ForgetPrefix)
	}

	// The checkpoint has forgotten entries but kept its value. The handler may thus repeat the same
	// work, so the entries that follow must not count as progress.
	if forgot && change.Kind == EntryCheckpoint && !change.changesValue {
		d.setMayRepeatEntries(m, true /* repeats */)
	}
}

// cancelEntries cancels the entries that a write lists, and returns the messages that they had
// received.
func (d durableTask) cancelEntries(m *Machine, change *change) returns {
	if len(change.Cancel) == 0 {
		return returns{}
	}

	cancel := slices.Sorted(slices.Values(change.Cancel))
	// A candidate whose deadline has passed may have won its race, so races are decided before any
	// candidate is cancelled.
	if m.level >= LevelStepRules {
		d.decideRaces(m)
	}
	d.finishEntries(m, func(e entry) (EntryState, string) {
		if !containsSorted(cancel, e.number()) {
			return EntryPending, ""
		}
		m.journals.abandon(m, d.rec, e)
		return EntryCancelled, ""
	})

	// Take back the messages that the listed signal entries have received. Taking one can resize the
	// journal, so this loop cannot use journal.all.
	journal := m.journalOf(d.rec)
	returns := d.newReturns(m)
	if m.level < LevelStepRules {
		return returns
	}
	for offset := journalHeader; offset < len(journal); offset += len(journal.at(offset)) {
		entry := journal.at(offset)
		if entry.isReceived() && containsSorted(cancel, entry.number()) {
			journal = returns.take(journal, offset, change.removes(entry))
		}
	}
	return returns
}

// writeNotes returns the WriteNotes for the result of a write. entry is nil if the write has none.
func (d durableTask) writeNotes(m *Machine, entry entry, write *JournalWrite) WriteNotes {
	steps := m.stepStateOf(d.rec)
	notes := WriteNotes{
		CancelRequested: steps.cancel.awaitsDelivery(),
		AttemptsLeft:    m.attemptsLeft(d.rec),
	}
	if write.forgetsPrefix() {
		notes.Iteration = steps.iterations.of(write.ForgetPrefix)
	}
	if entry != nil {
		notes.Candidates = d.raceResult(m, entry)
	}
	return notes
}

// writtenEntry copies an entry for the result of a write. It omits a value that the writer already
// has.
func (d durableTask) writtenEntry(m *Machine, entry entry, write *JournalWrite) JournalEntry {
	out := m.journalOf(d.rec).view(entry)
	if entry.state() != EntryFailed && entry.valueLen() > 0 && entry.hasValue(write.Value) {
		out.Omitted = true
		return out
	}
	m.journals.copyValue(m, &out, d.rec.id, entry)
	return out
}

// madeProgress reports whether a running task has changed its journal during this attempt, other
// than with repeated saves.
func (m *Machine) madeProgress(rec *record) bool {
	journal := m.journalOf(rec)
	started := m.tasks.extra(rec).started
	written := journal.time(journalWrittenAt)
	if written == 0 {
		return false
	}

	// The current lease has changed the journal if it is the recorded writer, or if the last write is
	// later than its start. Writes with ConfirmsFailures record no writer.
	changed := journal.time(journalWriterStart) == started ||
		(m.level >= LevelStepRules && written > started)
	return changed && !m.stepStateOf(rec).onlyRepeatedSaves
}

// isInProgress reports whether a task is running, is suspended or has recorded work. A newer task
// with the same unique key neither replaces nor changes such a task.
func (m *Machine) isInProgress(rec *record) bool {
	return rec.state == Running || m.isSuspended(rec) || m.journalOf(rec).hasRecordedWork()
}
