package task

import "slices"

// A debounce cannot change a running task, so it creates a successor, which takes over the unique
// key. If the two ran side by side, the older payload could be written last. The successor is
// therefore blocked until its predecessor has ended, with any outcome. A predecessor whose attempt
// fails is cancelled, because a retry would only delay the newer payload.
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

// isOvertaken reports whether a task that has failed gives way to a successor. It does not if that
// would abandon its recorded steps, or fail anything else that waits for it.
func (m *Machine) isOvertaken(rec *record) bool {
	blocked := m.blockedOn[rec.id]
	if m.level < levelPredecessors || blocked == nil || blocked.waiting != 1 {
		return false
	}
	if rec.hasFlag(flagWorkflow|flagBatch|flagJoined|flagChild) || m.journalOf(rec).hasRecordedWork() {
		return false
	}
	successor := m.liveHolder(m.hashedUniqueKeyOf(rec))
	return successor != nil && m.coldOf(successor).predecessor == rec.id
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
