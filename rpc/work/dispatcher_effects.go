package work

import (
	"github.com/rowlock/rowlock/task"
)

// This file holds the dispatcher's reaction to an applied log entry. The state machine does no
// I/O, so it returns the changes that concern workers as task.Effects. For each entry, Applied:
//
//   - tells workers about revoked leases, and about attempts that must stop;
//   - stops serving the sessions that have ended or are draining;
//   - corrects the dispatcher's counts of the leases that workers hold;
//   - wakes the dispatcher's loop for the queues that have new pending tasks.
//
// A requester is the dispatcher's record of a stream or a waiting unary request (leaseRequester),
// and a wait list holds the requesters of a queue name or pattern. push and pushList mark them as
// dirty, which makes the loop in dispatcher_loop.go look for tasks for them.
//
// Applied runs on the goroutine that applies the log, so it must not wait for a worker. Messages
// are only added to the stream's outbox, from which another goroutine sends them.

// Applied handles the effects of an entry. The results of the entry's commands have already been
// delivered.
func (d *dispatcher) Applied(effects task.Effects) {
	d.metrics.batches.applied(&effects)
	d.logQuarantines(effects.Quarantined)

	d.mu.Lock()
	d.notifyHolders(&effects)
	d.endSessions(effects.Closed)
	for _, session := range effects.Drained {
		d.drain(session)
	}
	for _, queue := range effects.Ready {
		d.eachWaitList(queue, func(list *waitList) {
			list.wakeups++ // its requesters may find tasks again; see leaseRequester.starved
			d.pushList(list)
		})
	}
	countsTouched := len(d.touched) > 0
	loadsStale := len(d.loads.stale) > 0
	d.mu.Unlock()

	// The next two steps read the state machine, whose lock must not be taken while mu is held.
	if loadsStale {
		d.inspect(d.loads.recount)
	}
	if countsTouched {
		d.syncCounts()
	}

	if len(effects.Ready) > 0 {
		d.signal()
	}
}

// notifyHolders tells workers which of their leases an entry has revoked, and which attempts
// must stop or are being cancelled. The caller must hold mu.
func (d *dispatcher) notifyHolders(effects *task.Effects) {
	for i := range effects.Revoked {
		revoked := &effects.Revoked[i]
		d.loads.revoked(revoked.Session, revoked.Why)

		stream := d.streams[revoked.Session]
		if stream == nil {
			d.lost.add(revoked) // reported when the worker next lists its leases
			continue
		}
		stream.sendRevocation(revoked.ID, revoked.Token, revoked.Why.String())

		// The worker now has room for another task.
		stream.requester.held--
		d.touch(stream.requester)
		d.push(stream.requester)
	}

	for _, request := range effects.Stopping {
		if stream := d.streams[request.Session]; stream != nil {
			stream.sendStopRequest(request.Lease)
		}
	}
	for _, request := range effects.Cancelling {
		if stream := d.streams[request.Session]; stream != nil {
			stream.sendCancelNotice(request.Lease)
		}
	}
}

// logQuarantines logs the tasks that an entry has made dead letters because they repeatedly lost
// their workers. One expiry can quarantine thousands, so only the first ones are listed: logging
// all would stall the apply goroutine.
func (d *dispatcher) logQuarantines(all []task.Quarantine) {
	const limit = 100
	for _, q := range all[:min(len(all), limit)] {
		d.log.Warn(
			"quarantined a task as a dead letter, because its workers died or reported no outcome",
			"task", q.ID.String(),
			"queue", q.Queue,
			"worker", q.Worker,
			"worker_deaths", q.WorkerDeaths,
			"lost_leases", q.LostLeases)
	}
	if len(all) > limit {
		d.log.Warn("quarantined more tasks as dead letters", "tasks", len(all)-limit)
	}
}

// syncCounts corrects the lease counts of the requesters that dispatcher.touch has marked, by
// copying them from the state machine.
//
// A requester's own count follows revocations and the results of its commands, but misses leases
// that unary requests end. The two counts are comparable only on the apply goroutine, after an
// entry's results have been delivered. At any other time, the state machine may include a result
// that the requester has yet to count.
func (d *dispatcher) syncCounts() {
	d.mu.Lock()
	requesters := append(d.syncing[:0], d.touched...)
	d.touched = d.touched[:0]
	d.mu.Unlock()

	held := d.counts[:0] // parallel to requesters
	d.node.Inspect(func(state task.View) {
		for _, requester := range requesters {
			n, _, _ := state.SessionHeld(requester.session)
			held = append(held, n)
		}
	})

	d.mu.Lock()
	defer d.mu.Unlock()
	for i, requester := range requesters {
		requester.touched = false
		if requester.held != held[i] {
			requester.held = held[i]
			d.push(requester)
		}
	}

	// Keep both buffers for the next entry.
	clear(requesters)
	d.syncing = requesters
	d.counts = held

	if len(d.dirty) > 0 {
		d.signal()
	}
}

// endSessions ends the streams and waiting requests of sessions that were closed or have expired.
// The caller must hold mu.
func (d *dispatcher) endSessions(sessions []uint64) {
	if len(sessions) == 0 {
		return
	}
	d.ended(sessions)
	d.lost.forget(sessions)

	for _, id := range sessions {
		if w := d.streams[id]; w != nil {
			w.sessionEnded()
		}
		for requester := range d.requesters {
			if requester.session == id && !requester.counted { // a waiting unary request
				requester.deliver(nil, task.UnknownSession)
			}
		}
	}
}

// drain tells a session's stream and waiting requests that an operator is draining the worker: it
// may finish its tasks, but gets no more. The caller must hold mu.
func (d *dispatcher) drain(session uint64) {
	if w := d.streams[session]; w != nil {
		w.out.put(func(b *batch) { b.drain = true })
		d.drop(w.requester)
	}
	for requester := range d.requesters {
		if requester.session == session { // a waiting unary request
			requester.deliver(nil, errDrained)
			d.drop(requester)
		}
	}
}

// drainIfMarked drains a new stream if its session was marked as draining before the stream opened.
func (d *dispatcher) drainIfMarked(session uint64) {
	marked := false
	d.node.Inspect(func(state task.View) { marked = state.SessionDrains(session) })
	if marked {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.drain(session)
	}
}
