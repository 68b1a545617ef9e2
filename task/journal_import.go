package task

import (
	"math"
	"slices"
)

// validSteps reports whether a new task's initial journal is within the limits, and has each name
// and child once.
func (t *NewTask) validSteps(b *bounds) bool {
	if t.Inherits != nil && !t.Inherits.valid() {
		return false
	}
	if len(t.Steps) == 0 {
		return true
	}
	type identity struct {
		kind EntryKind
		name string
	}
	names := map[identity]bool{}
	children := map[ID]bool{}
	usage := journalUsage{bytes: journalHeader + maxInlineJournal}
	for i := range t.Steps {
		e := &t.Steps[i]
		if !e.valid() || names[identity{e.Kind, e.Name}] || (e.Child != 0 && children[e.Child]) {
			return false
		}
		size := entryHeader + len(e.Name) + extensionSize(len(e.extension(nil)))
		if !usage.fitsSizes(b, size, len(e.Value)) {
			return false
		}
		names[identity{e.Kind, e.Name}] = e.Kind != EntryMessage
		children[e.Child] = true
		usage.entries++
		usage.bytes += size
		usage.valueBytes += len(e.Value)
	}
	return true
}

func (e *JournalEntry) valid() bool {
	ends := e.Kind == EntrySignal || e.Kind == EntryChild || e.Kind == EntryRace || (e.Kind == EntrySleep && e.Deadline > 0)
	if e.State == EntryPending && !ends {
		return false // the pending entry could never finish
	}
	return e.Kind != NoEntry && e.State != 0 && validEntry(e.Name, e.Value) &&
		max(e.Number, e.Position) <= math.MaxUint32-MaxJournalEntries && e.validRules()
}

func (e *JournalEntry) validRules() bool {
	return (len(e.Candidates) > 0) == (e.Kind == EntryRace) && (e.Kind != EntryMessage || e.State == EntryDone) &&
		(e.Mailbox == "" || (e.Kind == EntrySignal && len(e.Mailbox) <= MaxEntryName)) &&
		e.Attempt <= MaxStepAttempt && (!e.PlainSleep || NamesBackoff(e.Kind, e.Name)) &&
		(!e.Supplied || (e.Kind == EntryStep && e.State == EntryDone)) && (e.SaveNumber == 0 || e.Kind == EntryCheckpoint) &&
		((e.DetailLen == 0 && !e.Run && e.Attempt == 0) || (e.Kind == EntryStep && e.State == EntryFailed && int(e.DetailLen) < max(len(e.Value), 1)))
}

// extension returns the extension of the entry when it is added to j.
func (e *JournalEntry) extension(j journal) []byte {
	switch {
	case e.Kind == EntryRace:
		return encodeCandidates(e.Candidates)
	case e.Kind == EntryMessage || (e.Kind == EntrySignal && (e.Mailbox != "" || e.Digest != 0 || e.Starts)):
		return newEnvelope(0, e.Digest, e.Starts, e.Mailbox)
	case e.DetailLen != 0:
		return j.errorStart(e.Value[:len(e.Value)-int(e.DetailLen)])
	case e.PlainSleep:
		return []byte(plainSleepExtension)
	case e.SaveNumber != 0:
		return encodeSaveNumber(e.SaveNumber)
	}
	return nil
}

// restoreMark gives an adopted entry the mark that e describes.
func (e *JournalEntry) restoreMark(adopted entry) {
	switch {
	case e.Interrupted && e.State == EntryCancelled:
		adopted.setMark(markInterrupted)
	case e.Supplied:
		adopted.setMark(markSupplied)
	case !adopted.failed():
	case e.Confirmed:
		adopted.setMark(markConfirmed)
	case e.Provisional && e.Kind == EntryStep:
		adopted.setMark(markByRetry)
		if e.ByOperator {
			adopted.setMark(markByOperator)
		}
		adopted[entryFlags] |= byte(b2i(e.Reopened)) * entryReopened
	}
}

