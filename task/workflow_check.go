package task

import (
	"maps"
	"slices"
)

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

	exists := func(id ID) bool { return table.byID[id] != nil }
	c.list("workflows", "workflows", table.order, nil) // may include dropped workflows
	c.list("workflows", "workflows that are being cancelled", table.cancelling, exists)
	checkHashes(c, "workflows", &table.hashes, maps.Values(table.byID))
}

// workflowEviction checks the workflows' eviction queue and memory estimate against the records.
func (c *checker) workflowEviction() {
	table := &c.m.workflows
	finished := map[uint64]evictable{}
	size := 0
	for id, workflow := range table.byID {
		size += workflow.size()
		if workflow.isFinished() {
			finished[uint64(id)] = evictable{since: workflow.ended, size: workflow.size()}
		}
	}
	c.expect("workflows", 0, "the estimated memory", int64(table.size), int64(size))
	c.evictionQueue("workflows", &table.finished, finished)
}
