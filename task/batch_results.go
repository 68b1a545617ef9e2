package task

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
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
//  4. batch.finish releases the holds.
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

func (bySequence) Less(a, b *resultHold) bool              { return a.sequence < b.sequence }
func (bySequence) SetPosition(hold *resultHold, place int) { hold.place = place }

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
func (t *batchTable) holdResult(m *Machine, rec *record, queue *queue) {
	if rec.flags&(flagBatch|flagJoined) == 0 || m.level < levelBatchResults {
		return
	}

	t.holdHistory(m, m.batchOf(rec), queue)
	if rec.flags&flagJoined != 0 {
		for _, id := range m.coldOf(rec).joined {
			t.holdHistory(m, id, queue)
		}
	}
}

// holdHistory extends a batch's hold in a queue to the task that is entering the history. The first
// such task creates the hold.
func (t *batchTable) holdHistory(m *Machine, id ID, queue *queue) {
	batch := t.byID[id]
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
	queue.history.holds.Add(bySequence{}, hold)
	t.size += resultHoldSize
	batch.touch(m)
}

// findHold returns the index of the batch's hold in a queue, or where that hold would be inserted.
func (b *batch) findHold(queue uint32) (index int, found bool) {
	byQueue := func(hold *resultHold, number uint32) int { return cmp.Compare(hold.queue, number) }
	return slices.BinarySearchFunc(b.holds, queue, byQueue)
}

// releaseResults releases a batch's holds, so that the results of its members are subject to the
// normal retention of their queues again. The holds stay in the batch, for its readers.
func (b *batch) releaseResults(m *Machine) {
	for _, hold := range b.holds {
		queue := m.queues[hold.queue]
		if hold.place == 0 || queue == m.tombstone {
			continue // already released, or the queue has been deleted
		}
		queue.history.holds.Remove(bySequence{}, hold.place-1)
		m.invalidateRetentionAlarm(queue)
		m.enforceRetention(queue)
	}
}

// awaitCallback keeps a batch unfinished while the task of a callback is live. That task may be an
// existing task that stands in for the callback because of its unique key. It may also be a dead
// letter, which can be retried.
func (b *batch) awaitCallback(m *Machine, callback *callback) {
	if m.level < levelBatchResults {
		return
	}
	task := callback.task
	accepted := callback.code.Err() == nil
	if accepted && m.index.Get(task) != 0 {
		callback.live = true
		m.batches.byCallback[task] = append(m.batches.byCallback[task], b.id)
	}
}

// callbackFinished is called for a task that is leaving memory. If the task is a callback of any
// batches, it records that they no longer wait for the task, which may finish them.
func (t *batchTable) callbackFinished(m *Machine, task ID) {
	waiting, ok := t.byCallback[task]
	if !ok {
		return
	}
	delete(t.byCallback, task)

	// Every server of the cluster must notify the batches in the same order. A running server lists
	// them in the order in which their callbacks were enqueued, but a restarted server has loaded
	// them by ascending ID. Sorting removes that difference.
	slices.Sort(waiting)
	for _, id := range slices.Compact(waiting) {
		batch := t.byID[id]
		for i := range batch.callbacks {
			if batch.callbacks[i].task == task {
				batch.callbacks[i].live = false
			}
		}
		batch.callbackFinishedAt = m.now
		batch.touch(m)
		batch.armRemoval(m)
		batch.noteOutcome(m)
		batch.finish(m)
	}
}

// isFinished reports whether nothing can happen to a batch any more: it has ended, its callbacks
// have finished, and it has no dead letter whose retry would undo its end.
func (b *batch) isFinished() bool {
	// A batch has a removal time only once it has ended and its callbacks have finished.
	endedWithCallbacks := b.removalTime() != 0
	return endedWithCallbacks && b.counts.DeadLetter == 0
}

// queueNames returns the queues and patterns of the batch's owner, and the queues of its callbacks.
func (b *batch) queueNames() (names []string) {
	if b.owner != nil {
		names = slices.Clone(b.owner.Queues)
	}
	for i := range b.callbacks {
		if callback := &b.callbacks[i]; len(callback.template) > 0 {
			names = append(names, callback.newTask().Queue)
		}
	}
	return names
}

// finish releases a batch's results and makes it evictable, if it has finished.
func (b *batch) finish(m *Machine) {
	if !b.isFinished() {
		return
	}
	finishedAt := b.removalTime() - BatchTTL // removal is due BatchTTL after the finish
	m.batches.finished.put(&b.eviction, uint64(b.id), finishedAt, b.size())
	b.releaseResults(m)
}

// linkBatches rebuilds the indexes that connect loaded batches with histories and callback tasks. A
// reference to a missing queue or task is an error, unless the state file is being repaired.
func (l *Loader) linkBatches() error {
	m := l.m
	for _, id := range m.batches.order {
		batch := m.batches.byID[id]
		broken := batch.dropBrokenLinks(m)
		if broken && l.repair == nil {
			return fmt.Errorf("batch %v refers to a missing queue or callback task: %w",
				id, wire.ErrCorrupt)
		}
		if broken {
			l.repair.note("batch %v referred to a lost queue or callback task", id)
			l.repair.markChanged(KindBatch, uint64(id))
			batch.armRemoval(m)
		}
		batch.linkLoaded(m)
		batch.noteOutcome(m)
	}
	m.batches.indexLoadedMembers(m)
	return nil
}

// linkLoaded registers a batch with its live callback tasks. It then puts the batch's holds
// into their histories or, if the batch has finished, makes it evictable.
func (b *batch) linkLoaded(m *Machine) {
	for i := range b.callbacks {
		if callback := &b.callbacks[i]; callback.live {
			b.awaitCallback(m, callback)
		}
	}
	for _, hold := range b.holds {
		queue := m.queues[hold.queue]
		hold.before = queue.history.next
		if queue != m.tombstone && !b.isFinished() {
			queue.history.holds.Add(bySequence{}, hold)
		}
	}
	b.finish(m)
}

// dropBrokenLinks removes a loaded batch's references to missing queues and tasks, and reports
// whether it had any.
func (b *batch) dropBrokenLinks(m *Machine) bool {
	oldSize := b.size()
	lacksQueue := func(hold *resultHold) bool { return int(hold.queue) >= len(m.queues) }
	b.holds = slices.DeleteFunc(b.holds, lacksQueue)
	m.batches.size += b.size() - oldSize
	broken := b.size() != oldSize

	for i := range b.callbacks {
		if callback := &b.callbacks[i]; callback.live && m.index.Get(callback.task) == 0 {
			callback.live = false
			broken = true
		}
	}
	return broken
}
