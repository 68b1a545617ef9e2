package task

import (
	"iter"
	"maps"
	"slices"
)

// This part of Check (check.go) covers the records that stand for many tasks: batches, workflows,
// schedules and bulk operations. It also covers the cached parts of the state hash, and the order
// in which finished records are evicted.
//
// A batch is a group of tasks that are tracked together, and a callback is a task that the batch
// enqueues to report how the group has fared. A workflow is a group of tasks with dependencies
// between them. An alarm is a deadline of such a record, which a Tick command handles when it is
// due. The state hash is what members compare to verify that their states are equal.

// batches checks the counts of the batches against their tasks.
func (c *checker) batches() {
	table := &c.m.batches
	counted := c.m.countBatches()
	callbackBytes := 0
	for id, batch := range table.byID {
		c.counts("batches", id, batch.counts, counted[id])
		shouldHaveEnded := batch.closed != 0 && batch.counts.Unfinished() == 0
		if (batch.ended != 0) != shouldHaveEnded {
			c.report("batches", id, "its end time does not match its task counts")
		}

		hasDueCallback := false
		for i := range batch.callbacks {
			callback := &batch.callbacks[i]
			callbackBytes += len(callback.template)
			hasDueCallback = hasDueCallback || callback.state == CallbackDue
		}
		if _, listed := slices.BinarySearch(table.due, id); listed != hasDueCallback {
			c.report("batches", id, "its callbacks disagree with the list of due callbacks")
		}
		cancelling := batch.cursor != 0
		if _, listed := slices.BinarySearch(table.cancelling, id); listed != cancelling {
			c.report("batches", id, "its cursor disagrees with the list of cancellations")
		}
		failed := c.m.outcomeOfBatch(batch) == BatchFailed
		if _, listed := slices.BinarySearch(table.failed, id); listed != failed {
			c.report("batches", id, "its outcome disagrees with the list of failed batches")
		}
		c.expect("batches", id, "the number of indexed dead letters",
			int64(batch.deadLetters.len()), int64(counted[id].DeadLetter))
		if batch.schedule != 0 {
			c.expect("batches", id, "the number of indexed unfinished tasks",
				int64(batch.unfinished.len()), int64(counted[id].Unfinished()))
		}
		if _, listed := slices.BinarySearch(table.order, id); !listed {
			c.report("batches", id, "it isn't in the list of batches")
		}
	}

	c.expect("batches", 0, "the bytes of callbacks", int64(table.bytes), int64(callbackBytes))
	c.batchAlarms()
	c.waiters()
	checkHashes(c, "batches", &table.hashes, maps.Values(table.byID))
}

// counts compares the maintained counts of live tasks with a recount.
func (c *checker) counts(part string, id ID, kept, counted Counts) {
	c.expect(part, id, "the number of waiting tasks", int64(kept.Waiting), int64(counted.Waiting))
	c.expect(part, id, "the number of running tasks", int64(kept.Running), int64(counted.Running))
	c.expect(part, id, "the number of dead letters",
		int64(kept.DeadLetter), int64(counted.DeadLetter))
}

// batchAlarms checks that every deadline of a batch has an alarm. The alarms for a removal and for
// the retry of a callback must have the exact time. The alarm for the idle timeout, which closes a
// batch, may be early, because an alarm that fires before its deadline is set again.
func (c *checker) batchAlarms() {
	type deadline struct {
		kind alarmKind
		id   ID
		at   Time
	}
	armed := map[deadline]bool{}
	for _, alarm := range c.m.alarms {
		armed[deadline{alarm.kind, ID(alarm.id), alarm.at}] = true
	}
	idleAlarms := firstAlarms(c.m, alarmBatchIdle, func(a *alarm) ID { return ID(a.id) })

	for id, batch := range c.m.batches.byID {
		at := batch.removalTime()
		if at != 0 && !c.m.isKeptForRetry(batch) && !armed[deadline{alarmBatch, id, at}] {
			c.report("batches", id, "it has no expiry alarm")
		}

		alarmAt, hasAlarm := idleAlarms[id]
		expiry := batch.expiresAt()
		missing := !hasAlarm && (expiry != 0 || batch.idleArmed)
		late := hasAlarm && expiry != 0 && alarmAt > expiry
		if missing || late {
			c.report("batches", id, "its idle alarm is missing or late")
		}

		for i := range batch.callbacks {
			callback := &batch.callbacks[i]
			retry := deadline{alarmCallback, id, callback.next}
			if callback.state == CallbackRefused && !armed[retry] {
				c.report("batches", id, "its %s has no retry alarm", CallbackKind(i))
			}
		}
	}
}

