package worker

// A worker that has had no response for the session TTL cancels its handlers. If the servers were
// down, the session is still open when they return. They count no worker death, and releasing the
// task would run it again. A task that allows only one death must not run again, so the worker
// reports the death itself. If it cannot, the session expires, and the servers count the death
// because they have recorded the start.

// lostContact is the error that such a task records.
const lostContact = "the worker lost contact with the servers, and stopped the handler"

// allowsOneDeath reports whether the first worker death quarantines the task. It is false if the
// servers do not send the limit.
func (l *lease) allowsOneDeath() bool { return l.given.GetMaxWorkerDeaths() == 1 }

// diesWith reports whether an outcome is reported as a worker death.
func (l *lease) diesWith(o Outcome) bool {
	return l.givenUp && l.allowsOneDeath() && l.ran.Load() && o.Kind != Completed
}

// hasUnreportedDeath reports whether a death has not been acknowledged yet. Closing the session
// would then release its task.
func (lt *leaseTable) hasUnreportedDeath() bool {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	for _, l := range lt.leases {
		if l.outcome.GetCrashed() != "" {
			return true
		}
	}
	return false
}
