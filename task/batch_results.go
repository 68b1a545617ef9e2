package task

import (
	"cmp"
	"fmt"
	"slices"
)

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
	queue    uint32
	sequence uint64
	place    int // position in the queue's heap of holds, from 1; 0 once released
}

type bySequence struct{}

func (bySequence) less(a, b *resultHold) bool           { return a.sequence < b.sequence }
func (bySequence) setPosition(h *resultHold, place int) { h.place = place }

// oldestIsHeld reports whether an unfinished batch needs the history's oldest block.
func (h *history) oldestIsHeld() bool {
	return len(h.holds) > 0 && h.holds[0].sequence < h.first+h.blocks[0].count
}

// holdResult keeps the result of a task that is entering the history, for every batch that counts
// the task.
func (m *Machine) holdResult(r *record, q *queue) {
	if r.flags&(flagBatch|flagJoined) == 0 || m.level < levelBatchResults {
		return
	}
	m.holdHistory(m.batchOf(r), q)
	if r.flags&flagJoined != 0 {
		for _, id := range m.coldOf(r).joined {
			m.holdHistory(id, q)
		}
	}
}

func (m *Machine) holdHistory(id ID, q *queue) {
	b := m.batches.byID[id]
	if b == nil {
		return
	}
	at, found := slices.BinarySearchFunc(b.holds, q.number, func(h *resultHold, n uint32) int { return cmp.Compare(h.queue, n) })
	if found {
		return
	}
	h := &resultHold{queue: q.number, sequence: q.history.next}
	b.holds = slices.Insert(b.holds, at, h)
	q.history.holds.add(bySequence{}, h)
	m.batches.size += resultHoldSize
	m.touchBatch(b)
}

// releaseResults releases a batch's holds, so that the results of its members are subject to the
// normal retention of their queues again.
func (m *Machine) releaseResults(b *batch) {
	for _, h := range b.holds {
		if q := m.queues[h.queue]; h.place != 0 && q != m.tombstone {
			q.history.holds.remove(bySequence{}, h.place-1)
			m.invalidateRetentionAlarm(q)
			m.enforceRetention(q)
		}
	}
}

// resultsDropped reports whether a member of a batch has left the history through retention or the
// deletion of its queue.
func (m *Machine) resultsDropped(b *batch) bool {
	return slices.ContainsFunc(b.holds, func(h *resultHold) bool { return h.sequence < m.queues[h.queue].history.first })
}

// awaitCallback keeps a batch unfinished while the task of a callback is live. That task may be an
// existing task that stands in for the callback because of its unique key. It may also be a dead
// letter, which can be retried.
func (m *Machine) awaitCallback(b *batch, c *callback) {
	if m.level >= levelBatchResults && c.code.Err() == nil && m.index.get(c.task) != 0 {
		c.live = true
		m.batches.byCallback[c.task] = append(m.batches.byCallback[c.task], b.id)
	}
}

// callbackFinished notifies the batches that wait for a task that is leaving memory.
func (m *Machine) callbackFinished(task ID) {
	waiting, ok := m.batches.byCallback[task]
	if !ok {
		return
	}
	delete(m.batches.byCallback, task)
	slices.Sort(waiting) // a restarted member has the batches in this order
	for _, id := range slices.Compact(waiting) {
		b := m.batches.byID[id]
		for i := range b.callbacks {
			if c := &b.callbacks[i]; c.task == task {
				c.live = false
			}
		}
		b.callbackFinishedAt = m.now
		m.touchBatch(b)
		m.armBatchRemoval(b)
		m.finishBatch(b)
	}
}

// isFinished reports whether nothing can happen to a batch any more: it has ended, its callbacks
// have finished, and it has no dead letter whose retry would reopen it.
func (b *batch) isFinished() bool { return b.removalTime() != 0 && b.counts.DeadLetter == 0 }

// finishBatch releases a batch's results and makes it evictable, if it has finished.
func (m *Machine) finishBatch(b *batch) {
	if b.isFinished() {
		m.batches.finished.put(&b.eviction, uint64(b.id), b.removalTime()-BatchTTL, b.size())
		m.releaseResults(b)
	}
}

// linkBatches rebuilds the indexes that connect loaded batches with histories and callback tasks.
func (l *Loader) linkBatches() error {
	m := l.m
	for _, id := range m.batches.order {
		b := m.batches.byID[id]
		if m.dropBrokenLinks(b) {
			if l.repair == nil {
				return fmt.Errorf("batch %v refers to a missing queue or callback task: %w", id, errCorrupt)
			}
			l.repair.note("batch %v referred to a lost queue or callback task", id)
			l.repair.markChanged(KindBatch, uint64(id))
			m.armBatchRemoval(b)
		}
		for i := range b.callbacks {
			if c := &b.callbacks[i]; c.live {
				m.awaitCallback(b, c)
			}
		}
		for _, h := range b.holds {
			if q := m.queues[h.queue]; q != m.tombstone && !b.isFinished() {
				q.history.holds.add(bySequence{}, h)
			}
		}
		m.finishBatch(b)
	}
	return nil
}

// dropBrokenLinks removes a loaded batch's references to missing queues and tasks, and reports
// whether it had any.
func (m *Machine) dropBrokenLinks(b *batch) bool {
	before := b.size()
	b.holds = slices.DeleteFunc(b.holds, func(h *resultHold) bool { return int(h.queue) >= len(m.queues) })
	m.batches.size += b.size() - before
	broken := b.size() != before
	for i := range b.callbacks {
		if c := &b.callbacks[i]; c.live && m.index.get(c.task) == 0 {
			c.live = false
			broken = true
		}
	}
	return broken
}
