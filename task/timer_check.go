package task

import "github.com/rowlock/rowlock/task/internal/container"

// timers checks that each task has the timer that its state requires, and that the heaps of timers
// and alarms are ordered. A timer is the deadline of a live task. An alarm is any other deadline,
// such as the time at which a finished workflow is removed.
func (c *checker) timers() {
	m := c.m
	var count int
	for i, heap := range m.timers.queues {
		count += len(heap.entries)
		c.timerHeap(heap)

		parent := m.timers.queues[max(i-1, 0)/container.Arity]
		if int(heap.position) != i+1 || (byFirstTimer{}).Less(heap, parent) {
			c.report("timers", 0, "the timers of queue %d are out of order", heap.queue)
		}
	}

	withDeadline := int64(0)
	c.each(func(_ slot, rec *record) {
		deadline := m.deadline(rec)
		hasTimer := m.tasks.extra(rec).timer != 0
		if (deadline != 0) != hasTimer {
			c.report("timers", rec.id,
				"it is due at %d, but its timer is missing or unexpected", deadline)
		}
		withDeadline += int64(b2i(deadline != 0))
	})
	c.expect("timers", 0, "the number of timers", int64(count), withDeadline)

	for i := range m.alarms {
		if i > 0 && m.alarms[i].Before(&m.alarms[(i-1)/2]) {
			c.report("timers", 0, "alarm %d is out of order", i)
		}
	}
}

// timerHeap checks the timers of one queue, which must have some.
func (c *checker) timerHeap(heap *timerHeap) {
	m := c.m
	if len(heap.entries) == 0 {
		c.report("timers", 0, "queue %d is listed, but has no timer", heap.queue)
		return
	}
	first := heap.entries[0]
	if heap.firstAt != first.at || heap.firstID != m.tasks.At(first.slot).id {
		c.report("timers", 0, "queue %d is not listed by its earliest timer", heap.queue)
	}

	for i, timer := range heap.entries {
		rec := m.tasks.At(timer.slot)
		if m.tasks.extra(rec).timer != uint32(i+1) || m.deadline(rec) != timer.at {
			c.report("timers", rec.id, "its timer is set to %d, and it is due at %d",
				timer.at, m.deadline(rec))
		}
		if heap != &m.queueOf(rec).timers {
			c.report("timers", rec.id, "its timer is among those of another queue")
		}
		if i > 0 && timer.before(&m.tasks, heap.entries[(i-1)/timerArity]) {
			c.report("timers", rec.id, "its timer is out of order")
		}
	}
}
