package task

import (
	"iter"
	"maps"
	"slices"
)

// batches checks the counts of the batches against their tasks.
func (c *checker) batches() {
	m := c.m
	bs := &c.m.batches
	counted := m.countBatches()
	bytes := 0
	for id, b := range bs.byID {
		c.counts("batches", id, b.counts, counted[id])
		if (b.ended != 0) != (b.closed != 0 && b.counts.Unfinished() == 0) {
			c.report("batches", id, "its end time does not match its task counts")
		}
		due := false
		for i := range b.callbacks {
			bytes += len(b.callbacks[i].template)
			due = due || b.callbacks[i].state == CallbackDue
		}
		if _, listed := slices.BinarySearch(bs.due, id); listed != due {
			c.report("batches", id, "its callbacks disagree with the list of due callbacks")
		}
		if _, listed := slices.BinarySearch(bs.cancelling, id); listed != (b.cursor != 0) {
			c.report("batches", id, "its cursor disagrees with the list of cancellations")
		}
		if _, listed := slices.BinarySearch(bs.order, id); !listed {
			c.report("batches", id, "it isn't in the list of batches")
		}
	}
	c.expect("batches", 0, "the bytes of callbacks", int64(bs.bytes), int64(bytes))
	c.batchAlarms()
	c.waiters()
	checkHashes(c, "batches", &c.m.batches.hashes, maps.Values(c.m.batches.byID))
}

// counts compares the maintained counts of live tasks with a recount.
func (c *checker) counts(part string, id ID, kept, counted Counts) {
	c.expect(part, id, "the number of waiting tasks", int64(kept.Waiting), int64(counted.Waiting))
	c.expect(part, id, "the number of running tasks", int64(kept.Running), int64(counted.Running))
	c.expect(part, id, "the number of dead letters", int64(kept.DeadLetter), int64(counted.DeadLetter))
}

// batchAlarms checks that every deadline of a batch has an alarm.
func (c *checker) batchAlarms() {
	type at struct {
		kind alarmKind
		id   ID
		at   Time
	}
	exact := map[at]bool{}
	for _, a := range c.m.alarms {
		exact[at{a.kind, ID(a.id), a.at}] = true
	}
	earliest := firstAlarms(c.m, alarmBatchIdle, func(a *alarm) ID { return ID(a.id) })
	for id, b := range c.m.batches.byID {
		if t := b.removalTime(); t != 0 && !exact[at{alarmBatch, id, t}] {
			c.report("batches", id, "it has no expiry alarm")
		}
		first, there := earliest[id]
		if t := b.expiresAt(); (t != 0 && (!there || first > t)) || (b.idleArmed && !there) {
			c.report("batches", id, "its idle alarm is missing or late")
		}
		for i := range b.callbacks {
			if k := &b.callbacks[i]; k.state == CallbackRefused && !exact[at{alarmCallback, id, k.next}] {
				c.report("batches", id, "its %s has no retry alarm", CallbackKind(i))
			}
		}
	}
}

// workflows checks the counts of the workflows against their tasks.
func (c *checker) workflows() {
	m := c.m
	counted := map[ID]Counts{}
	c.each(func(_ slot, r *record) {
		id, _ := m.membership(r)
		if id == 0 {
			return
		}
		if w := m.workflows.byID[id]; w == nil || r.id < w.id || r.id >= w.id+ID(w.members) {
			c.report("workflows", r.id, "it is in workflow %v, which doesn't have it", id)
		}
		counted[id] = counted[id].with(r.state)
	})
	for id, w := range m.workflows.byID {
		c.counts("workflows", id, w.counts, counted[id])
		c.expect("workflows", id, "the number of its tasks", int64(w.members), int64(w.counts.Total()))
		if (w.ended != 0) != (w.counts.live() == 0) {
			c.report("workflows", id, "its end time does not match its task counts")
		}
		if _, listed := slices.BinarySearch(m.workflows.cancelling, id); listed != (w.cursor != 0) {
			c.report("workflows", id, "its cursor disagrees with the list of cancellations")
		}
		if _, listed := slices.BinarySearch(m.workflows.order, id); !listed {
			c.report("workflows", id, "it is missing from the list of workflows")
		}
	}
	checkHashes(c, "workflows", &c.m.workflows.hashes, maps.Values(c.m.workflows.byID))
}

