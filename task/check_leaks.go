package task

// This part of Check (check.go) finds memory that no record owns. The other checks start from the
// records, so they cannot see what a deleted record has left behind in a shared table.

// leakedItems checks that every item of the arena belongs to a task, a parent or a journal.
func (c *checker) leakedItems() {
	m := c.m
	owned := m.journals.cachedValues()
	c.each(func(_ slot, rec *record) {
		owned += b2i(rec.payload != 0) + b2i(rec.cold != 0)
	})
	for _, parent := range m.parents.byID {
		owned += b2i(parent.result != 0)
	}
	c.expect("leaks", 0, "the number of items in the arena", int64(m.arena.Usage().Items), int64(owned))
}

// leakedByQueues checks that the tables that all queues share have nothing of a deleted queue.
func (c *checker) leakedByQueues() {
	m := c.m
	var stages, classes, fairKeys int64
	for queue := range m.allQueues() {
		stages += int64(len(queue.stages))
		classes += int64(len(queue.classes))
		for range m.fairKeys.of(queue) {
			fairKeys++
		}
	}
	c.expect("leaks", 0, "the number of stages", int64(m.stages.live()), stages)
	c.expect("leaks", 0, "the number of classes", int64(len(m.tree.classes)), classes)
	c.expect("leaks", 0, "the number of fair keys", int64(m.fairKeys.Live()), fairKeys)

	for number, queue := range m.queues {
		if queue == m.tombstone {
			c.leakedByQueue(uint32(number))
		}
	}
}

// leakedByQueue checks what is kept under the number of a deleted queue.
func (c *checker) leakedByQueue(number uint32) {
	m := c.m
	if bytes := m.tasks.cold.byQueue.of(number) + m.tasks.shared.of(number); bytes != 0 {
		c.report("leaks", 0, "the deleted queue %d is charged %d bytes", number, bytes)
	}
	if m.patterns.pending.has(number) {
		c.report("leaks", 0, "the deleted queue %d is listed as having pending tasks", number)
	}
}
