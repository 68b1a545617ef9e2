package task

import (
	"maps"
	"slices"
)

// This part of Check (check.go) covers batches: their counts, their alarms, the callbacks that wait
// for a queue, and the results that they keep in the history.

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
		failed := batch.outcome(c.m) == BatchFailed
		if _, listed := slices.BinarySearch(table.failed, id); listed != failed {
			c.report("batches", id, "its outcome disagrees with the list of failed batches")
		}
		c.expect("batches", id, "the number of indexed dead letters",
			int64(batch.deadLetters.Len()), int64(counted[id].DeadLetter))
		if batch.schedule != 0 {
			c.expect("batches", id, "the number of indexed unfinished tasks",
				int64(batch.unfinished.Len()), int64(counted[id].Unfinished()))
		}
		if _, listed := slices.BinarySearch(table.order, id); !listed {
			c.report("batches", id, "it isn't in the list of batches")
		}
	}

	c.expect("batches", 0, "the bytes of callbacks", int64(table.bytes), int64(callbackBytes))

	exists := func(id ID) bool { return table.byID[id] != nil }
	c.list("batches", "batches", table.order, nil) // may include dropped batches
	c.list("batches", "batches whose callbacks are due", table.due, exists)
	c.list("batches", "batches that are being cancelled", table.cancelling, exists)

	c.batchAlarms()
	c.waiters()
	checkHashes(c, "batches", &table.hashes, maps.Values(table.byID))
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
		if at != 0 && !batch.isKeptForRetry(c.m) && !armed[deadline{alarmBatch, id, at}] {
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
		if callback.waitsForSpace() && (next.batch == 0 || waiter.Before(&next)) {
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

// batchEviction checks the batches' eviction queue and memory estimate against the records.
func (c *checker) batchEviction() {
	table := &c.m.batches
	finished := map[uint64]evictable{}
	size := 0
	for id, batch := range table.byID {
		size += batch.size()
		if batch.isFinished() {
			// A batch is removed BatchTTL after it has finished.
			finishedAt := batch.removalTime() - BatchTTL
			finished[uint64(id)] = evictable{since: finishedAt, size: batch.size()}
		}
	}
	c.expect("batches", 0, "the estimated memory", int64(table.size), int64(size))
	c.evictionQueue("batches", &table.finished, finished)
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
		exists := c.m.index.Get(callback.task) != 0
		if !exists || !slices.Contains(c.m.batches.byCallback[callback.task], id) {
			c.report("batches", id, "it will not learn when its %s task finishes", CallbackKind(i))
		}
	}
}
