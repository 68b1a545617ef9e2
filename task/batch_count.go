package task

import "slices"

// batchOf returns the task's own batch, or 0. The batch is the first cold field, so the others need not be decoded.
func (m *Machine) batchOf(r *record) ID {
	if r.flags&flagBatch == 0 {
		return 0
	}
	rd := reader{b: m.coldBytes(r)[1:]}
	return ID(rd.uint())
}

// isInBatch reports whether a batch counts a task.
func (m *Machine) isInBatch(r *record, batch ID) bool {
	return m.batchOf(r) == batch || r.flags&flagJoined != 0 && slices.Contains(m.coldOf(r).joined, batch)
}

// batchesOf returns the batches that count a task: its own, followed by the batches that it joined.
func (m *Machine) batchesOf(r *record) (ids []ID) {
	if id := m.batchOf(r); id != 0 {
		ids = append(ids, id)
	}
	if r.flags&flagJoined != 0 {
		ids = append(ids, m.coldOf(r).joined...)
	}
	return ids
}

// countBatches recounts the live tasks of every batch.
func (m *Machine) countBatches() map[ID]Counts {
	counted := map[ID]Counts{}
	m.index.after(0, func(s slot) bool {
		r := m.tasks.at(s)
		for _, id := range m.batchesOf(r) {
			counted[id] = counted[id].with(r.state)
		}
		return true
	})
	return counted
}

// countInBatches updates the counts of a task's batches for a transition. It must be called before the record is discarded. For a new task,
// from is None.
func (m *Machine) countInBatches(r *record, from, to State) {
	if b := m.batches.byID[m.batchOf(r)]; b != nil { // a dead letter can outlive its batch
		m.countInBatch(b, from, to)
	}
	if r.flags&flagJoined == 0 {
		return
	}
	for _, id := range m.coldOf(r).joined {
		if b := m.batches.byID[id]; b != nil {
			m.countInBatch(b, from, to)
		}
	}
}

func (m *Machine) countInBatch(b *batch, from, to State) {
	m.touchBatch(b)
	b.counts.move(from, to)
	if from == None || countsForQuota(from) != countsForQuota(to) {
		b.active = m.now
	}
	if to == DeadLetter {
		m.makeDue(b, CallbackDeath)
	}
	m.updateBatchEnd(b)
	m.armBatchIdle(b)
}

// updateBatchEnd updates whether a batch has ended, and marks the callbacks that are due as a result. Retrying a dead letter reopens the
// batch, but does not repeat callbacks.
func (m *Machine) updateBatchEnd(b *batch) {
	if b.closed == 0 || b.counts.Unfinished() > 0 {
		b.ended = 0
		return
	}
	first := b.ended == 0
	if first {
		b.ended = m.now
	}
	if !b.cancelled && !b.expired && b.counts.Completed == b.counts.Total() {
		m.makeDue(b, CallbackSuccess)
	}
	m.makeDue(b, CallbackComplete)
	if first {
		m.armBatchRemoval(b)
	}
	m.finishBatch(b)
}

// maxJoined is how many batches may count a task besides its own.
const maxJoined = 1000

// mayJoinBatch reports whether the holder of a unique key is below maxJoined. It returns true if mode would not return the holder in place
// of the new task.
func (m *Machine) mayJoinBatch(key uniqueKey, mode UniqueMode) bool {
	s := m.index.get(m.unique[key].holder)
	return s == 0 || mode != UniqueReturn && mode != UniqueDebounce || m.tasks.at(s).flags&flagJoined == 0 || len(m.coldOf(m.tasks.at(s)).joined) < maxJoined
}

// joinBatch adds the existing task that a unique key returned to the batch of the requested task, so that the batch waits for the work
// regardless of who enqueued it first. Cancelling the batch does not cancel that task. A finished task is not added, because there is
// nothing to wait for.
func (m *Machine) joinBatch(batch ID, resp Item) Item {
	s := m.index.get(resp.ID)
	if batch == 0 || resp.Code != Existing || s == 0 || m.level < levelDuplicateJoinsBatch {
		return resp
	}
	r := m.tasks.at(s)
	if m.isInBatch(r, batch) {
		return resp
	}
	m.touch(s, r)
	c := m.coldOf(r)
	c.joined = append(slices.DeleteFunc(c.joined, func(id ID) bool { return m.batches.byID[id] == nil }), batch)
	m.setCold(r, c)
	r.flags |= flagJoined
	m.countInBatch(m.batches.byID[batch], None, r.state)
	return resp
}
