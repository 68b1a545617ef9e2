package task

import (
	"cmp"
	"strings"
)

// A child is an ordinary task whose cold fields name the task that spawned it. Its outcome is copied to that task's journal.

// canBeChild reports whether t may be spawned as a child: enqueuing it must either fail or create a new task that depends on no other task.
func (t *NewTask) canBeChild() bool {
	return len(t.DependsOn) == 0 && !t.usesGraph() && len(t.Steps) == 0 && t.RetryOf == 0 &&
		(t.UniqueKey == "" || t.UniqueMode == UniqueReject || t.UniqueMode == UniqueReplace)
}

// spawn creates a child of a running task.
func (m *Machine) spawn(parent *record, name string, t *NewTask) Item {
	child, st := *t, m.stepStateOf(parent)
	child.Inherits = st.inheritanceOfChild(name)
	child.SpawnedBy, child.AddedBy = parent.id, LeaseRef{ID: parent.id, Token: m.tasks.extra(parent).token}
	return m.accept(&child)
}

// spawnerOf returns the task that spawned r, or 0.
func (m *Machine) spawnerOf(r *record) ID {
	if r.flags&flagChild == 0 {
		return 0
	}
	return m.coldOf(r).spawner
}

// liveChild returns the task of a child entry, if that task is live. After an import, the ID in the entry may belong to an unrelated task,
// or be lower than the parent's ID. A child must be younger than its parent, so that imported tasks cannot form a cycle.
func (m *Machine) liveChild(parent *record, e entry) *record {
	s := m.index.get(e.child())
	if s == 0 {
		return nil
	}
	child := m.tasks.at(s)
	if m.spawnerOf(child) != parent.id || !child.youngerThan(parent) {
		return nil
	}
	return child
}

func (r *record) youngerThan(o *record) bool {
	return cmp.Or(cmp.Compare(r.enqueued, o.enqueued), cmp.Compare(r.id, o.id)) > 0
}

// deathText is the error of a dead letter, as its parent sees it.
func (m *Machine) deathText(r *record) string {
	return deathText(m.tasks.extra(r).reason, m.coldOf(r).errors)
}

func deathText(why Reason, errors []AttemptError) string {
	if n := len(errors); n > 0 && errors[n-1].Message != "" {
		return strings.Clone(errors[n-1].Message)
	}
	return "the task is a dead letter: " + why.String()
}

// childEnded records the outcome of a child in its parent's journal.
func (m *Machine) childEnded(parent, child ID, state EntryState, value []byte) {
	s := m.index.get(parent)
	if s == 0 {
		return
	}
	r := m.tasks.at(s)
	own, earlier, racing := m.journalOf(r).findChild(child)
	if racing && own != 0 { // a deadline that has passed comes first
		m.expireEntries(s, r)
		own, earlier, _ = m.journalOf(r).findChild(child)
	}
	if own == 0 {
		return
	}
	timedOut := m.isWaitOver(r)
	j := m.journalOf(r)
	e := j.at(own)
	// An operator may retry a child before its parent. If the child then completes, its result replaces the unhandled failure.
	follows := state == EntryDone && e.state() == EntryFailed && j.unhandled(e)
	if follows && m.level >= LevelStepRules {
		j = m.undoChildFailure(s, r, j, own)
		e = j.at(own)
	}
	if e.state() == EntryPending || follows && r.state == DeadLetter {
		j = m.finishEntry(s, r, j, own, state, value)
	}
	if earlier != 0 && j.at(earlier).state() == EntryPending {
		m.finishEntry(s, r, j, earlier, EntryFailed, []byte(lostChild))
	}
	if racing {
		m.decideRaces(s, r)
	}
	m.resumeAnswered(s, r, timedOut)
}

// findChild returns the offsets of a child's entry and of an earlier entry with the same ID, which was copied from another cluster. Either
// may be 0. It also reports whether a race is pending.
func (j journal) findChild(id ID) (own, earlier int, racing bool) {
	for offset, e := range j.all() {
		if racing = racing || e.isOpenRace(); e.child() == id {
			earlier, own = own, offset
		}
	}
	return own, earlier, racing
}

const lostChild = "the task is no longer live, and its outcome is unknown"

// failLostChildren ends the pending entries whose children cannot report any more, as after an import or a repair.
func (m *Machine) failLostChildren(s slot, r *record) {
	m.finishEntries(s, r, func(e entry) (EntryState, string) {
		if e.kind() != EntryChild || e.deadline() != 0 { // a child with a deadline may still be imported
			return EntryPending, ""
		}
		switch child := m.liveChild(r, e); {
		case child == nil:
			return EntryFailed, lostChild
		case child.state == DeadLetter:
			return EntryFailed, m.deathText(child)
		}
		return EntryPending, ""
	})
}

// abandon has the next Tick cancel the child of an entry, even if the child is a dead letter, which could otherwise be retried. Deferring
// the cancellation bounds the work of one command for any tree of tasks.
func (m *Machine) abandon(parent *record, e entry) {
	if e.state() != EntryPending && e.state() != EntryFailed {
		return
	}
	if child := m.liveChild(parent, e); child != nil {
		m.abandoned = append(m.abandoned, child.id)
	}
}

// Abandoned returns the children that the next Tick cancels.
func (m *Machine) Abandoned() []ID { return append([]ID(nil), m.abandoned...) }

// abandonChildren propagates the cancellation of a task.
func (m *Machine) abandonChildren(r *record) {
	for _, e := range m.journalOf(r).all() {
		m.abandon(r, e)
	}
}

// stepAbandoned cancels abandoned children, depth first, so that the list stays short. A child that is being cancelled
// gracefully keeps its grace period.
func (m *Machine) stepAbandoned() {
	for ; len(m.abandoned) > 0 && m.budget > 0; m.budget-- {
		last := len(m.abandoned) - 1
		s := m.index.get(m.abandoned[last])
		if m.abandoned = m.abandoned[:last]; last == 0 {
			m.abandoned = nil
		}
		if s == 0 {
			continue
		}
		r := m.tasks.at(s)
		if r.flags&flagChild == 0 || m.windDown(s, r) {
			continue
		}
		if r.state == Running {
			m.revoke(r, RevokedCancelled)
		}
		m.toFinished(s, r, Cancelled, ReasonParentCancelled, nil)
	}
}

// addsToBatch reports whether the given lease is the current lease of a task in b. Such a task may add tasks after the batch is closed,
// unless the batch is cancelled.
func (m *Machine) addsToBatch(by LeaseRef, b *batch) bool {
	s := m.index.get(by.ID)
	return s != 0 && !b.cancelled && m.heldUnder(m.tasks.at(s), by.Token) && m.isInBatch(m.tasks.at(s), b.id)
}