// workflows checks the counts of the workflows against their tasks.
func (c *checker) workflows() {
	table := &c.m.workflows
	counted := map[ID]Counts{}
	c.each(func(_ slot, rec *record) {
		id, _ := c.m.membership(rec)
		if id == 0 {
			return
		}
		// A workflow's tasks have consecutive IDs, starting with the ID of the workflow.
		workflow := table.byID[id]
		if workflow == nil || rec.id < workflow.id || rec.id >= workflow.id+ID(workflow.members) {
			c.report("workflows", rec.id, "it is in workflow %v, which doesn't have it", id)
		}
		counted[id] = counted[id].with(rec.state)
	})

	for id, workflow := range table.byID {
		c.counts("workflows", id, workflow.counts, counted[id])
		c.expect("workflows", id, "the number of its tasks",
			int64(workflow.members), int64(workflow.counts.Total()))
		shouldHaveEnded := workflow.counts.live() == 0
		if (workflow.ended != 0) != shouldHaveEnded {
			c.report("workflows", id, "its end time does not match its task counts")
		}

		cancelling := workflow.cursor != 0
		if _, listed := slices.BinarySearch(table.cancelling, id); listed != cancelling {
			c.report("workflows", id, "its cursor disagrees with the list of cancellations")
		}
		if _, listed := slices.BinarySearch(table.order, id); !listed {
			c.report("workflows", id, "it is missing from the list of workflows")
		}
	}
	checkHashes(c, "workflows", &table.hashes, maps.Values(table.byID))
}

// schedules checks the schedules' indexes, their live tasks and the heap that orders the schedules
// by their next tick. A tick is one scheduled time of a schedule.
func (c *checker) schedules() {
	table := &c.m.schedules
	var bytes, runs int
	for i, schedule := range table.sorted {
		bytes += schedule.size()
		runs += len(schedule.runs.ended)
		c.scheduleAt(i)
	}

	for i, schedule := range table.due {
		if i > 0 && (byDue{}).less(schedule, table.due[(i-1)/indexedArity]) {
			c.report("schedule "+schedule.name, 0, "it is out of order in the heap of due schedules")
		}
	}

	c.expect("schedules", 0, "the number of recorded runs", int64(table.runCount), int64(runs))
	c.expect("schedules", 0, "the bytes of definitions", int64(table.bytes), int64(bytes))
	c.expect("schedules", 0, "the number of schedules",
		int64(len(table.byID)), int64(len(table.sorted)))
	checkHashes(c, "schedules", &table.hashes, slices.Values(table.sorted))
}

// scheduleAt checks the schedule at index i of the list that is sorted by name.
func (c *checker) scheduleAt(i int) {
	table := &c.m.schedules
	schedule := table.sorted[i]
	part := "schedule " + schedule.name
	if !schedule.runs.isValid() {
		c.report(part, 0, "its recorded runs are out of order, or do not match its last success")
	}

	indexed := table.byName[schedule.name] == schedule && table.byID[schedule.id] == schedule
	inOrder := i == 0 || table.sorted[i-1].name < schedule.name
	if !indexed || !inOrder {
		c.report(part, 0, "it isn't found by its name")
	}
	if !c.hasValidNextTick(schedule) {
		c.report(part, 0, "its next tick is missing from the heap or misplaced")
	}
	if !schedule.hasValidEndState() {
		c.report(part, 0, "its end state does not match its limits or its next tick")
	}

	for _, id := range schedule.live {
		if !c.m.mayTrack(id) {
			c.report(part, id, "it has ended, and is counted among the schedule's tasks")
		}
	}
	if !slices.IsSorted(schedule.live) {
		c.report(part, 0, "its tasks are out of order")
	}
}

