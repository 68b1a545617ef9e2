package worker

import (
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The approximate size limits of one message.
const (
	maxMessageItems = 2_000
	maxMessageBytes = 1 << 20
)

// outbox holds the items that are waiting to be sent. It is guarded by leaseTable.mu.
type outbox struct {
	outcomes     []*lease
	begun        []*lease // leases whose start has not been reported yet
	progressed   []*lease
	sentCapacity int // the capacity last sent on this stream, or -1

	sentPause pauseCause // the cause last sent on this stream
}

// fill moves pending items into m, and reports whether there are any. It reuses m's slices, so the previous message must have been sent.
func (lt *leaseTable) fill(m *rowlockv1.WorkRequest) bool {
	m.Outcomes, m.Started, m.Progress, m.Capacity = m.Outcomes[:0], m.Started[:0], m.Progress[:0], nil
	lt.mu.Lock()
	defer lt.mu.Unlock()
	lt.fillOutcomes(m)
	for _, l := range lt.out.begun {
		if l.state == leaseRunning && !l.started {
			l.started = true
			m.Started = append(m.Started, l.given.GetToken())
			if l.unconfirmed {
				lt.confirm.unsent = append(lt.confirm.unsent, l)
			}
		}
	}
	lt.out.begun = emptied(lt.out.begun)
	lt.fillProgress(m)
	if c := lt.capacity(); c != lt.out.sentCapacity {
		lt.out.sentCapacity = c
		m.Capacity = proto.Uint32(uint32(c))
	}
	m.PausedReason, m.PausedByLimit = nil, false
	if cause := lt.pause.pauseCause; cause != lt.out.sentPause {
		lt.out.sentPause = cause
		m.PausedReason, m.PausedByLimit = proto.String(cause.reason), cause.byLimit
	}
	return m.Capacity != nil || m.PausedReason != nil || len(m.Outcomes)+len(m.Started)+len(m.Progress) > 0
}

// fillOutcomes moves as many outcomes into m as fit. The caller holds mu.
func (lt *leaseTable) fillOutcomes(m *rowlockv1.WorkRequest) {
	bytes, n := 0, 0
	for ; n < len(lt.out.outcomes) && n < maxMessageItems && bytes < maxMessageBytes; n++ {
		l := lt.out.outcomes[n]
		m.Outcomes = append(m.Outcomes, &l.outcome)
		bytes += len(l.outcome.GetCompleted()) + len(l.outcome.GetFailed().GetMessage()) + 5*len(l.outcome.GetSuspended().GetEntries())
		bytes += len(l.outcome.GetHoldKey().GetReason())
		for _, name := range l.outcome.GetMissedSteps() {
			bytes += len(name)
		}
	}
	lt.out.outcomes = lt.rest(lt.out.outcomes, n)
}

// fillProgress moves as many progress reports into m as fit. The caller holds mu.
func (lt *leaseTable) fillProgress(m *rowlockv1.WorkRequest) {
	bytes, n := 0, 0
	for ; n < len(lt.out.progressed) && n < maxMessageItems && bytes < maxMessageBytes; n++ {
		l := lt.out.progressed[n]
		if l.state == leaseRunning && l.progress {
			m.Progress = append(m.Progress, &rowlockv1.LeaseProgress{
				TaskId: l.given.GetId(), Token: l.given.GetToken(), Percent: l.percent, Message: l.message,
			})
			bytes += len(l.message)
		}
		l.progress = false
	}
	lt.out.progressed = lt.rest(lt.out.progressed, n)
}

// rest removes the first n leases from list, and wakes the sender if any remain. The caller holds mu.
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

// capacity returns the number of leases that the worker can hold. A handler whose lease is gone still occupies its slot. The caller holds
// mu.
func (lt *leaseTable) capacity() int {
	if lt.drained {
		return 0
	}
	n := lt.pace.slots - lt.counts.stray + lt.pace.steadyPrefetch()
	if lt.remaining >= 0 {
		n = min(n, lt.counts.busy-lt.counts.stray+lt.remaining)
	}
	return lt.pause.limit(n, lt.counts.busy-lt.counts.stray)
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

// reattach prepares the table for a new stream, on which all unacknowledged items are sent again. If the session is fresh, the leases that
// have no outcome are lost.
func (lt *leaseTable) reattach(fresh bool) {
	lt.mu.Lock()
	defer lt.unlock()
	lt.out.outcomes, lt.out.begun, lt.out.sentCapacity = emptied(lt.out.outcomes), emptied(lt.out.begun), -1
	lt.out.sentPause = pauseCause{}
	lt.confirm.unsent, lt.confirm.pending = nil, nil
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
		lt.logLater(func() { lt.logger.Warn("the session expired, and its leases were lost", "leases", lost) })
	}
	lt.wakeSender()
}

// expire cancels all handlers and releases the prefetched tasks, because the session TTL has passed without a response from the servers.
// The servers may still consider the session alive, so the leases stay in the table until they respond.
func (lt *leaseTable) expire() {
	lt.mu.Lock()
	defer lt.unlock()
	if len(lt.leases) == 0 {
		return
	}
	running, waiting := lt.counts.busy, lt.queue.len()
	lt.logLater(func() {
		lt.logger.Warn("no heartbeat was acknowledged within the session TTL; treating the leases as lost",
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
		if l := lt.queue.pop(); l.state == leaseQueued {
			lt.stats.Released++
			lt.releaseUnstarted(l)
		}
	}
	lt.wakeSender()
}
