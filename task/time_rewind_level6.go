package task

// A rewind corrects the stored times after the state time was set back (time_rewind.go). Below
// LevelJumps, the state does not always record whether a deadline is an absolute time, which must
// stay, or was computed from the wrong time, which must move. This file infers that from how round
// the values are. The current rules are in time_rewind_task.go.
//
// These rules are frozen. They apply rewinds below LevelJumps as 0.4.0 did, for old logs and mixed
// clusters.
//
// The methods of shift do the correction: shift.to is the real time when the rewind began, so a
// later recorded time is known to be wrong. A task's basis records how its run time was specified
// (runBasis), and extra.at is the run time or other deadline of its current state.

// moveDeadlinesLevel6 moves the deadlines of a task that were computed from the wrong time.
func (s shift) moveDeadlinesLevel6(rec *record, extra *extra, journal journal) {
	for _, entry := range journal.all() {
		s.moveEntryDeadlineLevel6(entry)
	}

	expiryMoves := rec.enqueued > s.to
	switch {
	case extra.reason.Suspended():
		_, extra.at = journal.waitsFor()
	case rec.state == Running, rec.state == Pending: // a timeout or a reservation
		extra.at = s.deadline(extra.at)
	case rec.state == DeadLetter, extra.at == 0: // it has no run time
	case s.movesRunTime(rec, extra):
		extra.at = s.deadline(extra.at)
		expiryMoves = true
	case extra.at > rec.enqueued: // the time to live counts from the run time
		expiryMoves = false
	}
	if expiryMoves {
		extra.expires = s.deadline(extra.expires)
	}
}

// moveEntryDeadlineLevel6 moves the deadline of a pending journal entry, unless it is or appears to
// be an absolute time.
func (s shift) moveEntryDeadlineLevel6(entry entry) {
	if entry.state() != EntryPending || entry.deadline() == 0 || entry.mark() == markAbsolute {
		return
	}
	deadline := entry.deadline()
	if entry.kind() == EntryChild {
		entry.setImportDeadline(s.deadline(deadline))
		return
	}

	duration := deadline - entry.started()
	looksAbsolute := roundness(deadline) > roundness(duration)
	if entry.started() > s.to && !looksAbsolute {
		entry.setRef(uint64(s.deadline(deadline)))
	}
}

// movesRunTime reports whether the run time of a waiting task is a delay from the wrong time.
//
// Without a recorded basis, it relies on precision. The state time has microseconds, and people and
// programs mostly choose round values. A delay therefore gives a round distance from the enqueue,
// and an absolute time is round itself.
func (s shift) movesRunTime(rec *record, extra *extra) bool {
	enqueuedAhead := rec.enqueued > s.to
	switch {
	case extra.basis != basisNone:
		return extra.basis == basisLater || (extra.basis == basisEnqueue && enqueuedAhead)
	case extra.token != 0:
		// The task has had a lease, so its run time is a backoff or snooze, unless the task was
		// rescheduled.
		return extra.at%second != 0 || extra.started%second == 0
	}

	looksLikeDelay := roundness(extra.at-rec.enqueued) > roundness(extra.at)
	return enqueuedAhead && extra.at > rec.enqueued && looksLikeDelay
}

// roundness is 2 for whole seconds, 1 for whole milliseconds and otherwise 0.
func roundness(t Duration) int { return b2i(t%second == 0) + b2i(t%millisecond == 0) }
