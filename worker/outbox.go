package worker

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file builds the messages that a worker sends to the servers.
//
// Handlers never write to the stream. They update their task's lease in the lease table
// (lease_table.go), add the lease to the table's outbox, and wake the sender goroutine (link.send).
// The sender calls fill, which moves what has accumulated into one WorkRequest:
//
//   - the outcomes of attempts that have ended, such as a result or an error
//   - the lease tokens of attempts that have started
//   - the latest progress report of each running attempt
//   - the worker's capacity, and its reason for pausing (pause.go), if they have changed
//
// Items that arrive during a send share the next message, so messages grow with the load and need
// no timer. The outbox holds leases instead of copies of their data, which lets fill skip the start
// and the progress of an attempt that has ended in the meantime.

// The limits on the outcomes in one message and, separately, on its progress reports.
const (
	// maxMessageItems limits the length of each list. It matches message.PartTasks, the maximum
	// number of outcomes in one Finish command.
	maxMessageItems = 2_000

	// maxMessageBytes may be exceeded by the last item. Even if that is a result of 1 MiB, both
	// lists together stay below the 5 MiB that the server accepts.
	maxMessageBytes = 1 << 20
)

// outbox holds the items that are waiting to be sent on the current stream. It is guarded by
// leaseTable.mu.
//
// Invariant: sending an outcome removes its lease from the outbox, but not from the table. If
// the stream breaks before the server has responded, reattach (session_leases.go) queues the
// outcome again.
type outbox struct {
	outcomes   []*lease // leases whose attempt has ended
	started    []*lease // leases whose start has not been reported yet
	progressed []*lease // leases with a new progress report

	// The server remembers these values, so only changes are sent.
	sentCapacity int        // the capacity last sent on this stream; -1 before the first
	sentPause    pauseCause // the cause last sent on this stream; zero if not paused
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
	lt.out.outcomes = lt.removeTaken(lt.out.outcomes, taken)
}

// outcomeBytes estimates the encoded size of an outcome from its fields of variable length.
func outcomeBytes(outcome *rowlockv1.Outcome) int {
	bytes := len(outcome.GetCompleted())
	bytes += len(outcome.GetFailed().GetMessage())
	bytes += len(outcome.GetFailed().GetDetail())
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
	for _, l := range lt.out.started {
		if l.state != leaseRunning || l.startSent {
			continue // the attempt has ended, or its start was already reported
		}
		l.startSent = true
		req.Started = append(req.Started, l.given.GetToken())
		if l.unconfirmed {
			// The handler waits until the leader has seen this message. The sender adds a
			// heartbeat, whose response proves that (confirm.go).
			lt.confirm.unsent = append(lt.confirm.unsent, l)
		}
	}
	lt.out.started = emptied(lt.out.started)
}

// fillProgress moves as many progress reports into req as fit. The caller holds mu.
func (lt *leaseTable) fillProgress(req *rowlockv1.WorkRequest) {
	var taken, bytes int
	for _, l := range lt.out.progressed {
		if taken >= maxMessageItems || bytes >= maxMessageBytes {
			break
		}
		if l.state == leaseRunning && l.progressUnsent {
			req.Progress = append(req.Progress, &rowlockv1.LeaseProgress{
				TaskId:  l.given.GetId(),
				Token:   l.given.GetToken(),
				Percent: l.percent,
				Message: l.message,
			})
			bytes += len(l.message)
		}
		l.progressUnsent = false // the next report adds the lease to the outbox again
		taken++
	}
	lt.out.progressed = lt.removeTaken(lt.out.progressed, taken)
}

// removeTaken removes the first n leases from list, in place. Any that remain did not fit into this
// message, so it wakes the sender for another. The caller holds mu.
func (lt *leaseTable) removeTaken(list []*lease, n int) []*lease {
	left := copy(list, list[n:])
	clear(list[left:])
	if left > 0 {
		lt.wakeSender()
	}
	return list[:left]
}

// emptied returns s with length 0, for reuse. It clears the elements, so that the leases can be
// garbage collected.
func emptied(s []*lease) []*lease {
	clear(s)
	return s[:0]
}

// capacity returns the number of leases that the worker can hold, including those that it already
// has. The leader leases it tasks up to that number. It is one for each slot (Config.Concurrency),
// plus the tasks to prefetch so that handlers need not wait for the network (prefetch.go). The
// caller holds mu.
func (lt *leaseTable) capacity() int {
	if lt.draining {
		return 0 // the worker is stopping
	}

	// A stray handler has lost its lease, but still occupies its slot.
	slots := lt.pace.slots - lt.counts.stray
	running := lt.counts.busy - lt.counts.stray

	capacity := slots + lt.pace.steadyPrefetch()
	if lt.startsLeft >= 0 { // Config.MaxTasks allows only this many more starts
		capacity = min(capacity, running+lt.startsLeft)
	}
	return lt.pause.limit(capacity, running)
}
