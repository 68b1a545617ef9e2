package task

// Activity is what a member has executed since it started, and what there is now. It is no part of the replicated state.
type Activity struct {
	Enqueued, Completed, DeadLettered uint64 // tasks
	Failed                            uint64 // attempts

	Waited Durations // from when a task was ready until it was leased; before levelReadyTime from when it was enqueued
	Ran    Durations // of attempts, however they ended

	Live     [stateCount]uint64 // tasks by state, over all queues
	OldestAt Time               // when the oldest pending task was enqueued; 0: none is pending
}

// note counts a change of the state of a queue's task.
func (a *Activity) note(q *queue, r *record, x *extra, from, to State, now Time) {
	switch from {
	case None:
		a.Enqueued++
	case Running:
		ran := now - x.started
		a.Ran.add(ran)
		q.timed().ran.add(ran)
	}
	switch to {
	case Running:
		waited := now - first(x.ready, r.enqueued)
		a.Waited.add(waited)
		q.timed().waited.add(waited)
	case Completed:
		a.Completed++
	case DeadLetter:
		if from != DeadLetter {
			a.DeadLettered++
		}
	}
}

// Activity returns the counts as they are.
func (m *Machine) Activity() Activity {
	a := m.events.activity
	for q := range m.named() {
		for state, n := range q.live {
			a.Live[state] += n
		}
		if at := m.oldest(q); at != 0 && (a.OldestAt == 0 || at < a.OldestAt) {
			a.OldestAt = at
		}
	}
	a.Live[None], a.Live[Completed], a.Live[Cancelled] = 0, 0, 0
	return a
}