// schedules checks the schedules' indexes, their live tasks and the heap of due ticks.
func (c *checker) schedules() {
	x := &c.m.schedules
	bytes := 0
	runs := 0
	for i, s := range x.sorted {
		bytes += s.size()
		runs += len(s.runs.ended)
		if !s.runs.isValid() {
			c.report("schedule "+s.name, 0, "its recorded runs are out of order, or do not match its last success")
		}
		if x.byName[s.name] != s || x.byID[s.id] != s || (i > 0 && x.sorted[i-1].name >= s.name) {
			c.report("schedule "+s.name, 0, "it isn't found by its name")
		}
		if (s.paused && s.next != 0) || (s.next != 0) != (s.heapPosition != 0) || (s.heapPosition != 0 && x.due[s.heapPosition-1] != s) {
			c.report("schedule "+s.name, 0, "its next tick is missing from the heap or misplaced")
		}
		if t := s.progress; (t.ended != NotEnded && s.next != 0) || (t.ended == NotEnded && (reachedLimit(t.runs, s.policy.MaxRuns) || reachedLimit(t.failures, s.policy.MaxFailures))) {
			c.report("schedule "+s.name, 0, "its end state does not match its limits or its next tick")
		}
		for _, id := range s.live {
			if !c.m.mayTrack(id) {
				c.report("schedule "+s.name, id, "it has ended, and is counted among the schedule's tasks")
			}
		}
		if !slices.IsSorted(s.live) {
			c.report("schedule "+s.name, 0, "its tasks are out of order")
		}
	}
	for i, s := range x.due {
		if i > 0 && (byDue{}).less(s, x.due[(i-1)/indexedArity]) {
			c.report("schedule "+s.name, 0, "it is out of order in the heap of due schedules")
		}
	}
	c.expect("schedules", 0, "the number of recorded runs", int64(x.runCount), int64(runs))
	c.expect("schedules", 0, "the bytes of definitions", int64(x.bytes), int64(bytes))
	c.expect("schedules", 0, "the number of schedules", int64(len(x.byID)), int64(len(x.sorted)))
	checkHashes(c, "schedules", &c.m.schedules.hashes, slices.Values(c.m.schedules.sorted))
}

// taskHashes checks the cached hashes of the live tasks, and their sum.
func (c *checker) taskHashes() {
	m := c.m
	sum := uint64(0)
	var b []byte
	c.each(func(_ slot, r *record) {
		sum += r.hash
		if r.flags&flagNeedsRehash != 0 {
			return
		}
		b = m.appendTask(b[:0], r)
		if hashOf(uint64(r.id), b) != r.hash {
			c.report("state hash", r.id, "its cached hash is wrong")
		}
	})
	if sum != m.hashSum {
		c.report("state hash", 0, "the sum of the task hashes is wrong")
	}
}

// checkHashes checks the cached hashes of all records of one kind, and their sum.
func checkHashes[T hashed](c *checker, part string, s *hashSum, all iter.Seq[T]) {
	sum := uint64(0)
	for x := range all {
		p := x.part()
		sum += p.hash
		if !p.stale && x.hashNow(c.m) != p.hash {
			c.report("state hash", 0, "one of the %s has a wrong cached hash", part)
		}
	}
	if sum != s.sum {
		c.report("state hash", 0, "the sum of the hashes of the %s is wrong", part)
	}
}

