package task_test

import (
	"slices"

	"github.com/rowlock/rowlock/task"
)

// sweep removes a task that an unfinished purge or cancellation covers, and reports whether it did.
func (m *model) sweep(t *modelTask) bool {
	switch {
	case m.level < task.LevelCorrected:
		return false
	case waiting(t.State) && max(t.ID, t.rank) < m.queueOf(t).purge:
		m.remove(t)
	case m.beingCancelled(t):
		m.cancelOne(t.ID)
	default:
		return false
	}
	return true
}

// beingCancelled reports whether an unfinished cancellation of a task's batch or workflow covers the task.
func (m *model) beingCancelled(t *modelTask) bool {
	if t.State == task.DeadLetter || m.level < task.LevelCorrected {
		return false
	}
	if b, ok := m.batches[t.Batch]; ok && b.cancelling && t.ID < b.below {
		return true
	}
	w := m.workflow(t.Workflow)
	return w != nil && w.cancelling
}

// sweepHolder sweeps the holder of a unique key, unless the new task waits for it.
func (m *model) sweepHolder(k modelKey, waits []task.ID) {
	if h := m.keys[k]; m.owns(h.holder, k) && !slices.Contains(waits, h.holder) {
		m.sweep(m.live[h.holder])
	}
}

// rerank gives a requeued or moved task a new rank, if a purge or cascade in progress would otherwise cover it.
func (m *model) rerank(t *modelTask, from task.State) {
	purged := t.ID < m.queueOf(t).purge
	if m.level >= task.LevelCorrected && waiting(t.State) && !waiting(from) && (purged || from == task.DeadLetter && t.State == task.Blocked) {
		m.lastID++
		if t.rank = m.lastID; from == task.DeadLetter && t.State == task.Blocked {
			t.again = t.rank
		}
	}
}
