package task

import (
	"cmp"
	"fmt"
	"slices"
)

// A batch (batch.go) is a set of tasks, its members, and can enqueue further tasks, its callbacks.
// A callback may read the results of the members. Each result is in the history of the member's
// queue, which is the list of its finished tasks. Retention drops a history's oldest tasks a block
// at a time, and could do so before a long batch has ended. This file keeps the results until the
// batch has finished, which includes the tasks of its callbacks:
//
//  1. When a member enters a history, holdResult gives the batch a resultHold there.
//  2. Retention keeps a history's oldest block while history.oldestIsHeld.
//  3. awaitCallback and callbackFinished track the callbacks' tasks.
//  4. finishBatch releases the holds.
//
// The holds also tell a reader where to look for the members; see HistoryRange.
//
// A resultHold is unrelated to the holds of hold.go, which stop the leasing of tasks.

// Limits on how far unfinished batches can extend a queue's retention. Beyond either limit, the
// oldest history is dropped regardless.
const (
	MaxResultHoldAge   Duration = 14 * 24 * 3600 * second
	MaxResultHoldBytes          = 1 << 30
)

// resultHold marks the first finished member of a batch in one queue's history. Until the batch has
// finished, the history is kept from that member onward. A history can only be trimmed at its old
// end, so the hold also keeps later tasks that are not members.
type resultHold struct {
	queue    uint32 // the number of the queue
	sequence uint64 // the member's position in the queue's history
	place    int    // position in the queue's heap of holds, from 1; 0 once released

	// before exceeds the position of every member. It is only for readers: it is neither stored nor
	// hashed, and a load sets it to the end of the history.
	before uint64
}

// bySequence orders the heap of a history's holds, oldest first.
type bySequence struct{}

func (bySequence) less(a, b *resultHold) bool              { return a.sequence < b.sequence }
func (bySequence) setPosition(hold *resultHold, place int) { hold.place = place }

// oldestIsHeld reports whether an unfinished batch needs the history's oldest block.
func (h *history) oldestIsHeld() bool {
	if len(h.holds) == 0 {
		return false
	}
	blockEnd := h.first + h.blocks[0].count
	return h.holds[0].sequence < blockEnd
}

// holdResult keeps the result of a task that is entering the history, for every batch that counts
// the task.
func (m *Machine) holdResult(rec *record, queue *queue) {
	if rec.flags&(flagBatch|flagJoined) == 0 || m.level < levelBatchResults {
		return
	}

	m.holdHistory(m.batchOf(rec), queue)
	if rec.flags&flagJoined != 0 {
		for _, id := range m.coldOf(rec).joined {
			m.holdHistory(id, queue)
		}
	}
}

// holdHistory extends a batch's hold in a queue to the task that is entering the history. The first
// such task creates the hold.
func (m *Machine) holdHistory(id ID, queue *queue) {
	batch := m.batches.byID[id]
	if batch == nil {
		return
	}
	next := queue.history.next
	index, found := batch.findHold(queue.number)
	if found {
		batch.holds[index].before = next + 1
		return
	}

	hold := &resultHold{queue: queue.number, sequence: next, before: next + 1}
	batch.holds = slices.Insert(batch.holds, index, hold)
	queue.history.holds.add(bySequence{}, hold)
	m.batches.size += resultHoldSize
	m.touchBatch(batch)
}

// findHold returns the index of the batch's hold in a queue, or where that hold would be inserted.
func (b *batch) findHold(queue uint32) (index int, found bool) {
	byQueue := func(hold *resultHold, number uint32) int { return cmp.Compare(hold.queue, number) }
	return slices.BinarySearchFunc(b.holds, queue, byQueue)
}

// releaseResults releases a batch's holds, so that the results of its members are subject to the
// normal retention of their queues again. The holds stay in the batch, for its readers.
func (m *Machine) releaseResults(batch *batch) {
	for _, hold := range batch.holds {
		queue := m.queues[hold.queue]
		if hold.place == 0 || queue == m.tombstone {
			continue // already released, or the queue has been deleted
		}
		queue.history.holds.remove(bySequence{}, hold.place-1)
		m.invalidateRetentionAlarm(queue)
		m.enforceRetention(queue)
	}
}

