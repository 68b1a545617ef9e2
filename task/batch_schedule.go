package task

import (
	"cmp"
	"iter"

	"github.com/rowlock/rowlock/task/internal/container"
)

// A batch remembers the schedule that created it, directly or through one of its tasks, so that the
// batch's failure (batch_outcome.go) shows in the schedule's health. Only a batch that is a run of
// the schedule can hold back a tick, and only until the batch ends.

// scheduleBehind returns the ID of the schedule that a live task works for, or 0. That is the
// schedule of its tick, of the batch whose member or callback it is, or of the task that spawned it.
func (t *batchTable) scheduleBehind(m *Machine, task ID) ID {
	for slot := m.index.Get(task); slot != 0; slot = m.index.Get(task) {
		rec := m.tasks.At(slot)
		cold := m.coldOf(rec)
		if cold.tick.schedule != "" {
			return m.schedules.idOfTick(m, cold.tick)
		}
		batch := t.byID[cmp.Or(m.batchOf(rec), cold.callbackOf)]
		if batch != nil && batch.schedule != 0 {
			return batch.schedule
		}
		if cold.spawner >= task { // imported tasks could form a cycle
			break
		}
		task = cold.spawner
	}
	return 0
}

// batch implements runGroup.

func (*batch) groupKind() GroupKind        { return BatchGroup }
func (b *batch) memberCount() int          { return int(b.counts.Total()) }
func (b *batch) memberStates() Counts      { return b.counts }
func (b *batch) isCancelled(*Machine) bool { return b.cancelled }
func (b *batch) hasDroppedTasks() bool     { return b.counts.Cancelled > 0 || b.counts.Deleted > 0 }

// createdAt returns when the batch was created, which may precede every task that it still has.
func (b *batch) createdAt() Time { return b.created }

// mayBeEndedRun reports whether the batch has ended, and was closed when it was created, as the
// batch of a tick is.
func (b *batch) mayBeEndedRun() bool { return b.closed == b.created && b.counts.Unfinished() == 0 }

// indexesMembers reports whether oldestMembers can list the batch's unfinished tasks.
func (b *batch) indexesMembers() bool { return b.schedule != 0 }

// oldestMembers yields the batch's oldest dead letters and then its oldest unfinished tasks, up to
// MaxGraphTasks of each.
func (b *batch) oldestMembers(m *Machine) iter.Seq[*record] {
	return func(yield func(*record) bool) {
		for _, members := range []*container.SortedSet[ID, ID]{&b.deadLetters, &b.unfinished} {
			left := MaxGraphTasks
			for id := range members.From(0) {
				if !yield(m.tasks.At(m.index.Get(id))) {
					return
				}
				if left--; left == 0 {
					break
				}
			}
		}
	}
}
