package task

import "strings"

// A child is an ordinary task whose cold fields name the task that spawned it, its parent. The
// parent's journal has an entry with the child's ID, to which the child's outcome is copied.
// Cancellation flows the other way, from the parent to its children.
//
// Invariant: a task has flagChild if and only if its cold fields name a parent.
//
// An import or a repair can break the link in either direction, so an ID alone proves nothing; see
// liveChild.

// canBeChild reports whether the task may be spawned as a child: enqueuing it must either fail or
// create a new task that depends on no other task.
func (t *NewTask) canBeChild() bool {
	independent := len(t.DependsOn) == 0 && !t.usesGraph()
	fresh := len(t.Steps) == 0 && t.RetryOf == 0
	// The other unique modes can return an existing task.
	createsOrFails := t.UniqueKey == "" ||
		t.UniqueMode == UniqueReject ||
		t.UniqueMode == UniqueReplace
	return independent && fresh && createsOrFails
}

// spawn creates a child of a running task.
func (d durableTask) spawn(m *Machine, name string, task *NewTask) Item {
	steps := m.stepStateOf(d.rec)
	child := *task
	child.Inherits = steps.inheritanceOfChild(name)
	child.SpawnedBy = d.rec.id
	child.AddedBy = LeaseRef{ID: d.rec.id, Token: m.tasks.extra(d.rec).token}
	return m.accept(&child)
}

// isNewChild reports whether a running task is spawning t. The rerun of a child has the same parent,
// but is not added under that parent's lease.
func (t *NewTask) isNewChild() bool { return t.SpawnedBy != 0 && t.SpawnedBy == t.AddedBy.ID }

// inheritedKey returns the fair key that a new child inherits unless it has its own. A key has its
// meaning and its limits only within a queue, so a child in another queue inherits none.
func (m *Machine) inheritedKey(child *NewTask) string {
	slot := m.index.Get(child.SpawnedBy)
	if slot == 0 || m.level < levelInheritedKeys || m.queueOf(m.tasks.At(slot)).name != child.Queue {
		return ""
	}
	return m.keysOf(m.tasks.At(slot)).fairKey
}

// spawnerOf returns the task that spawned rec, or 0.
func (m *Machine) spawnerOf(rec *record) ID {
	if rec.flags&flagChild == 0 {
		return 0
	}
	return m.coldOf(rec).spawner
}

// liveChild returns the task of a child entry, if that task is live. After an import, the ID in the
// entry may belong to an unrelated task, or be lower than the parent's ID. A child must be younger
// than its parent, so that imported tasks cannot form a cycle.
func (m *Machine) liveChild(parent *record, entry entry) *record {
	slot := m.index.Get(entry.child())
	if slot == 0 {
		return nil
	}
	child := m.tasks.At(slot)
	if m.spawnerOf(child) != parent.id || !child.youngerThan(parent) {
		return nil
	}
	return child
}

// youngerThan reports whether r was enqueued after other. The IDs break a tie.
func (r *record) youngerThan(other *record) bool {
	if r.enqueued != other.enqueued {
		return r.enqueued > other.enqueued
	}
	return r.id > other.id
}

// deathText is the error of a dead letter, as its parent sees it.
func (m *Machine) deathText(rec *record) string {
	return deathText(m.tasks.extra(rec).reason, m.coldOf(rec).errors)
}

// deathText returns a copy of the last error's message or, without one, describes the reason.
func deathText(why Reason, errors []AttemptError) string {
	if len(errors) > 0 {
		last := &errors[len(errors)-1]
		if last.Message != "" {
			return strings.Clone(last.Message)
		}
	}
	return "the task is a dead letter: " + why.String()
}

// childOutcome is what a child's entry receives when the child ends.
type childOutcome struct {
	state    EntryState
	value    []byte // the result or the error text
	typesLen uint32 // the size of the types at the end of a result
}

// childEnded records the outcome of a child in its parent's journal, and resumes the parent if that
// ends its wait.
func (m *Machine) childEnded(parentID, childID ID, outcome childOutcome) {
	slot := m.index.Get(parentID)
	if slot == 0 {
		return
	}
	parent := durable(slot, m.tasks.At(slot))

	offset, stale, racing := m.journalOf(parent.rec).findChild(childID)
	if racing && offset != 0 {
		// A deadline that has passed wins the race, even if its timer has not fired yet. Ending
		// entries can move the others, so find the child again.
		parent.expireEntries(m)
		offset, stale, _ = m.journalOf(parent.rec).findChild(childID)
	}
	if offset == 0 {
		return
	}
	timedOut := parent.isWaitOver(m) // even without this child's outcome

	journal := parent.recordChildOutcome(m, offset, outcome)
	if stale != 0 && journal.at(stale).state() == EntryPending {
		parent.finishEntry(m, journal, stale, EntryFailed, []byte(lostChild))
	}

	if racing {
		parent.decideRaces(m)
	}
	parent.resumeAnswered(m, timedOut)
}