// adoptSteps gives a task that is being created its parent and its initial journal. The entries
// keep their numbers if the numbers ascend, because entry positions are compared with entry
// numbers.
func (m *Machine) adoptSteps(r *record, t *NewTask) {
	if t.SpawnedBy != 0 {
		r.flags |= flagChild
	}
	if len(t.Steps) == 0 {
		return
	}
	var furthest uint32
	for i := range t.Steps {
		e := &t.Steps[i]
		if j := m.openJournal(r); e.Number > j.get(journalLastNumber) {
			j.set(journalLastNumber, e.Number-1)
		}
		j, offset := m.appendEntry(r, e.Kind, e.Name, e.StartedAt, e.ref(), e.extension(m.journalOf(r)))
		position := e.Position
		sent := e.State == EntryDone && (e.Kind == EntrySignal || e.Kind == EntryMessage)
		if position == 0 && !sent {
			position = j.get(journalLastNumber)
		} else if e.Kind == EntryMessage {
			position = 0
		}
		j.at(offset).setPosition(position)
		furthest = max(furthest, j.at(offset).lastReached())
		if e.State != EntryPending {
			j = m.setEntry(r, j, offset, e.State, e.FinishedAt, e.Value)
		}
		if e.Omitted && e.State != EntryPending && len(e.Value) == 0 {
			j.at(offset).omitValue()
		}
		e.restoreMark(j.at(offset))
		if m.level >= LevelJumps && j.at(offset).endsAfterDuration() { // another clock may have set the deadline
			j.at(offset).setMark(markAbsolute)
		}
		if !sent { // a worker wrote the entry, under a lease that began no later than e.StartedAt
			j.setTime(journalWrittenAt, m.now)
			j.setTime(journalWriterStart, max(j.time(journalWriterStart), e.StartedAt))
		}
	}
	j := m.journalOf(r)
	if slices.ContainsFunc(t.Steps, func(e JournalEntry) bool { return e.Provisional }) { // the entries say which failures stand
		j.setTime(journalWriterStart, 0)
	}
	j.set(journalFurthest, furthest)
	j.set(journalLastNumber, max(j.get(journalLastNumber), furthest))
}

// LimitTo removes what a cluster at a lower feature level cannot store and does not need: it
// decides by time which failures stand, and its workers derive keys from the task's ID. A task with
// other data of LevelStepRules still requires that level.
func (t *NewTask) LimitTo(level uint32) {
	if level >= LevelStepRepairs {
		return
	}
	t.Steps = slices.Clone(t.Steps)
	for i := range t.Steps {
		e := &t.Steps[i]
		e.PlainSleep = false
		e.Supplied = false
		e.SaveNumber = 0
		if level >= LevelStepAttempts {
			continue
		}
		if e.Attempt != 0 && !e.Omitted {
			e.Value = append([]byte(AttemptPrefix(e.Attempt)), e.Value...)
		}
		e.Attempt = 0
		e.Run = e.Run && level >= LevelRun
		if level < LevelStepRules {
			e.Provisional = false
			e.ByOperator = false
			e.Reopened = false
			e.Confirmed = false
		}
	}
	if level < LevelStepRules {
		t.Inherits = nil
	}
}

// An import may bring a parent and its children in any order and in separate commands, while
// workers already run the tasks that have arrived. The import of the parent or the child, whichever
// comes second, restores the link between them. The proposer looks up children that finished before
// their parent arrived.

// ChildImportWait is how long an imported parent waits for a child to be imported too.
const ChildImportWait = 3600 * second

const neverImported = "the task was not imported with its parent, and its outcome is unknown"

// childrenAreStale reports whether a pending child may have finished since the proposer looked for
// it.
func (m *Machine) childrenAreStale(c *ImportTasks, t *ImportedTask) bool {
	for i := range t.Steps {
		if e := &t.Steps[i]; e.IsPendingChild() && m.index.get(e.Child) == 0 && (e.Deadline <= 0 || !m.stillAbsent(c, e.Child)) {
			return true
		}
	}
	return false
}

// rejoinChildren links an imported task with the children that were imported before it, and sets a
// deadline for the import of its other pending children. The task's journal must have the entries
// of steps, in the same order.
func (m *Machine) rejoinChildren(s slot, r *record, steps []JournalEntry) {
	j := m.journalOf(r)
	offset := journalHeader
	for i := range steps {
		e := &steps[i]
		if child := m.index.get(j.at(offset).child()); child != 0 {
			m.followMovedParent(child, r, e)
			j = m.rejoin(s, r, j, offset)
		} else if e.IsPendingChild() {
			j.at(offset).setImportDeadline(e.Deadline)
		}
		offset += len(j.at(offset))
	}
}

// followMovedParent updates a child that names its parent by the parent's original ID, because the
// child was imported before the parent got a new ID.
func (m *Machine) followMovedParent(s slot, parent *record, e *JournalEntry) {
	child := m.tasks.at(s)
	c := m.coldOf(child)
	unfinished := e.State == EntryPending || e.State == EntryFailed // the proposer has translated the child IDs only of these entries
	if unfinished && c.spawner != 0 && c.spawner != parent.id && c.spawner.MayBe(parent.id) && child.youngerThan(parent) {
		m.touch(s, child)
		c.spawner = parent.id
		m.setCold(child, c)
	}
}

