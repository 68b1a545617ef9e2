package task

// This file is frozen. It applies rewinds below LevelJumps as 0.4.0 did, for old logs and mixed
// clusters.

// moveDeadlinesLevel6 moves the deadlines of a task that were computed from the wrong time.
func (s shift) moveDeadlinesLevel6(r *record, x *extra, j journal) {
	for _, e := range j.all() {
		switch {
		case e.state() != EntryPending || e.deadline() == 0 || e.mark() == markAbsolute:
		case e.kind() == EntryChild:
			e.setImportDeadline(s.deadline(e.deadline()))
		case e.started() > s.to && roundness(e.deadline()) <= roundness(e.deadline()-e.started()): // otherwise it is an absolute time
			e.setRef(uint64(s.deadline(e.deadline())))
		}
	}
	expiryMoves := r.enqueued > s.to
	switch {
	case x.reason.Suspended():
		_, x.at = j.waitsFor()
	case r.state == Running, r.state == Pending: // a timeout or a reservation
		x.at = s.deadline(x.at)
	case r.state == DeadLetter, x.at == 0:
	case s.movesRunTime(r, x):
		x.at = s.deadline(x.at)
		expiryMoves = true
	case x.at > r.enqueued: // the time to live counts from the run time
		expiryMoves = false
	}
	if expiryMoves {
		x.expires = s.deadline(x.expires)
	}
}

// movesRunTime reports whether the run time of a waiting task is a delay from the wrong time.
//
// Without a recorded basis, it relies on precision. The state time has microseconds, and people and
// programs mostly choose round values. A delay therefore gives a round distance from the enqueue,
// and an absolute time is round itself.
func (s shift) movesRunTime(r *record, x *extra) bool {
	switch {
	case x.basis != basisNone:
		return x.basis == basisLater || (x.basis == basisEnqueue && r.enqueued > s.to)
	case x.token != 0: // a backoff or snooze, unless the task was rescheduled
		return x.at%second != 0 || x.started%second == 0
	}
	return r.enqueued > s.to && x.at > r.enqueued && roundness(x.at-r.enqueued) > roundness(x.at)
}

// roundness is 2 for whole seconds, 1 for whole milliseconds and otherwise 0.
func roundness(t Duration) int { return b2i(t%second == 0) + b2i(t%1000 == 0) }
