package task

import "slices"

// eviction checks the eviction queues and the memory estimates against the records.
func (c *checker) eviction() {
	m := c.m
	workflows, batches, producers := map[uint64]evictable{}, map[uint64]evictable{}, map[uint64]evictable{}
	var workflowSize, batchSize int
	for id, w := range m.workflows.byID {
		workflowSize += w.size()
		if w.ended != 0 {
			workflows[uint64(id)] = evictable{since: w.ended, size: w.size()}
		}
	}
	for id, b := range m.batches.byID {
		batchSize += b.size()
		if b.isFinished() {
			batches[uint64(id)] = evictable{since: b.removalTime() - BatchTTL, size: b.size()}
		}
	}
	for id, p := range m.producers {
		producers[id] = evictable{since: p.lastUsed, size: p.size()}
	}
	c.expect("workflows", 0, "the estimated memory", int64(m.workflows.size), int64(workflowSize))
	c.expect("batches", 0, "the estimated memory", int64(m.batches.size), int64(batchSize))
	c.evictionQueue("workflows", &m.workflows.finished, workflows)
	c.evictionQueue("batches", &m.batches.finished, batches)
	c.evictionQueue("producers", &m.producersByUse, producers)
}

func (c *checker) evictionQueue(part string, q *evictionQueue, want map[uint64]evictable) {
	bytes := 0
	for i, e := range q.heap {
		bytes += e.size
		w := want[e.id]
		if w.since != e.since || w.size != e.size || e.place != i+1 || (byAge{}).less(e, q.heap[(i-1)/indexedArity]) {
			c.report(part, 0, "record %d has a wrong entry in the eviction queue", e.id)
		}
	}
	c.expect(part, 0, "the number of evictable records", int64(len(q.heap)), int64(len(want)))
	c.expect(part, 0, "the size of evictable records", int64(q.bytes), int64(bytes))
}

// resultHolds checks that exactly the unfinished batches hold history, and that they will learn when their callbacks finish.
func (c *checker) resultHolds() {
	m := c.m
	held := map[*queue]int64{}
	for id, b := range m.batches.byID {
		for _, h := range b.holds {
			q := m.queues[h.queue]
			if q == m.tombstone || b.isFinished() {
				continue
			}
			held[q]++
			if h.place == 0 || h.place > len(q.history.holds) || q.history.holds[h.place-1] != h {
				c.report("batches", id, "its results in queue %s are not held", q.name)
			}
		}
		for i := range b.callbacks {
			if k := &b.callbacks[i]; k.live && (m.index.get(k.task) == 0 || !slices.Contains(m.batches.byCallback[k.task], id)) {
				c.report("batches", id, "it will not learn when its %s task finishes", CallbackKind(i))
			}
		}
	}
	for q := range m.allQueues() {
		c.expect("queue "+q.name, 0, "the number of batches that hold its history", int64(len(q.history.holds)), held[q])
	}
}
