package task

// Counts counts the tasks of a batch or workflow by their current state.
type Counts struct {
	Waiting    uint64 // scheduled, blocked or pending
	Running    uint64
	Completed  uint64
	Cancelled  uint64
	DeadLetter uint64
	Deleted    uint64 // removed without a history record
}

// Total returns the number of tasks that were ever added.
func (c Counts) Total() uint64 {
	return c.Unfinished() + c.Completed + c.Cancelled + c.DeadLetter + c.Deleted
}

// Unfinished returns the number of waiting and running tasks.
func (c Counts) Unfinished() uint64 { return c.Waiting + c.Running }

// live returns the number of tasks in memory.
func (c Counts) live() uint64 { return c.Unfinished() + c.DeadLetter }

// withLive returns c with its counts of live tasks replaced by o's. Only live tasks can be recounted.
func (c Counts) withLive(o Counts) Counts {
	c.Waiting = o.Waiting
	c.Running = o.Running
	c.DeadLetter = o.DeadLetter
	return c
}

// of returns the counter for state s, where None means deleted.
func (c *Counts) of(s State) *uint64 {
	switch s {
	case Running:
		return &c.Running
	case Completed:
		return &c.Completed
	case Cancelled:
		return &c.Cancelled
	case DeadLetter:
		return &c.DeadLetter
	case None:
		return &c.Deleted
	}
	return &c.Waiting
}

// with returns c plus one task in state s.
func (c Counts) with(s State) Counts {
	*c.of(s)++
	return c
}

// move counts a transition. For a new task, from is None.
func (c *Counts) move(from, to State) {
	if from != None {
		*c.of(from)--
	}
	*c.of(to)++
}
