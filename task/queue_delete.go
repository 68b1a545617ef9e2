package task

import (
	"iter"
	"slices"
)

// maxQueueNumbers limits the queues created in a cluster's lifetime. The number of a deleted queue is never reused, so that remaining
// references, such as events, old results and unique windows, cannot refer to another queue.
const maxQueueNumbers = 4 << 20

// tombstoneWatermark is the history watermark of a deleted queue. It is above every sequence.
const tombstoneWatermark = 1 << 62

// newTombstone returns the immutable placeholder for all deleted queues.
func newTombstone() *queue {
	return &queue{history: history{first: tombstoneWatermark, next: tombstoneWatermark}}
}

// allQueues yields the existing queues by ascending number.
func (m *Machine) allQueues() iter.Seq[*queue] {
	return func(yield func(*queue) bool) {
		for _, q := range m.queues[1:] {
			if q != m.tombstone && !yield(q) {
				return
			}
		}
	}
}

func (m *Machine) deleteQueue(c *DeleteQueue) Result {
	q, ok := m.queueNames[c.Queue]
	if !ok {
		return Result{Code: NoSuchQueue}
	}
	if m.isUsed(q) || m.deadLetterSources[q.name] > 0 {
		return Result{Code: QueueInUse}
	}
	m.dropQueue(q)
	return Result{}
}

// isUsed reports whether a queue has live tasks, waiting callbacks or a purge in progress.
func (m *Machine) isUsed(q *queue) bool {
	waiter, _, _ := m.firstWaiter(q)
	return q.hasTasks() || waiter != nil || q.purgeMark != 0
}

// hasTasks reports whether a queue has live tasks.
func (q *queue) hasTasks() bool {
	return q.live[Scheduled]+q.live[Blocked]+q.live[Pending]+q.live[Running]+q.live[DeadLetter] > 0
}

// countSettings adds (+1) or removes (-1) a queue's settings in the counters that span all queues.
func (m *Machine) countSettings(q *queue, change int) {
	m.weightBytes += change * weightsFootprint(q.settings.FairWeights)
	if dead := q.settings.DeadLetterQueue; dead != "" && dead != q.name {
		if m.deadLetterSources[dead] += change; m.deadLetterSources[dead] == 0 {
			delete(m.deadLetterSources, dead)
			m.idle.add(m.queueNames[dead].number)
		}
	}
}

// dropQueue removes an unused queue and its history.
func (m *Machine) dropQueue(q *queue) {
	for t := range m.fairKeys.of(q) {
		if t.number != q.emptyKey {
			m.touchFairKey(t)
		}
		m.dropFairKey(t)
	}
	m.countSettings(q, -1)
	m.touchQueue(q)
	delete(m.queueNames, q.name)
	m.events.rememberDeleted(q)
	m.patterns.leave(q)
	m.setTombstone(q.number)
	m.dirty.deletedQueues = append(m.dirty.deletedQueues, HistoryTrim{Queue: q.number, Before: tombstoneWatermark})
}

// setTombstone replaces a deleted queue with the tombstone.
func (m *Machine) setTombstone(number uint32) {
	m.queues[number] = m.tombstone
	m.tombstoneHash += hashOf(uint64(number), m.tombstone.append(nil))
}

// canAddQueues predicts the result of evictForQueues without changing anything.
func (m *Machine) canAddQueues(n int, spared func(name string) bool) bool {
	excess := len(m.queueNames) + n - m.bounds.queues
	for i := m.idle.next(m.idle, 1); i != 0 && excess > 0 && m.level >= levelIdleQueueEviction; i = m.idle.next(m.idle, i+1) {
		q := m.queues[i]
		if q != m.tombstone && q.keysUntil <= m.now && m.isIdle(q) && !slices.ContainsFunc(q.waiting, m.stillWaits) && !spared(q.name) {
			excess--
		}
	}
	return excess <= 0 && len(m.queues)+n <= maxQueueNumbers+1
}

// evictForQueues evicts idle queues, except those that are spared, until n more can be created. It reports whether it succeeded.
func (m *Machine) evictForQueues(n int, spared func(name string) bool) bool {
	for len(m.queueNames)+n > m.bounds.queues {
		if m.level < levelIdleQueueEviction || !m.dropIdle(spared) {
			return false
		}
	}
	return len(m.queues)+n <= maxQueueNumbers+1
}

// dropIdle drops the oldest idle queue that is not spared, and reports whether there was one. At the queue limit, every request for a new
// queue calls it, so it examines only the queues that may have become idle since it last found them in use.
func (m *Machine) dropIdle(spared func(name string) bool) bool {
	for n := m.idle.next(m.idle, 1); n != 0; n = m.idle.next(m.idle, n+1) {
		q := m.queues[n]
		if q != m.tombstone && q.keysUntil > m.now { // keep it in the set, because nothing touches a queue when a window ends
			continue
		}
		if q == m.tombstone || !m.isIdle(q) {
			m.idle.remove(n)
			continue
		}
		if waiter, _, _ := m.firstWaiter(q); waiter == nil && !spared(q.name) {
			m.dropQueue(q)
			return true
		}
	}
	return false
}

// isIdle reports whether a queue has no tasks, history or settings, and no other queue depends on it. It ignores waiting callbacks and
// unique windows.
//
// Invariant: every idle queue is in Machine.idle. Any change that can make a queue idle must call touchQueue afterwards, or countSettings.
func (m *Machine) isIdle(q *queue) bool {
	return !q.hasTasks() && len(q.history.blocks) == 0 && q.mode == QueueOpen && m.deadLetterSources[q.name] == 0 && q.purgeMark == 0 && q.settings.isUnset()
}