// hasValidNextTick reports whether a schedule is in the heap of due schedules exactly if it has a
// next tick. A paused schedule must have none.
func (c *checker) hasValidNextTick(schedule *schedule) bool {
	inHeap := schedule.heapPosition != 0
	if schedule.next == 0 {
		return !inHeap
	}
	return !schedule.paused && inHeap && c.m.schedules.due[schedule.heapPosition-1] == schedule
}

// hasValidEndState reports whether the schedule has no next tick if it has ended, and is below its
// limits if it has not.
func (s *schedule) hasValidEndState() bool {
	if s.progress.ended != NotEnded {
		return s.next == 0
	}
	return !reachedLimit(s.progress.runs, s.policy.MaxRuns) &&
		!reachedLimit(s.progress.failures, s.policy.MaxFailures)
}

// taskHashes checks the cached hashes of the live tasks, and their sum.
func (c *checker) taskHashes() {
	m := c.m
	sum := uint64(0)
	var encoded []byte
	c.each(func(_ slot, rec *record) {
		sum += rec.hash
		if rec.hasFlag(flagNeedsRehash) {
			return
		}
		encoded = m.appendTask(encoded[:0], rec)
		if hashOf(uint64(rec.id), encoded) != rec.hash {
			c.report("state hash", rec.id, "its cached hash is wrong")
		}
	})

	if sum != m.hashSum {
		c.report("state hash", 0, "the sum of the task hashes is wrong")
	}
}

// checkHashes checks the cached hashes of all records of one kind, and their sum.
func checkHashes[T hashed](c *checker, part string, hashes *hashSum, records iter.Seq[T]) {
	sum := uint64(0)
	for record := range records {
		cached := record.part()
		sum += cached.hash
		if !cached.stale && record.hashNow(c.m) != cached.hash {
			c.report("state hash", 0, "one of the %s has a wrong cached hash", part)
		}
	}

	if sum != hashes.sum {
		c.report("state hash", 0, "the sum of the hashes of the %s is wrong", part)
	}
}

// waiters checks that every callback that waits for space will be retried when its queue has space.
// A waiter is the entry that a queue keeps for a callback that it has refused because it was full
// or draining.
func (c *checker) waiters() {
	m := c.m
	waiting := map[waiter]bool{}
	for queue := range m.allQueues() {
		c.waitersOf(queue, waiting)
	}

	for id, batch := range m.batches.byID {
		for i := range batch.callbacks {
			callback := &batch.callbacks[i]
			waiter := waiter{batch: id, kind: CallbackKind(i)}
			// An existing queue that does not list a waiting callback would never retry it.
			lost := callback.waitsForSpace() && !callback.listed &&
				m.queueNames[callback.newTask().Queue] != nil
			if callback.listed != waiting[waiter] || lost {
				c.report("batches", id,
					"its %s was refused but is not among its queue's waiters", waiter.kind)
			}
		}
	}
}

// waitersOf checks the callbacks that wait for one queue, and adds them to waiting.
func (c *checker) waitersOf(queue *queue, waiting map[waiter]bool) {
	table := &c.m.batches
	var next waiter // the callback that is retried first
	for _, waiter := range queue.waitingCallbacks {
		batch := table.byID[waiter.batch]
		if batch == nil {
			continue
		}
		callback := &batch.callbacks[waiter.kind]
		if !callback.listed || callback.queue != queue.number || waiting[waiter] {
			c.report("batches", waiter.batch,
				"its %s has an unmarked or duplicate entry among the waiters of queue %s",
				waiter.kind, queue.name)
		}
		waiting[waiter] = true
		if callback.waitsForSpace() && (next.batch == 0 || waiter.before(&next)) {
			next = waiter
		}
	}

	_, listed := slices.BinarySearch(table.queuesWithSpace, queue.number)
	if listed != queue.mayHaveSpace {
		c.report("batches", 0,
			"queue %s disagrees with the list of queues that can accept callbacks", queue.name)
	}

	// A queue that is not marked for a retry must be unable to accept its first callback.
	if next.batch == 0 || queue.mayHaveSpace || queue.mode == QueueDraining {
		return
	}
	size := table.byID[next.batch].callbacks[next.kind].size
	if queue.admits(size, nil /* replaced */) {
		c.report("batches", next.batch, "queue %s can accept its %s, but no retry is pending",
			queue.name, next.kind)
	}
}

