package worker

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The limits on the outcomes in one message and, separately, on its progress reports.
const (
	// maxMessageItems limits the length of each list.
	maxMessageItems = 2_000

	// maxMessageBytes may be exceeded by the last item. Even if that is a result of 1 MiB, both
	// lists together stay below the 5 MiB that the server accepts.
	maxMessageBytes = 1 << 20
)

// outbox holds the items that are waiting to be sent on the current stream. It is guarded by
// leaseTable.mu.
//
// Invariant: sending an outcome removes its lease from the outbox, but not from the table. If
// the stream breaks before the server has responded, reattach queues the outcome again.
type outbox struct {
	outcomes   []*lease // leases whose attempt has ended
	begun      []*lease // leases whose start has not been reported yet
	progressed []*lease // leases with a new progress report

	// The server remembers these values, so only changes are sent.
	sentCapacity int        // the capacity last sent on this stream, or -1
	sentPause    pauseCause // the cause last sent on this stream
}

// fill moves pending items into req, and reports whether there are any. It reuses req's slices,
// so the previous message must have been sent.
func (lt *leaseTable) fill(req *rowlockv1.WorkRequest) bool {
	req.Outcomes = req.Outcomes[:0]
	req.Started = req.Started[:0]
	req.Progress = req.Progress[:0]
	req.Capacity = nil
	req.PausedReason = nil
	req.PausedByLimit = false

	lt.mu.Lock()
	defer lt.mu.Unlock()

	lt.fillOutcomes(req)
	lt.fillStarted(req)
	lt.fillProgress(req)
	if capacity := lt.capacity(); capacity != lt.out.sentCapacity {
		lt.out.sentCapacity = capacity
		req.Capacity = proto.Uint32(uint32(capacity))
	}
	if cause := lt.pause.pauseCause; cause != lt.out.sentPause {
		lt.out.sentPause = cause
		req.PausedReason = proto.String(cause.reason)
		req.PausedByLimit = cause.byLimit
	}

	items := len(req.Outcomes) + len(req.Started) + len(req.Progress)
	return items > 0 || req.Capacity != nil || req.PausedReason != nil
}

// fillOutcomes moves as many outcomes into req as fit. The caller holds mu.
func (lt *leaseTable) fillOutcomes(req *rowlockv1.WorkRequest) {
	var taken, bytes int
	for _, l := range lt.out.outcomes {
		if taken >= maxMessageItems || bytes >= maxMessageBytes {
			break
		}
		req.Outcomes = append(req.Outcomes, &l.outcome)
		bytes += outcomeBytes(&l.outcome)
		taken++
	}
	lt.out.outcomes = lt.rest(lt.out.outcomes, taken)
}

// outcomeBytes estimates the encoded size of an outcome from its fields of variable length.
func outcomeBytes(outcome *rowlockv1.Outcome) int {
	bytes := len(outcome.GetCompleted())
	bytes += len(outcome.GetFailed().GetMessage())
	bytes += len(outcome.GetSuspended().GetEntries()) * binary.MaxVarintLen32
	bytes += len(outcome.GetHoldKey().GetReason())
	for _, name := range outcome.GetMissedSteps() {
		bytes += len(name)
	}
	return bytes
}

// fillStarted adds the tokens of the attempts that have started and are still running. The
// caller holds mu.
func (lt *leaseTable) fillStarted(req *rowlockv1.WorkRequest) {
	for _, l := range lt.out.begun {
		if l.state != leaseRunning || l.started {
			continue
		}
		l.started = true
		req.Started = append(req.Started, l.given.GetToken())
		if l.unconfirmed {
			lt.confirm.unsent = append(lt.confirm.unsent, l)
		}
	}
	lt.out.begun = emptied(lt.out.begun)
}

// fillProgress moves as many progress reports into req as fit. The caller holds mu.
func (lt *leaseTable) fillProgress(req *rowlockv1.WorkRequest) {
	var taken, bytes int
	for _, l := range lt.out.progressed {
		if taken >= maxMessageItems || bytes >= maxMessageBytes {
			break
		}
		if l.state == leaseRunning && l.progress {
			req.Progress = append(req.Progress, &rowlockv1.LeaseProgress{
				TaskId:  l.given.GetId(),
				Token:   l.given.GetToken(),
				Percent: l.percent,
				Message: l.message,
			})
			bytes += len(l.message)
		}
		l.progress = false
		taken++
	}
	lt.out.progressed = lt.rest(lt.out.progressed, taken)
}

// rest removes the first n leases from list, and wakes the sender if any remain. The caller
// holds mu.
func (lt *leaseTable) rest(list []*lease, n int) []*lease {
	left := copy(list, list[n:])
	clear(list[left:])
	if left > 0 {
		lt.wakeSender()
	}
	return list[:left]
}

// emptied clears a slice and keeps its capacity for reuse.
func emptied(s []*lease) []*lease {
	clear(s)
	return s[:0]
}

// capacity returns the number of leases that the worker can hold. The caller holds mu.
func (lt *leaseTable) capacity() int {
	if lt.drained {
		return 0
	}

	// A stray handler has lost its lease, but still occupies its slot.
	slots := lt.pace.slots - lt.counts.stray
	running := lt.counts.busy - lt.counts.stray

	capacity := slots + lt.pace.steadyPrefetch()
	if lt.remaining >= 0 { // Config.MaxTasks is set
		capacity = min(capacity, running+lt.remaining)
	}
	return lt.pause.limit(capacity, running)
}

// list returns the digest of all leases and their list.
func (lt *leaseTable) list() (uint64, []*rowlockv1.HeldLease) {
	lt.mu.Lock()
	defer lt.mu.Unlock()

	held := make([]*rowlockv1.HeldLease, 0, len(lt.leases))
	for _, l := range lt.sorted() {
		held = append(held, l.held())
	}
	return lt.digest, held
}

// sum returns the digest of all leases.
func (lt *leaseTable) sum() uint64 {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	return lt.digest
}

// reattach prepares the table for a new stream, on which all unacknowledged items are sent
// again. If the session is fresh, the leases that have no outcome are lost.
func (lt *leaseTable) reattach(fresh bool) {
	lt.mu.Lock()
	defer lt.unlock()

	lt.out.outcomes = emptied(lt.out.outcomes)
	lt.out.begun = emptied(lt.out.begun)
	lt.out.sentCapacity = -1
	lt.out.sentPause = pauseCause{}
	lt.confirm.unsent = nil
	lt.confirm.pending = nil

	lost := 0
	for _, l := range lt.sorted() {
		switch {
		case l.state == leaseEnded:
			lt.out.outcomes = append(lt.out.outcomes, l)
		case fresh && l.journal.OutlivesSession.Load():
			lt.forget(l, ErrLeaseLost)
			lost++
		case fresh:
			lt.lose(l, ErrLeaseLost)
			lost++
		case l.state == leaseRunning:
			l.started = false
			lt.out.begun = append(lt.out.begun, l)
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
			lt.stats.Lost++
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
