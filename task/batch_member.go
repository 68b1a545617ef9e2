package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

// This file connects tasks with the batches (batch.go) that count them. A task becomes a member of
// a batch in one of two ways:
//
//   - It is enqueued with NewTask.Batch. That is its own batch, and it has flagBatch.
//   - It holds a unique key, and is returned in place of a new task of the batch. It has then
//     joined the batch, and has flagJoined.
//
// A batch waits for both kinds of member, but its cancellation covers only the first.

// maxJoined is how many batches may count a task besides its own.
const maxJoined = 1000

// admit returns OK if a new task has no batch or may be added to it, and otherwise the
// reason for the refusal.
func (t *batchTable) admit(m *Machine, task *NewTask) Code {
	if task.Batch == 0 {
		return OK
	}

	batch := t.byID[task.Batch]
	if batch == nil {
		return NoSuchBatch
	}
	if batch.closed != 0 && !batch.acceptsFrom(m, task.AddedBy) {
		return BatchClosed
	}
	return OK
}

// mayJoinBatch reports whether the holder of a unique key, the existing task that has the key, has
// joined fewer than maxJoined batches. It also returns true if there is no live holder, or if mode
// would not return the holder in place of the new task.
func (m *Machine) mayJoinBatch(key uniqueKey, mode UniqueMode) bool {
	slot := m.index.Get(m.unique[key].holder)
	returnsHolder := mode == UniqueReturn || mode == UniqueDebounce
	if slot == 0 || !returnsHolder {
		return true
	}
	holder := m.tasks.At(slot)
	return holder.flags&flagJoined == 0 || len(m.coldOf(holder).joined) < maxJoined
}

// join adds the existing task that a unique key returned to the batch of the requested task,
// so that the batch waits for the work regardless of who enqueued it first. A finished task is left
// to countFormerHolder. batchTable.join returns resp unchanged.
func (t *batchTable) join(m *Machine, batch ID, resp Item) Item {
	if batch == 0 || resp.Code != Existing || m.level < levelDuplicateJoinsBatch {
		return resp
	}
	slot := m.index.Get(resp.ID)
	if slot == 0 {
		return resp
	}
	rec := m.tasks.At(slot)
	if m.isInBatch(rec, batch) {
		return resp
	}

	m.touch(slot, rec)
	cold := m.coldOf(rec)
	isDropped := func(id ID) bool { return t.byID[id] == nil }
	cold.joined = slices.DeleteFunc(cold.joined, isDropped)
	cold.joined = append(cold.joined, batch)
	m.setCold(rec, cold)
	rec.flags |= flagJoined

	t.byID[batch].count(m, rec.id, None, rec.state)
	return resp
}

// batchOf returns the task's own batch, or 0. The batch is stored among the task's cold fields, the
// optional fields that stay encoded in memory (cold.go). It is the first of them, so the others
// need not be decoded.
func (m *Machine) batchOf(rec *record) ID {
	if rec.flags&flagBatch == 0 {
		return 0
	}
	r := newReader(m.coldBytes(rec)[1:]) // after the tag coldBatch
	return ID(r.Uint())
}

// isInBatch reports whether a batch counts a task.
func (m *Machine) isInBatch(rec *record, batch ID) bool {
	if m.batchOf(rec) == batch {
		return true
	}
	return rec.flags&flagJoined != 0 && slices.Contains(m.coldOf(rec).joined, batch)
}

// batchesOf returns the batches that count a task: its own, followed by the batches that it joined.
func (m *Machine) batchesOf(rec *record) (ids []ID) {
	if id := m.batchOf(rec); id != 0 {
		ids = append(ids, id)
	}
	if rec.flags&flagJoined != 0 {
		ids = append(ids, m.coldOf(rec).joined...)
	}
	return ids
}

// countBatches recounts the live tasks of every batch.
func (m *Machine) countBatches() map[ID]Counts {
	counted := map[ID]Counts{}
	m.index.After(0, func(slot slot) bool {
		rec := m.tasks.At(slot)
		for _, id := range m.batchesOf(rec) {
			counted[id] = counted[id].with(rec.state)
		}
		return true
	})
	return counted
}

// countTask updates the counts of a task's batches for a transition. It must be called before
// the record is discarded. For a new task, from is None.
func (t *batchTable) countTask(m *Machine, rec *record, from, to State) {
	own := t.byID[m.batchOf(rec)]
	if own != nil { // a dead letter can outlive its batch
		own.count(m, rec.id, from, to)
	}

	if rec.flags&flagJoined == 0 {
		return
	}
	for _, id := range m.coldOf(rec).joined {
		if joined := t.byID[id]; joined != nil {
			joined.count(m, rec.id, from, to)
		}
	}
}

// count counts a member's transition, and updates what depends on the counts: the idle
// timeout, the callbacks and the end of the batch.
func (b *batch) count(m *Machine, member ID, from, to State) {
	b.touch(m)
	wasKept := b.isKeptForRetry(m)
	b.counts.move(from, to)
	b.indexMember(member, from, to)
	if wasKept && !b.isWhole() {
		b.giveUpSuccess(m)
	}

	// countsForQuota is true for waiting and running tasks. A change in its result therefore means
	// that the member has ended, or that a dead letter has been retried (revived).
	added := from == None
	endedOrRevived := countsForQuota(from) != countsForQuota(to)
	if added || endedOrRevived {
		b.active = m.now
	}

	if to == DeadLetter {
		b.makeDue(m, CallbackDeath)
	}
	b.updateEnd(m)
	b.armIdle(m)
}

// indexFor returns the index for the members that are in a state, or nil.
func (b *batch) indexFor(state State) *container.SortedSet[ID, ID] {
	switch {
	case state == DeadLetter:
		return &b.deadLetters
	case b.schedule != 0 && countsForQuota(state):
		return &b.unfinished
	}
	return nil
}

// indexMember updates the indexes for a member's transition.
func (b *batch) indexMember(member ID, from, to State) {
	left := b.indexFor(from)
	entered := b.indexFor(to)
	if left == entered {
		return
	}
	if left != nil {
		left.Remove(member)
	}
	if entered != nil {
		entered.Add(member, member)
	}
}

// indexLoadedMembers builds the indexes of all batches.
func (t *batchTable) indexLoadedMembers(m *Machine) {
	if len(t.byID) == 0 {
		return
	}
	m.index.After(0, func(slot slot) bool {
		rec := m.tasks.At(slot)
		for _, id := range m.batchesOf(rec) {
			if batch := t.byID[id]; batch != nil {
				batch.indexMember(rec.id, None, rec.state)
			}
		}
		return true
	})
}

// acceptsFrom reports whether the given lease is the current lease of a task in the batch. Such a
// task may add tasks after the batch is closed, unless the batch is cancelled.
func (b *batch) acceptsFrom(m *Machine, by LeaseRef) bool {
	slot := m.index.Get(by.ID)
	if slot == 0 || b.cancelled {
		return false
	}
	adder := m.tasks.At(slot)
	return m.heldUnder(adder, by.Token) && m.isInBatch(adder, b.id)
}
