package task

// An import may bring a parent and its children in any order and in separate commands, while workers already run the ones that have
// arrived. Whichever comes second restores the link. The proposer looks up children that finished before their parent arrived.

// ChildImportWait is how long an imported parent waits for a child to be imported too.
const ChildImportWait = 3600 * second

const neverImported = "the task was not imported with its parent, and its outcome is unknown"

// childrenAreStale reports whether a pending child may have finished since the proposer looked for it.
func (m *Machine) childrenAreStale(c *ImportTasks, t *ImportedTask) bool {
	for i := range t.Steps {
		if e := &t.Steps[i]; e.IsPendingChild() && m.index.get(e.Child) == 0 && (e.Deadline <= 0 || !m.stillAbsent(c, e.Child)) {
			return true
		}
	}
	return false
}

// rejoinChildren links an imported task with the children that were imported before it, and expects the others. Its journal has the
// entries of steps, in order.
func (m *Machine) rejoinChildren(s slot, r *record, steps []JournalEntry) {
	j, offset := m.journalOf(r), journalHeader
	for i := range steps {
		e := &steps[i]
		if child := m.index.get(j.at(offset).child()); child != 0 {
			m.followMovedParent(child, r, e)
			j = m.rejoin(s, r, j, offset)
		} else if e.IsPendingChild() {
			j.at(offset).expectUntil(e.Deadline)
		}
		offset += len(j.at(offset))
	}
}

// followMovedParent updates a child that names its parent by the original ID, because it was imported before the parent got a new one.
func (m *Machine) followMovedParent(s slot, parent *record, e *JournalEntry) {
	child := m.tasks.at(s)
	c := m.coldOf(child)
	unfinished := e.State == EntryPending || e.State == EntryFailed // the proposer has translated only these IDs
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
		m.resumeIfReady(s, r)
	}
}

// rejoin reconciles a child entry with a child that was imported separately from its parent, and returns the parent's journal.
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
		e.expectUntil(0)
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
