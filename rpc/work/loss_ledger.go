package work

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/rowlock/rowlock/task"
)

// lossLedger decides which lost leases count against their tasks. After one has counted, the task's
// next lease counts only if its requester was heard from after that one was granted. Any other
// lease is excused: if it is lost, the leader releases it instead.
//
// The leader cannot tell an unreachable worker from a quiet one, so in a partition it passes a task
// from one unreachable worker to the next. None of them is heard from again, so at most two of
// these leases count, even if the task had been leased before the partition. A task that crashes
// its workers still reaches its limit, because every excused lease uses up a stream or poll from
// before the last counted one.
//
// A stream is heard from with each message, and a poll only when it arrives. The session is not
// what matters: after a partition, a worker renews it over new connections while the leader still
// holds the polls that the worker has abandoned.
//
// Fencing tokens serve as the clock. The ledger is not replicated. A new leader counts the leases
// that it inherits, but has no requester that it has not heard from itself.
type lossLedger struct {
	lastToken atomic.Uint64    // the highest token known to have been granted; written under dispatcher.mu
	tasks     map[task.ID]loss // guarded by dispatcher.mu
}

// loss holds the tokens of a task's last counted lease, and of its last excused lease or 0.
type loss struct{ counted, excused uint64 }

// now returns the current time on the ledger's clock.
func (l *lossLedger) now() uint64 { return l.lastToken.Load() }

// granted records the leases of a requester that was last heard from at the given time.
func (l *lossLedger) granted(leases []task.Item, heard uint64) {
	if len(leases) == 0 {
		return
	}
	l.lastToken.Store(leases[len(leases)-1].Other)
	for i := range leases {
		if last, ok := l.tasks[leases[i].ID]; ok && heard < last.counted {
			l.tasks[leases[i].ID] = loss{counted: last.counted, excused: leases[i].Other}
		}
	}
}

// lose records that leases are about to be lost, and divides them into those that count and those
// that do not.
func (l *lossLedger) lose(leases []task.LeaseRef) (counted, excused []task.LeaseRef) {
	for _, lease := range leases {
		if l.tasks[lease.ID].excused == lease.Token {
			excused = append(excused, lease)
			continue
		}
		if l.tasks == nil {
			l.tasks = map[task.ID]loss{}
		}
		l.tasks[lease.ID] = loss{counted: lease.Token}
		l.lastToken.Store(max(l.now(), lease.Token)) // an earlier leader may have granted it
		counted = append(counted, lease)
	}
	return counted, excused
}

// prune forgets the tasks that have no excused lease, and that none of the requesters could lease
// with an excuse.
func (l *lossLedger) prune(state task.View, requesters map[*leaseRequester]struct{}) {
	if len(l.tasks) == 0 {
		l.tasks = nil // a map never shrinks
		return
	}
	oldest := uint64(math.MaxUint64)
	for t := range requesters {
		oldest = min(oldest, t.heard.Load())
	}
	for id, last := range l.tasks {
		if last.counted > oldest {
			continue
		}
		if _, token, running := state.LeaseOf(id); !running || token != last.excused {
			delete(l.tasks, id)
		}
	}
}

// Lose implements session.Dispatcher.
func (d *dispatcher) Lose(leases []task.LeaseRef) (counted, excused []task.LeaseRef) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.losses.lose(leases)
}

// StopLeasing implements session.Dispatcher.
func (d *dispatcher) StopLeasing(sessions []uint64) (busy []uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, requesters := range []map[*leaseRequester]struct{}{d.requesters, d.leaving} {
		for t := range requesters {
			if !slices.Contains(sessions, t.session) {
				continue
			}
			t.retired = true
			if t.inFlight > 0 {
				busy = append(busy, t.session)
			}
		}
	}
	return busy
}
