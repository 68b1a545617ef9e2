package task

// Activity has the totals that a member has counted since it started, and the current task counts. It is not part of the replicated state.
type Activity struct {
	Enqueued, Completed, DeadLettered uint64 // tasks
	Failed                            uint64 // attempts

	Waited Durations // time from ready to leased; below levelReadyTime, from enqueued to leased
	Ran    Durations // duration of attempts, regardless of outcome

	Live     [stateCount]uint64 // tasks by state, over all queues
	OldestAt Time               // enqueue time of the oldest pending task, or 0 if none is pending
}

// countTransition counts a state change of a task in q.
func (a *Activity) countTransition(q *queue, r *record, x *extra, from, to State, now Time) {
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

// Activity returns the current counts.
func (m *Machine) Activity() Activity {
	a := m.events.activity
	for q := range m.allQueues() {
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