// awaitCallback keeps a batch unfinished while the task of a callback is live. That task may be an
// existing task that stands in for the callback because of its unique key. It may also be a dead
// letter, which can be retried.
func (m *Machine) awaitCallback(batch *batch, callback *callback) {
	if m.level < levelBatchResults {
		return
	}
	task := callback.task
	accepted := callback.code.Err() == nil
	if accepted && m.index.get(task) != 0 {
		callback.live = true
		m.batches.byCallback[task] = append(m.batches.byCallback[task], batch.id)
	}
}

// callbackFinished is called for a task that is leaving memory. If the task is a callback of any
// batches, it records that they no longer wait for the task, which may finish them.
func (m *Machine) callbackFinished(task ID) {
	waiting, ok := m.batches.byCallback[task]
	if !ok {
		return
	}
	delete(m.batches.byCallback, task)

	// Every server of the cluster must notify the batches in the same order. A running server lists
	// them in the order in which their callbacks were enqueued, but a restarted server has loaded
	// them by ascending ID. Sorting removes that difference.
	slices.Sort(waiting)
	for _, id := range slices.Compact(waiting) {
		batch := m.batches.byID[id]
		for i := range batch.callbacks {
			if batch.callbacks[i].task == task {
				batch.callbacks[i].live = false
			}
		}
		batch.callbackFinishedAt = m.now
		m.touchBatch(batch)
		m.armBatchRemoval(batch)
		m.noteOutcome(batch)
		m.finishBatch(batch)
	}
}

// isFinished reports whether nothing can happen to a batch any more: it has ended, its callbacks
// have finished, and it has no dead letter whose retry would undo its end.
func (b *batch) isFinished() bool {
	// A batch has a removal time only once it has ended and its callbacks have finished.
	endedWithCallbacks := b.removalTime() != 0
	return endedWithCallbacks && b.counts.DeadLetter == 0
}

// finishBatch releases a batch's results and makes it evictable, if it has finished.
func (m *Machine) finishBatch(batch *batch) {
	if !batch.isFinished() {
		return
	}
	finishedAt := batch.removalTime() - BatchTTL // removal is due BatchTTL after the finish
	m.batches.finished.put(&batch.eviction, uint64(batch.id), finishedAt, batch.size())
	m.releaseResults(batch)
}

// linkBatches rebuilds the indexes that connect loaded batches with histories and callback tasks. A
// reference to a missing queue or task is an error, unless the state file is being repaired.
func (l *Loader) linkBatches() error {
	m := l.m
	for _, id := range m.batches.order {
		batch := m.batches.byID[id]
		broken := m.dropBrokenLinks(batch)
		if broken && l.repair == nil {
			return fmt.Errorf("batch %v refers to a missing queue or callback task: %w",
				id, errCorrupt)
		}
		if broken {
			l.repair.note("batch %v referred to a lost queue or callback task", id)
			l.repair.markChanged(KindBatch, uint64(id))
			m.armBatchRemoval(batch)
		}
		m.linkLoadedBatch(batch)
		m.noteOutcome(batch)
	}
	m.indexLoadedMembers()
	return nil
}

// linkLoadedBatch registers a batch with its live callback tasks. It then puts the batch's holds
// into their histories or, if the batch has finished, makes it evictable.
func (m *Machine) linkLoadedBatch(batch *batch) {
	for i := range batch.callbacks {
		if callback := &batch.callbacks[i]; callback.live {
			m.awaitCallback(batch, callback)
		}
	}
	for _, hold := range batch.holds {
		queue := m.queues[hold.queue]
		hold.before = queue.history.next
		if queue != m.tombstone && !batch.isFinished() {
			queue.history.holds.add(bySequence{}, hold)
		}
	}
	m.finishBatch(batch)
}

// dropBrokenLinks removes a loaded batch's references to missing queues and tasks, and reports
// whether it had any.
func (m *Machine) dropBrokenLinks(batch *batch) bool {
	oldSize := batch.size()
	lacksQueue := func(hold *resultHold) bool { return int(hold.queue) >= len(m.queues) }
	batch.holds = slices.DeleteFunc(batch.holds, lacksQueue)
	m.batches.size += batch.size() - oldSize
	broken := batch.size() != oldSize

	for i := range batch.callbacks {
		if callback := &batch.callbacks[i]; callback.live && m.index.get(callback.task) == 0 {
			callback.live = false
			broken = true
		}
	}
	return broken
}
