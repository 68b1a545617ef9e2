package task

import "maps"

// operations checks the counts and progress of the bulk operations.
func (c *checker) operations() {
	table := &c.m.operations
	var unfinished, ended int
	for id, op := range table.all {
		if op.State.Ended() {
			ended++
		} else {
			unfinished++
		}
		c.operation(id, op)
	}

	c.expect("operations", 0, "the number of unfinished operations",
		int64(table.unfinished), int64(unfinished))
	if unfinished > MaxOperations+Reserve(MaxOperations) || ended > maxEndedOperations {
		c.report("operations", 0, "%d are unfinished and %d have ended, which exceeds the limit",
			unfinished, ended)
	}
	checkHashes(c, "operations", &table.hashes, maps.Values(table.all))
}

// operation checks the bulk operation that is listed under id.
func (c *checker) operation(id ID, op *operation) {
	if op.ID != id || id > c.m.operations.newest || id >= c.m.nextID {
		c.report("operations", id, "it isn't found by its ID, or wasn't started yet")
	}

	handled := op.Changed + op.Skipped + op.Failed + op.Guarded.Total()
	c.expect("operations", id, "the number of tasks that matched", int64(op.Matched), int64(handled))
	c.expect("operations", id, "the number of errors",
		int64(len(op.Errors)), int64(min(op.Failed, maxOperationErrors)))

	if op.State.Ended() != (op.EndedAt != 0) {
		c.report("operations", id, "its state %v does not match its end time", op.State)
	}
	c.canary(op)
}

// canary checks the canary of a bulk retry: the few tasks that the operation retries first, and
// whose outcomes it awaits before it retries more. StageLimit is the size of the current canary.
func (c *checker) canary(op *operation) {
	limit := op.StageLimit()
	tasks := len(op.Canary)
	c.expect("operations", op.ID, "the number of failures that are known of its canary",
		int64(len(op.CanarySetbacks)), int64(tasks))

	switch {
	case tasks > limit || uint64(tasks) > op.Changed:
		c.report("operations", op.ID,
			"its canary has %d tasks with a limit of %d; it has changed %d",
			tasks, limit, op.Changed)
	case op.State == OperationWaiting && (tasks < limit || limit == 0):
		c.report("operations", op.ID, "it is waiting before its canary has reached %d tasks", limit)
	}

	if op.HasTrials {
		c.expect("operations", op.ID, "the number of its trials", int64(len(op.Trials)), int64(tasks))
	}
	if isListed := c.m.operations.trying[op.ID] == op; isListed != (len(op.Trials) > 0) {
		c.report("operations", op.ID, "the index of operations with trials is wrong about it")
	}

	for _, id := range op.Canary {
		if id >= op.ID {
			c.report("operations", op.ID, "task %v of its canary came after it", id)
		}
	}
}
