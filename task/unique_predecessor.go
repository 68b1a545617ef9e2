package task

import (
	"math"
	"slices"
)

// A debounce cannot change a running task, so it creates a successor, which takes over the unique
// key. If the two ran side by side, the older payload could be written last. The successor is
// therefore blocked until its predecessor has ended, with any outcome. The predecessor must neither
// block it for long nor hide its own failures:
//
//   - If it fails or snoozes, it gives way: it is cancelled, because running it again would only
//     delay the newer payload.
//   - It becomes a dead letter instead if its failure is permanent, or if it and the predecessors
//     that gave way to it, its series, have together used its attempts. The successor still has all
//     its own attempts.
//   - If it waits for a signal, the successor starts, because a signal that is sent to the key goes
//     to the successor.
//
// The predecessor is among the tasks that the successor waits for (cold.waits), but it is not a
// parent: no edge leads to it, and the successor's handler does not receive its result.
//
// Invariant: cold.predecessor is set from the enqueue until the successor learns of the
// predecessor's end. A successor that becomes a dead letter before that keeps it for its retry.

// predecessorOf returns the task for which a new task must wait before it runs, or 0.
func (m *Machine) predecessorOf(key uniqueKey, task *NewTask) ID {
	if m.level < levelPredecessors || task.UniqueMode != UniqueDebounce {
		return 0
	}
	holder := m.liveHolder(key)
	if holder == nil || holder.state != Running {
		return 0
	}
	if m.isOtherKind(holder, task) || m.journalOf(holder).hasRecordedWork() {
		return 0
	}
	return holder.id
}

// importedPredecessor returns the predecessor of an imported task if that task holds the key in
// this cluster, and otherwise 0. The imported task then takes over the key, as it once did.
func (m *Machine) importedPredecessor(task *ImportedTask) ID {
	queue := m.queueNames[task.Queue]
	if task.Predecessor == 0 || task.Predecessor == task.ID || task.State != Blocked || queue == nil {
		return 0
	}
	holder := m.liveHolder(makeUniqueKey(queue.number, task.UniqueKey))
	if holder == nil || holder.id != task.Predecessor || m.isOtherKind(holder, &task.NewTask) {
		return 0
	}
	return holder.id
}

// follow makes a new task wait for a predecessor, unless that is 0 or one of its parents.
func (p *resolvedParents) follow(predecessor ID) {
	if predecessor != 0 && !p.hasEdgeTo(predecessor) {
		p.predecessor = predecessor
		p.waits = append(p.waits, predecessor)
	}
}

// successorOf returns the task that follows a task and holds its key, or nil.
func (m *Machine) successorOf(rec *record) *record {
	if m.blockedOn[rec.id] == nil {
		return nil
	}
	holder := m.liveHolder(m.hashedUniqueKeyOf(rec))
	if holder == nil || m.coldOf(holder).predecessor != rec.id {
		return nil
	}
	return holder
}

// isOvertaken reports whether a task can give way to a successor. It cannot if that would abandon
// its recorded steps, or fail anything else that waits for it.
func (m *Machine) isOvertaken(rec *record) bool {
	blocked := m.blockedOn[rec.id]
	if m.level < levelPredecessors || blocked == nil || blocked.waiting != 1 {
		return false
	}
	if rec.hasFlag(flagWorkflow|flagBatch|flagJoined|flagChild) || m.journalOf(rec).hasRecordedWork() {
		return false
	}
	return m.successorOf(rec) != nil
}

// seriesFailures returns the failed attempts of a task and of the predecessors that gave way to it.
func (m *Machine) seriesFailures(rec *record) int {
	return int(m.coldOf(rec).seriesFailures) + int(m.tasks.extra(rec).failures)
}

// mustReportFailure reports whether an overtaken task that has failed becomes a dead letter instead
// of giving way.
func (m *Machine) mustReportFailure(rec *record, cause Cause) bool {
	isExhausted := m.seriesFailures(rec) >= int(m.tasks.shape(rec).maxAttempts)
	return m.level >= levelYieldingPredecessors && (cause == CausePermanent || isExhausted)
}

// giveWay cancels an overtaken task, which has left its session, and passes the failures of its
// series to its successor.
func (m *Machine) giveWay(slot slot, rec *record, worker string) {
	if failures := m.seriesFailures(rec); failures > 0 && m.level >= levelYieldingPredecessors {
		successor := m.successorOf(rec)
		m.touch(m.index.Get(successor.id), successor)
		cold := m.coldOf(successor)
		cold.seriesFailures = uint16(min(failures, math.MaxUint16))
		m.setCold(successor, cold)
	}
	m.retireLeft(slot, rec, Cancelled, ReasonReplaced, worker, nil /* result */)
}

// giveWayAtSnooze lets a running task give way instead of snoozing, and reports whether it did.
func (m *Machine) giveWayAtSnooze(slot slot, rec *record) bool {
	if m.level < levelYieldingPredecessors || !m.isOvertaken(rec) {
		return false
	}
	worker := m.sessions.all[rec.owner].worker
	m.leave(slot, rec)
	m.giveWay(slot, rec, worker)
	return true
}

// releaseSuccessor lets the successor of a task start if the task has begun to wait for a signal.
func (m *Machine) releaseSuccessor(rec *record) {
	if m.level < levelYieldingPredecessors || m.tasks.extra(rec).reason != ReasonWaitingForSignal {
		return
	}
	if successor := m.successorOf(rec); successor != nil && m.waitsFor(successor, rec.id) {
		m.notifyChild(m.index.Get(successor.id), successor, cascade{parent: rec.id})
	}
}

// returnKey gives the key of a successor that has ended without running back to its predecessor,
// so that the next debounce finds that task.
func (m *Machine) returnKey(successor *record, key uniqueKey) {
	slot := m.unendedSlot(m.coldOf(successor).predecessor)
	if slot == 0 {
		return
	}
	rec := m.tasks.At(slot)
	if m.hashedUniqueKeyOf(rec) != key {
		return // one of the two was moved
	}
	m.touch(slot, rec)
	cold := m.coldOf(rec)
	m.retakeUnique(rec, &cold)
}

// unendedSlot returns the slot of a task that is live and not a dead letter, and otherwise 0.
func (m *Machine) unendedSlot(id ID) slot {
	if id == 0 {
		return 0
	}
	slot := m.index.Get(id)
	if slot == 0 || m.tasks.At(slot).state == DeadLetter {
		return 0
	}
	return slot
}

// setWaits sets the tasks that a task waits for, and forgets a predecessor that is not among them.
func (c *cold) setWaits(waits []ID) {
	c.waits = waits
	if !slices.Contains(waits, c.predecessor) {
		c.predecessor = 0
	}
}

// awaitedParents returns the tasks that a task waits for, without its predecessor.
func (c *cold) awaitedParents() []ID {
	if c.predecessor == 0 {
		return c.waits
	}
	var parents []ID
	for _, id := range c.waits {
		if id != c.predecessor {
			parents = append(parents, id)
		}
	}
	return parents
}