// rejoinParent links an imported child with a parent that was imported before it.
func (m *Machine) rejoinParent(child *record) {
	s := m.index.get(m.spawnerOf(child))
	if s == 0 {
		return
	}
	r := m.tasks.at(s)
	j := m.journalOf(r)
	if offset := j.ofChild(child.id); offset != 0 {
		m.rejoin(s, r, j, offset)
		m.decideRaces(s, r)
		m.resumeIfReady(s, r)
	}
}

// rejoin reconciles a child entry with a child that was imported separately from its parent, and
// returns the parent's journal.
func (m *Machine) rejoin(s slot, parent *record, j journal, offset int) journal {
	e := j.at(offset)
	switch child := m.liveChild(parent, e); {
	case child == nil:
	case e.state() == EntryCancelled:
		m.abandoned = append(m.abandoned, child.id)
	case e.state() != EntryPending:
	case child.state == DeadLetter:
		return m.finishEntry(s, parent, j, offset, EntryFailed, []byte(m.deathText(child)))
	default:
		m.touch(s, parent)
		e.setImportDeadline(0)
	}
	return j
}

// ofChild returns the offset of a child's last entry, or 0.
func (j journal) ofChild(id ID) (last int) {
	for offset, e := range j.all() {
		if e.child() == id {
			last = offset
		}
	}
	return last
}

// HasChild reports whether the journal of a live task has an entry for a child.
func (m *Machine) HasChild(parent, child ID) bool {
	s := m.index.get(parent)
	return s != 0 && child != 0 && m.journalOf(m.tasks.at(s)).ofChild(child) != 0
}

// A child reports only to a live parent. The following methods derive the entry of a child whose
// parent had finished, or had not been imported yet, from the child itself.

// IsPendingChild reports whether the entry is a child whose outcome is not recorded.
func (e *JournalEntry) IsPendingChild() bool {
	return e.Kind == EntryChild && e.State == EntryPending && e.Child != 0
}

// IsChildOf reports whether t was spawned by the task parent, to which an import may have given a
// new ID.
func (t *Task) IsChildOf(parent ID) bool { return t.SpawnedBy != 0 && t.SpawnedBy.MayBe(parent) }

// Follow gives a pending entry the outcome of its child, if the child has one. A result of more
// than maxBytes is omitted, and an error is truncated.
func (e *JournalEntry) Follow(child *Task, maxBytes int) {
	e.Deadline = 0
	switch child.State {
	case Completed:
		e.end(EntryDone, child.FinishedAt, child.Result)
		if len(e.Value) > maxBytes {
			e.Value = nil
			e.Omitted = true
		}
	case Cancelled:
		e.end(EntryCancelled, child.FinishedAt, nil)
	case DeadLetter:
		e.end(EntryFailed, child.FinishedAt, []byte(cut(deathText(child.Reason, child.Errors), maxBytes)))
	}
}

// Lose ends a pending entry whose child is not known any more.
func (e *JournalEntry) Lose(at Time) { e.end(EntryFailed, at, []byte(lostChild)) }

// FollowInHistory updates a pending child in the journal of a finished task. child is the task with
// the entry's ID, or the zero value.
func (e *JournalEntry) FollowInHistory(parent, child *Task) {
	switch {
	case child.IsChildOf(parent.ID):
		e.Follow(child, maxInlineValue)
	case parent.State == Cancelled:
		e.end(EntryCancelled, parent.FinishedAt, nil)
	default:
		e.Lose(parent.FinishedAt)
	}
}

// EndWith ends a pending sleep or wait in the journal of a finished task.
func (e *JournalEntry) EndWith(t *Task) {
	switch {
	case e.State != EntryPending || e.Kind == EntryChild:
	case e.Deadline == 0 || e.Deadline > t.FinishedAt:
		e.State = EntryCancelled
		e.FinishedAt = t.FinishedAt
	case e.Kind == EntrySleep:
		e.State = EntryDone
		e.FinishedAt = e.Deadline
	default:
		e.State = EntryTimedOut
		e.FinishedAt = e.Deadline
	}
}

func (e *JournalEntry) end(state EntryState, at Time, value []byte) {
	e.State = state
	e.FinishedAt = at
	e.Deadline = 0
	e.Value = value
	e.ValueLen = uint32(len(value))
}