// eviction checks the eviction queues and the memory estimates against the records. An eviction
// queue orders the records of one kind that may be dropped to free memory, oldest first.
func (c *checker) eviction() {
	m := c.m
	workflows := map[uint64]evictable{}
	workflowSize := 0
	for id, workflow := range m.workflows.byID {
		workflowSize += workflow.size()
		if workflow.ended != 0 {
			workflows[uint64(id)] = evictable{since: workflow.ended, size: workflow.size()}
		}
	}

	batches := map[uint64]evictable{}
	batchSize := 0
	for id, batch := range m.batches.byID {
		batchSize += batch.size()
		if batch.isFinished() {
			// A batch is removed BatchTTL after it has finished.
			finishedAt := batch.removalTime() - BatchTTL
			batches[uint64(id)] = evictable{since: finishedAt, size: batch.size()}
		}
	}

	producers := map[uint64]evictable{}
	for id, producer := range m.producers {
		producers[id] = evictable{since: producer.lastUsed, size: producer.size()}
	}

	c.expect("workflows", 0, "the estimated memory", int64(m.workflows.size), int64(workflowSize))
	c.expect("batches", 0, "the estimated memory", int64(m.batches.size), int64(batchSize))
	c.evictionQueue("workflows", &m.workflows.finished, workflows)
	c.evictionQueue("batches", &m.batches.finished, batches)
	c.evictionQueue("producers", &m.producersByUse, producers)
}

// evictionQueue checks that queue has exactly the entries in want, and that its heap is ordered.
func (c *checker) evictionQueue(part string, queue *evictionQueue, want map[uint64]evictable) {
	bytes := 0
	for i, entry := range queue.heap {
		bytes += entry.size
		wanted := want[entry.id]
		outdated := entry.since != wanted.since || entry.size != wanted.size
		parent := queue.heap[(i-1)/indexedArity] // the root is its own parent
		misplaced := entry.place != i+1 || (byAge{}).less(entry, parent)
		if outdated || misplaced {
			c.report(part, 0, "record %d has a wrong entry in the eviction queue", entry.id)
		}
	}

	c.expect(part, 0, "the number of evictable records", int64(len(queue.heap)), int64(len(want)))
	c.expect(part, 0, "the size of evictable records", int64(queue.bytes), int64(bytes))
}

// resultHolds checks that exactly the unfinished batches hold history, and that each batch is
// registered with its live callback tasks. A result hold keeps the finished tasks of a batch in
// their queue's history until the batch itself has finished.
func (c *checker) resultHolds() {
	m := c.m
	holdsByQueue := map[*queue]int64{}
	for id, batch := range m.batches.byID {
		for _, hold := range batch.holds {
			queue := m.queues[hold.queue]
			queueDeleted := queue == m.tombstone
			if queueDeleted || batch.isFinished() {
				continue
			}
			holdsByQueue[queue]++
			heap := queue.history.holds
			if hold.place == 0 || hold.place > len(heap) || heap[hold.place-1] != hold {
				c.report("batches", id, "its results in queue %s are not held", queue.name)
			}
		}
		c.liveCallbacks(id, batch)
	}

	for queue := range m.allQueues() {
		c.expect("queue "+queue.name, 0, "the number of batches that hold its history",
			int64(len(queue.history.holds)), holdsByQueue[queue])
	}
}

// liveCallbacks checks that each callback task that a batch waits for exists and refers back to it.
func (c *checker) liveCallbacks(id ID, batch *batch) {
	for i := range batch.callbacks {
		callback := &batch.callbacks[i]
		if !callback.live {
			continue
		}
		exists := c.m.index.get(callback.task) != 0
		if !exists || !slices.Contains(c.m.batches.byCallback[callback.task], id) {
			c.report("batches", id, "it will not learn when its %s task finishes", CallbackKind(i))
		}
	}
}
