package task

import (
	"iter"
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

// counts compares the maintained counts of live tasks with a recount.
func (c *checker) counts(part string, id ID, kept, counted Counts) {
	c.expect(part, id, "the number of waiting tasks", int64(kept.Waiting), int64(counted.Waiting))
	c.expect(part, id, "the number of running tasks", int64(kept.Running), int64(counted.Running))
	c.expect(part, id, "the number of dead letters",
		int64(kept.DeadLetter), int64(counted.DeadLetter))
}

// schedules checks the schedules' indexes, their live tasks and the heap that orders the schedules
// by their next tick. A tick is one scheduled time of a schedule.
func (c *checker) schedules() {
	table := &c.m.schedules
	var bytes, runs, withNextTick int
	for i, schedule := range table.sorted {
		bytes += schedule.size()
		runs += len(schedule.runs.ended)
		withNextTick += b2i(schedule.next != 0)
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
	c.expect("schedules", 0, "the number of schedules that will be due",
		int64(len(table.due)), int64(withNextTick))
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

// producerEviction checks the producers' eviction queue against the records.
func (c *checker) producerEviction() {
	producers := map[uint64]evictable{}
	for id, producer := range c.m.producers {
		producers[id] = evictable{since: producer.lastUsed, size: producer.size()}
	}
	c.evictionQueue("producers", &c.m.producersByUse, producers)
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