// waiters checks that every callback that waits for space will be retried when its queue has space.
func (c *checker) waiters() {
	m := c.m
	waiting := map[waiter]bool{}
	for q := range m.allQueues() {
		least := waiter{}
		for _, w := range q.waitingCallbacks {
			b := m.batches.byID[w.batch]
			if b == nil {
				continue
			}
			if k := &b.callbacks[w.kind]; !k.listed || k.queue != q.number || waiting[w] {
				c.report("batches", w.batch, "its %s has an unmarked or duplicate entry among the waiters of queue %s", w.kind, q.name)
			}
			waiting[w] = true
			if b.callbacks[w.kind].waitsForSpace() && (least.batch == 0 || w.before(&least)) {
				least = w
			}
		}
		if _, listed := slices.BinarySearch(m.batches.queuesWithSpace, q.number); listed != q.mayHaveSpace {
			c.report("batches", 0, "queue %s disagrees with the list of queues that can accept callbacks", q.name)
		}
		if least.batch == 0 || q.mayHaveSpace || q.mode == QueueDraining {
			continue
		}
		if q.admits(m.batches.byID[least.batch].callbacks[least.kind].size, nil) {
			c.report("batches", least.batch, "queue %s can accept its %s, but no retry is pending", q.name, least.kind)
		}
	}
	for id, b := range m.batches.byID {
		for i := range b.callbacks {
			k := &b.callbacks[i]
			w := waiter{id, CallbackKind(i)}
			lost := k.waitsForSpace() && !k.listed && m.queueNames[k.newTask().Queue] != nil
			if k.listed != waiting[w] || lost {
				c.report("batches", id, "its %s was refused but is not among its queue's waiters", w.kind)
			}
		}
	}
}

// operations checks the counts and progress of the bulk operations.
func (c *checker) operations() {
	m := c.m
	unfinished := 0
	ended := 0
	for id, o := range m.operations.all {
		if o.State.Ended() {
			ended++
		} else {
			unfinished++
		}
		if o.ID != id || id > m.operations.newest || id >= m.nextID {
			c.report("operations", id, "it isn't found by its ID, or wasn't started yet")
		}
		c.expect("operations", id, "the number of tasks that matched", int64(o.Matched), int64(o.Changed+o.Skipped+o.Failed+o.DependencyFailed))
		c.expect("operations", id, "the number of errors", int64(len(o.Errors)), int64(min(o.Failed, maxOperationErrors)))
		if o.State.Ended() != (o.EndedAt != 0) {
			c.report("operations", id, "its state %v does not match its end time", o.State)
		}
		c.canary(o)
	}
	c.expect("operations", 0, "the number of unfinished operations", int64(m.operations.unfinished), int64(unfinished))
	if unfinished > MaxOperations+Reserve(MaxOperations) || ended > maxEndedOperations {
		c.report("operations", 0, "%d are unfinished and %d have ended, which exceeds the limit", unfinished, ended)
	}
	checkHashes(c, "operations", &c.m.operations.hashes, maps.Values(c.m.operations.all))
}

// canary checks an operation's canary tasks.
func (c *checker) canary(o *operation) {
	limit := o.StageLimit()
	c.expect("operations", o.ID, "the number of failures that are known of its canary", int64(len(o.CanarySetbacks)), int64(len(o.Canary)))
	switch n := len(o.Canary); {
	case n > limit || uint64(n) > o.Changed:
		c.report("operations", o.ID, "its canary has %d tasks with a limit of %d; it has changed %d", n, limit, o.Changed)
	case o.State == OperationWaiting && (n < limit || limit == 0):
		c.report("operations", o.ID, "it is waiting before its canary has reached %d tasks", limit)
	}
	for _, id := range o.Canary {
		if id >= o.ID {
			c.report("operations", o.ID, "task %v of its canary came after it", id)
		}
	}
}

// eviction checks the eviction queues and the memory estimates against the records.
func (c *checker) eviction() {
	m := c.m
	workflows := map[uint64]evictable{}
	batches := map[uint64]evictable{}
	producers := map[uint64]evictable{}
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

// resultHolds checks that exactly the unfinished batches hold history, and that each batch is
// registered with its live callback tasks.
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
