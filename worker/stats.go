package worker

// Stats holds a Worker's counters since it was created.
type Stats struct {
	// Completed, Failed and Snoozed count the attempts with those outcomes.
	Completed uint64
	Failed    uint64
	Snoozed   uint64
	// Suspended counts attempts that ended to wait for a sleep, signal or child.
	Suspended uint64
	// Released counts tasks that were released without counting an attempt.
	Released uint64
	// Refused counts outcomes that were rejected because the lease was already lost.
	Refused uint64
	// Lost counts leases that were revoked while the task was running or prefetched, or
	// abandoned because the servers did not respond.
	Lost uint64
	// Connects counts the streams opened.
	Connects uint64

	// Running is the current number of running tasks.
	Running int
	// Waiting is the current number of prefetched tasks.
	Waiting int
	// Unacknowledged is the number of finished tasks whose outcome is not yet known to be durable.
	Unacknowledged int
	// Stuck is the number of handlers that are ignoring their timeout. They do not count as
	// Running.
	Stuck int
	// Paused reports whether a handler has paused leasing with RawTask.PauseWorker.
	Paused bool
}

// Stats returns the current counters.
func (w *Worker) Stats() Stats { return w.table.snapshot() }

// snapshot returns the counters, with the current numbers of tasks.
func (lt *leaseTable) snapshot() Stats {
	lt.mu.Lock()
	defer lt.mu.Unlock()

	stats := lt.stats
	stats.Paused = lt.pause.reason != ""
	stats.Running = lt.counts.busy
	stats.Waiting = lt.queue.len()

	// Every lease that is neither running nor prefetched waits for an acknowledgement. Stray
	// handlers are still running, but have lost their leases.
	runningWithLease := lt.counts.busy - lt.counts.stray
	stats.Unacknowledged = max(0, len(lt.leases)-runningWithLease-stats.Waiting)
	return stats
}

// countConnect counts an opened stream.
func (lt *leaseTable) countConnect() {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	lt.stats.Connects++
}
