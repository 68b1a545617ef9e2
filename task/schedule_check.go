package task

import (
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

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
		if i > 0 && (byDue{}).Less(schedule, table.due[(i-1)/container.Arity]) {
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
