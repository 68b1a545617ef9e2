package task

// runningIndex lists the running tasks of a queue, in no particular order. It is not part of the
// replicated state.
//
// Invariant: extra.running is a running task's position in the list of its queue.
type runningIndex []slot

// maxIdleRunningIndex is the capacity that an empty runningIndex may keep.
const maxIdleRunningIndex = 64

func (x *runningIndex) add(tasks *slab, s slot) {
	tasks.extend(tasks.At(s)).running = uint32(len(*x))
	*x = append(*x, s)
}

func (x *runningIndex) remove(tasks *slab, r *record) {
	at := tasks.extra(r).running
	last := len(*x) - 1
	moved := (*x)[last]
	(*x)[at] = moved
	tasks.extend(tasks.At(moved)).running = at
	*x = (*x)[:last]
	if last == 0 && cap(*x) > maxIdleRunningIndex {
		*x = nil
	}
}

// runningIndexes checks each queue's index against its tasks.
func (c *checker) runningIndexes() {
	for q := range c.m.allQueues() {
		c.expect("running tasks", 0, "their number in queue "+q.name, int64(len(q.running)), int64(q.live[Running]))
		for i, s := range q.running {
			r := c.m.tasks.At(s)
			c.expect("running tasks", r.id, "the state", int64(r.state), int64(Running))
			c.expect("running tasks", r.id, "the position", int64(c.m.tasks.extra(r).running), int64(i))
		}
	}
}
