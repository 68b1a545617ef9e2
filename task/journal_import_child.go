package task

// A handler can spawn a child task, whose outcome is then recorded in an entry of the parent's
// journal (journal_child.go). A child reports only to a live parent. This file handles the cases in
// which one of the two is not live when the other needs it.
//
// An import (import.go) may bring a parent and its children in any order and in separate commands,
// while workers already run the tasks that have arrived. The import of the parent or the child,
// whichever comes second, restores the link between them: see rejoinChildren and rejoinParent.
//
// If a child ended before its parent arrived, or after its parent finished, the entry is still
// pending. The server code that proposes the import (the proposer) or reads the parent then looks
// up the child, and derives the entry from it with JournalEntry.Follow or FollowInHistory.

// ChildImportWait is how long an imported parent waits for a child to be imported too.
const ChildImportWait = 3600 * second

// neverImported is the error of a child that has not arrived within ChildImportWait.
const neverImported = "the task was not imported with its parent, and its outcome is unknown"

// childrenAreStale reports whether a pending child may have finished since the proposer looked for
// it. Such a child would never report its outcome to the imported parent, so the proposer must
// repeat the lookup.
func (c *ImportTasks) childrenAreStale(m *Machine, task *ImportedTask) bool {
	for i := range task.Steps {
		e := &task.Steps[i]
		if !e.IsPendingChild() || m.index.Get(e.Child) != 0 {
			continue
		}

		// The child is not live now. The proposer gives the entry a deadline only if it did not
		// find the child, so a child without a deadline was live at the lookup.
		wasLive := e.Deadline <= 0
		if wasLive || !c.stillAbsent(m, e.Child) {
			return true
		}
	}
	return false
}

// rejoinChildren links an imported task with the children that were imported before it, and sets a
// deadline for the import of its other pending children. The task's journal must have exactly the
// entries in the list steps, in the same order.
func (d durableTask) rejoinChildren(m *Machine, steps []JournalEntry) {
	journal := m.journalOf(d.rec)
	offset := journalHeader
	for i := range steps {
		imported := &steps[i]
		stored := journal.at(offset)
		if childSlot := m.index.Get(stored.child()); childSlot != 0 {
			m.followMovedParent(childSlot, d.rec, imported)
			journal = d.rejoin(m, journal, offset)
		} else if imported.IsPendingChild() {
			stored.setImportDeadline(imported.Deadline)
		}
		offset += len(journal.at(offset)) // rejoin may have resized the entry
	}
}

// followMovedParent corrects a child's spawner, the ID by which the child refers to its parent. An
// import gives a task an alternative ID if its own is taken (import_id.go), so a child that was
// imported earlier may still have the parent's original ID. e is the parent's entry for the child.
func (m *Machine) followMovedParent(childSlot slot, parent *record, e *JournalEntry) {
	// Only in pending and failed entries has the proposer replaced the child's exported ID with its
	// ID in this cluster. In any other entry, the ID may belong to an unrelated task.
	if e.State != EntryPending && e.State != EntryFailed {
		return
	}

	child := m.tasks.At(childSlot)
	cold := m.coldOf(child)
	if cold.spawner == 0 || cold.spawner == parent.id {
		return
	}

	// The task is taken to be this parent's child if the parent's ID is an alternative ID of its
	// spawner, and the task was enqueued after the parent.
	if cold.spawner.MayBe(parent.id) && child.youngerThan(parent) {
		m.touch(childSlot, child)
		cold.spawner = parent.id
		m.setCold(child, cold)
	}
}

// rejoinParent links an imported child with a parent that was imported before it.
func (d durableTask) rejoinParent(m *Machine) {
	slot := m.index.Get(m.spawnerOf(d.rec))
	if slot == 0 {
		return
	}
	parent := m.tasks.At(slot)
	journal := m.journalOf(parent)
	offset := journal.ofChild(d.rec.id)
	if offset == 0 {
		return
	}

	durable(slot, parent).rejoin(m, journal, offset)
	durable(slot, parent).decideRaces(m)
	durable(slot, parent).resumeIfReady(m)
}

// rejoin reconciles the child entry at an offset with a child that was imported separately from its
// parent, and returns the parent's journal.
func (d durableTask) rejoin(m *Machine, j journal, offset int) journal {
	e := j.at(offset)
	child := m.liveChild(d.rec, e)
	if child == nil {
		return j
	}

	switch e.state() {
	case EntryCancelled:
		m.journals.abandoned = append(m.journals.abandoned, child.id) // to be cancelled
	case EntryPending:
		if child.state == DeadLetter {
			text := m.deathText(child)
			return d.finishEntry(m, j, offset, EntryFailed, []byte(text))
		}
		m.touch(d.slot, d.rec)
		e.setImportDeadline(0) // the child has arrived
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
	e.Deadline = 0 // the child has been found
	switch child.State {
	case Completed:
		outcome := child.Outcome()
		e.end(EntryDone, child.FinishedAt, outcome.Result)
		e.TypesLen = outcome.TypesLen
		if len(e.Value) > maxBytes {
			e.Value = nil
			e.Omitted = true
		}
	case Cancelled:
		e.end(EntryCancelled, child.FinishedAt, nil)
	case DeadLetter:
		text := deathText(child.Reason, child.Errors)
		text = cut(text, maxBytes)
		e.end(EntryFailed, child.FinishedAt, []byte(text))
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

// EndWith ends a pending sleep or wait in the journal of a finished task. The entry counts as
// cancelled, unless its deadline had passed when the task finished.
func (e *JournalEntry) EndWith(task *Task) {
	if e.State != EntryPending || e.Kind == EntryChild {
		return
	}

	switch {
	case e.Deadline == 0 || e.Deadline > task.FinishedAt:
		e.State = EntryCancelled
		e.FinishedAt = task.FinishedAt
	case e.Kind == EntrySleep:
		e.State = EntryDone
		e.FinishedAt = e.Deadline
	default:
		e.State = EntryTimedOut
		e.FinishedAt = e.Deadline
	}
}

// end gives a pending entry its outcome.
func (e *JournalEntry) end(state EntryState, at Time, value []byte) {
	e.State = state
	e.FinishedAt = at
	e.Deadline = 0
	e.Value = value
	e.ValueLen = uint32(len(value))
}
