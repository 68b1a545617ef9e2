package worker

import "github.com/rowlock/rowlock/rpc/rowlockv1"

// The servers lease tasks to a session: the worker's registration, which lasts until its heartbeats
// stop for a TTL. This file keeps the lease table (lease_table.go) consistent with that session:
//
//   - heldLeases and heldDigest describe the table, so that the leader can detect a difference.
//   - reattach runs when a new stream has resumed or replaced the session.
//   - expire runs when the TTL has passed without a response.
//
// Losing the session cancels the handlers, because other workers may now get their tasks. The
// exception is a handler that has set journal.OutlivesSession, whose task is not leased again.

// heldLeases returns the digest of all leases, and the leases in the order of their tokens.
func (lt *leaseTable) heldLeases() (uint64, []*rowlockv1.HeldLease) {
	lt.mu.Lock()
	defer lt.mu.Unlock()

	held := make([]*rowlockv1.HeldLease, 0, len(lt.leases))
	for _, l := range lt.sortedLeases() {
		held = append(held, l.toHeldLease())
	}
	return lt.digest, held
}

// heldDigest returns the digest of all leases: the XOR of their hashed tokens.
func (lt *leaseTable) heldDigest() uint64 {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	return lt.digest
}

// reattach prepares the table for a new stream, on which all unacknowledged items are sent
// again. fresh means that the servers have opened a new session instead of resuming the previous
// one. The leases that have no outcome are then lost.
func (lt *leaseTable) reattach(fresh bool) {
	lt.mu.Lock()
	defer lt.unlock()

	lt.out.outcomes = emptied(lt.out.outcomes)
	lt.out.started = emptied(lt.out.started)
	lt.out.sentCapacity = -1 // differs from every capacity, so the next message has one
	lt.out.sentPause = pauseCause{}
	lt.confirm.unsent = nil
	lt.confirm.pending = nil

	lost := 0
	for _, l := range lt.sortedLeases() {
		switch {
		case l.state == leaseEnded:
			lt.out.outcomes = append(lt.out.outcomes, l)
		case fresh && l.journal.OutlivesSession.Load():
			lt.markGone(l, ErrLeaseLost) // unlike lose, lets the handler continue
			lost++
		case fresh:
			lt.lose(l, ErrLeaseLost)
			lost++
		case l.state == leaseRunning:
			l.startSent = false // the report of its start may have been lost
			lt.out.started = append(lt.out.started, l)
		}
	}

	if lost > 0 {
		lt.logLater(func() {
			lt.logger.Warn("the session expired, and its leases were lost", "leases", lost)
		})
	}
	lt.wakeSender()
}

// expire cancels all handlers and releases the prefetched tasks, because the session TTL has
// passed without a response from the servers. The servers may still consider the session alive,
// so the leases stay in the table until they respond.
func (lt *leaseTable) expire() {
	lt.mu.Lock()
	defer lt.unlock()
	if len(lt.leases) == 0 {
		return
	}

	running := lt.counts.busy
	waiting := lt.queue.len()
	lt.logLater(func() {
		lt.logger.Warn(
			"no heartbeat was acknowledged within the session TTL; treating the leases as lost",
			"running", running, "waiting", waiting)
	})

	lt.releaseQueued()
	for _, l := range lt.leases {
		if l.state == leaseRunning && !l.journal.OutlivesSession.Load() {
			lt.countLost(l)
			l.givenUp = true
			l.cancel(ErrLeaseLost)
		}
	}
}

// releaseQueued releases the tasks that are waiting for a handler. The caller holds mu.
func (lt *leaseTable) releaseQueued() {
	for lt.queue.len() > 0 {
		l := lt.queue.pop()
		if l.state == leaseQueued {
			lt.stats.Released++
			lt.releaseUnstarted(l)
		}
	}
	lt.wakeSender()
}
