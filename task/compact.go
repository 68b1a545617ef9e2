package task

import "github.com/rowlock/rowlock/task/internal/container"

// Removing a record does not always free its memory. A few survivors keep a block of the arena or a
// page of the slab, and maps and slices keep their capacity. The Footprint does not count such
// memory, so after several different backlogs it would fill the heap. Compaction frees it, in
// rounds of two phases:
//
//  1. If enough memory is wasted, the tasks in sparse pages and blocks are moved (compact_task.go).
//  2. The tables that are mostly empty are copied to smaller ones. The row of each kind in
//     recordKinds lists them.
//
// Compaction changes only where things are in memory. It leaves the state, its hash and the next
// checkpoint as they are, so each member compacts whenever it likes.

// minWaste is the number of wasted bytes below which no tasks are moved.
const minWaste = 256 << 10

// compaction is the progress of the current round.
type compaction struct {
	phase    compactionPhase
	after    ID // the last task that the first phase has examined
	shrinker container.Shrinker
}

type compactionPhase uint8

const (
	betweenRounds compactionPhase = iota
	movingTasks
	shrinkingTables
)

// Compact does one step of a round of compaction, and reports whether the round has ended. A step
// examines about n tasks, or copies one table that has lost most of its entries. It needs the write
// lock, which may be released between calls, even during a checkpoint.
func (m *Machine) Compact(n int) (done bool) {
	c := &m.compaction
	switch c.phase {
	case betweenRounds:
		c.phase = shrinkingTables
		if m.trimStorage() {
			c.phase = movingTasks
			c.after = 0
		}
	case movingTasks:
		if m.compactTasks(n) {
			m.trimStorage()
			c.phase = shrinkingTables
		}
	case shrinkingTables:
		if c.shrinker.Step(m.shrinkTables) {
			c.phase = betweenRounds
		}
	}
	return c.phase == betweenRounds
}

// trimStorage frees the empty pages and blocks of the live tasks. It reports whether the others waste
// enough to move tasks, which is half as much as the tasks use. Moving them leaves at most a third,
// so the work is in proportion to the memory that it frees.
func (m *Machine) trimStorage() (isWasteful bool) {
	freeRecords := m.tasks.Trim()
	freeExtras := m.tasks.extras.Trim()
	m.summaryIndex.trim(&m.tasks)
	m.meter.trim(&m.tasks)
	m.arena.Trim()

	arena := m.arena.Usage()
	used := arena.Used + int(m.tasks.Live())*recordSize + int(m.tasks.extras.Live())*extraSize
	waste := arena.Waste + freeRecords*recordSize + freeExtras*extraSize
	return waste > minWaste+used/2
}

// shrinkTables passes the tables of all kinds to s.
func (m *Machine) shrinkTables(s *container.Shrinker) {
	for i := range m.records {
		if shrink := m.records[i].shrink; shrink != nil {
			shrink(m, s)
		}
	}
}

// observeTables notes the sizes of the maps. Each checkpoint calls it, so a map cannot grow by more
// than the changes of one checkpoint without being noticed.
func (m *Machine) observeTables() { m.compaction.shrinker.Observe(m.shrinkTables) }

// shrinkTaskTables shrinks the tables that are derived from the live tasks.
func (m *Machine) shrinkTaskTables(s *container.Shrinker) {
	m.tasks.shapes.Shrink(s)
	m.kinds.Shrink(s)
	m.summaryIndex.shrink(s, m.tasks.shapes.Live())

	m.dispatchKeys.Shrink(s)
	container.ShrinkMap(s, &m.dispatchKeys.byKey)
	m.requirements.Shrink(s)
	m.singletons.Shrink(s)
	container.ShrinkMap(s, &m.singletons.byKey)
	m.tree.shrink(s)
	container.ShrinkSlice(s, &m.timers.queues)
	container.ShrinkMap(s, &m.undo.before)
	container.ShrinkMap(s, &m.blockedOn)
}

// shrinkSharedTables shrinks the tables that serve several kinds of records.
func (m *Machine) shrinkSharedTables(s *container.Shrinker) {
	container.ShrinkSlice(s, &m.alarms)
	container.ShrinkMap(s, &m.dirty.records.has)
	container.ShrinkMap(s, &m.recent.current)
	container.ShrinkMap(s, &m.recent.frozen)
	container.ShrinkMap(s, &m.recent.erased)
	container.ShrinkMap(s, &m.recent.erasedFrozen)
	m.meter.shrink(s)
}

// shrinkQueues shrinks the indexes of the queues, and the tables in each queue.
func (m *Machine) shrinkQueues(s *container.Shrinker) {
	container.ShrinkMap(s, &m.queueNames)
	container.ShrinkMap(s, &m.deadLetterSources)
	if s.Spent() {
		return
	}

	m.tasks.cold.byQueue.trim()
	m.tasks.shared.trim()
	for _, queue := range m.queueNames {
		container.ShrinkSlice(s, &queue.stages)
		container.ShrinkMap(s, &queue.stageOf)
		container.ShrinkSlice(s, &queue.classes)
		container.ShrinkSlice(s, &queue.running)
		container.ShrinkMap(s, &queue.unreached.since)
		container.ShrinkSlice(s, &queue.waitingCallbacks)
		if s.Spent() {
			return
		}
	}
}
