package task

import "github.com/rowlock/rowlock/task/internal/memory"

// This file moves live tasks out of sparse memory; see compact.go. Nothing outside the machine refers
// to that memory: a lease, a checkpoint and the result of a query each have copies of a task's bytes.

// bytesPerTask is how many bytes of the arena count as much work as examining one task.
const bytesPerTask = 1 << 10

// compactTasks moves the next tasks, by ascending ID, until it has done the work of n tasks. It
// reports whether it has reached the last task.
func (m *Machine) compactTasks(n int) (done bool) {
	c := &m.compaction
	return m.index.Between(c.after, 0 /* below */, false /* backwards */, func(id ID, slot slot) bool {
		c.after = id
		n -= m.compactBytes(m.tasks.At(slot))
		m.compactRecord(slot)
		return n > 0
	})
}

// compactBytes moves a task's items in the arena, and returns the work that this may have taken, in
// tasks. Every item belongs to a live task, or to the parent of one.
func (m *Machine) compactBytes(rec *record) (work int) {
	work = 1 + m.compactItem(&rec.payload) + m.compactItem(&rec.cold)
	if rec.hasFlag(flagJournal) {
		work += m.journals.compactValues(m, rec)
	}
	if rec.hasFlag(flagParents) {
		for _, edge := range m.coldOf(rec).parents {
			work += 1 + m.compactItem(&m.parents.byID[edge.Parent].result)
		}
	}
	return work
}

// compactItem moves an item of the arena if its block is sparse, and returns the work, in tasks.
func (m *Machine) compactItem(item *memory.Ref) (work int) {
	before := *item
	m.arena.Compact(item)
	if *item == before {
		return 0
	}
	return item.Size() / bytesPerTask
}

// compactRecord moves a task's record and extra if their pages are sparse.
func (m *Machine) compactRecord(slot slot) {
	if m.tasks.IsSparse(slot) {
		slot = m.moveRecord(slot)
	}
	rec := m.tasks.At(slot)
	if m.tasks.extras.IsSparse(rec.extra) {
		rec.extra = m.tasks.extras.Move(rec.extra)
	}
	m.timers.relocate(slot, rec)
}

// moveRecord moves a task to a lower slot, and returns that slot. Apart from the task's timer, it
// updates everything that stores a slot from one entry to the next.
func (m *Machine) moveRecord(from slot) (to slot) {
	// The checkpoint in progress would look for the task in its old slot.
	if rec := m.tasks.At(from); m.dirty.frozenGen != 0 && rec.gen == m.dirty.frozenGen {
		m.capture(rec)
	}

	to = m.tasks.Move(from)
	rec := m.tasks.At(to)
	if rec.gen == m.dirty.gen {
		m.dirty.tasks = append(m.dirty.tasks, to)
	}
	m.index.Replace(rec.id, to)
	m.summaryIndex.move(from, to)
	m.meter.moveCharge(from, to)

	queue := m.queueOf(rec)
	queue.unreached.move(from, to)
	switch rec.state {
	case Pending:
		lane := m.tree.At(rec.owner)
		m.relink(to, &lane.head, &lane.tail)
	case Running:
		session := m.sessions.all[rec.owner]
		m.relink(to, &session.head, &session.tail)
		queue.running[m.tasks.extra(rec).running] = to
	}
	return to
}

// relink points a task's neighbors in a list, or the ends of that list, to the task's new slot.
func (m *Machine) relink(to slot, head, tail *slot) {
	rec := m.tasks.At(to)
	if rec.prev != 0 {
		m.tasks.At(rec.prev).next = to
	} else {
		*head = to
	}
	if rec.next != 0 {
		m.tasks.At(rec.next).prev = to
	} else {
		*tail = to
	}
}