// recordChildOutcome ends the child entry at offset, and returns the journal, which may have moved.
//
// An entry keeps its first outcome, with one exception. An operator may retry a child before its
// parent. If the child then completes, its result replaces a failure that the parent has not
// handled.
func (d durableTask) recordChildOutcome(m *Machine, offset int, outcome childOutcome) journal {
	journal := m.journalOf(d.rec)
	entry := journal.at(offset)

	recovered := outcome.state == EntryDone && entry.state() == EntryFailed && journal.unhandled(entry)
	if recovered && m.level >= LevelStepRules {
		journal = d.undoChildFailure(m, journal, offset)
		entry = journal.at(offset)
	}

	replacesFailure := recovered && d.rec.state == DeadLetter
	if entry.state() == EntryPending || replacesFailure {
		journal = d.finishEntry(m, journal, offset, outcome.state, outcome.value)
		journal = d.noteChildTypes(m, journal, offset, outcome.typesLen)
	}
	return journal
}

// findChild returns the offsets of a child's own entry and of a stale one: an earlier entry with
// the same ID, which was copied from another cluster. Either may be 0. It also reports whether a
// race is pending.
func (j journal) findChild(id ID) (own, stale int, racing bool) {
	for offset, entry := range j.all() {
		if entry.isOpenRace() {
			racing = true
		}
		if entry.child() == id {
			stale = own
			own = offset
		}
	}
	return own, stale, racing
}

// lostChild is the error of an entry whose child can no longer report an outcome.
const lostChild = "the task is no longer live, and its outcome is unknown"

// failLostChildren ends the pending entries whose children cannot report any more, as after an
// import or a repair.
func (d durableTask) failLostChildren(m *Machine) {
	d.finishEntries(m, func(entry entry) (EntryState, string) {
		if entry.kind() != EntryChild {
			return EntryPending, ""
		}
		if entry.deadline() != 0 { // the child may still be imported
			return EntryPending, ""
		}

		child := m.liveChild(d.rec, entry)
		switch {
		case child == nil:
			return EntryFailed, lostChild
		case child.state == DeadLetter:
			return EntryFailed, m.deathText(child)
		}
		return EntryPending, ""
	})
}

// abandon has the next Tick cancel the child of an entry, even if the child is a dead letter, which
// could otherwise be retried. Deferring the cancellation bounds the work of one command for any
// tree of tasks.
func (t *journalTable) abandon(m *Machine, parent *record, entry entry) {
	if entry.state() != EntryPending && entry.state() != EntryFailed {
		return
	}
	if child := m.liveChild(parent, entry); child != nil {
		t.abandoned = append(t.abandoned, child.id)
	}
}

// abandonChildren propagates the cancellation of a task.
func (t *journalTable) abandonChildren(m *Machine, rec *record) {
	for _, e := range m.journalOf(rec).all() {
		t.abandon(m, rec, e)
	}
}

// stepAbandoned cancels abandoned children, depth first, so that the list stays short. A child that
// is being cancelled gracefully keeps its grace period.
func (t *journalTable) stepAbandoned(m *Machine) {
	for len(t.abandoned) > 0 && m.budget > 0 {
		last := len(t.abandoned) - 1
		id := t.abandoned[last]
		t.abandoned = t.abandoned[:last]
		if last == 0 {
			t.abandoned = nil // frees the array
		}

		m.cancelAbandoned(id)
		m.budget--
	}
}

// hasAbandoned reports whether stepAbandoned has work left.
func (t *journalTable) hasAbandoned() bool { return len(t.abandoned) > 0 }

// appendAbandoned encodes the abandoned children, which are stored with the counters.
func (t *journalTable) appendAbandoned(b []byte) []byte { return appendIDs(b, t.abandoned) }

func (t *journalTable) readAbandoned(r *reader) { t.abandoned = r.ids() }

// cancelAbandoned cancels a child that is still live, which abandons its own children in turn.
func (m *Machine) cancelAbandoned(id ID) {
	slot := m.index.Get(id)
	if slot == 0 {
		return
	}
	child := m.tasks.At(slot)
	if child.flags&flagChild == 0 {
		return
	}

	graceful := durable(slot, child).hastenCancellation(m)
	if graceful {
		return
	}
	if child.state == Running {
		m.revoke(child, RevokedCancelled)
	}
	m.toFinished(slot, child, Cancelled, ReasonParentCancelled, nil)
}
