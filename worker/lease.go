package worker

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// leaseState is where a lease is on its way through the worker.
type leaseState uint8

const (
	leaseQueued  leaseState = iota // waits for a handler
	leaseRunning                   // a handler runs
	leaseEnded                     // has an outcome, which isn't acknowledged yet
	leaseGone                      // the servers took it away; a handler may still be running
)

// lease is one entry of the ledger. The ledger's mutex guards all but task, which is its handler's: it may do with it what it likes, at any
// time, so that nothing is read from there.
type lease struct {
	task     RawTask
	given    *rowlockv1.LeasedTask // as it came; its scalars don't change
	ledger   *ledger
	state    leaseState
	received time.Time

	cancel   context.CancelCauseFunc // of the handler's context, while it runs
	cause    error                   // for which it is gone
	started  bool                    // the servers were told that it runs
	stopping bool                    // the handler was asked to stop
	reworded bool                    // the servers refused the outcome as malformed, and it was made a failure

	confirmed   chan struct{} // closed when the leader knows of the start; nil if the handler need not wait. Set once, by take.
	unconfirmed bool          // confirmed is still open
	stuck       bool          // the handler ignores its timeout, and its goroutine has been replaced

	percent  uint32
	message  string
	progress bool // percent and message wait to be sent

	journal     journal.Journal // has its own mutex
	codec       journalCodec    // set before the handler starts
	shortResult []byte          // see RawTask; set before the lease ends

	outcome rowlockv1.Outcome // of an ended lease, as it is sent
}

// end sets the outcome.
func (l *lease) end(o Outcome) {
	l.state = leaseEnded
	l.outcome.TaskId, l.outcome.Token = l.given.GetId(), l.given.GetToken()
	switch o.Kind {
	case Completed: // the result is a copy already
		l.outcome.Result = &rowlockv1.Outcome_Completed{Completed: o.Result}
	case Snoozed:
		l.outcome.Result = &rowlockv1.Outcome_SnoozedSeconds{SnoozedSeconds: o.Delay.Seconds()}
	case Suspended:
		l.outcome.Result = &rowlockv1.Outcome_Suspended{Suspended: l.journal.Suspension()}
	case Released:
		l.outcome.Result = &rowlockv1.Outcome_Released{Released: true}
	case Failed, FailedForGood:
		l.outcome.Result = &rowlockv1.Outcome_Failed{Failed: &rowlockv1.Failure{
			Message:           clip(o.Err.Error(), maxErrorBytes),
			Permanent:         o.Kind == FailedForGood,
			RetryAfterSeconds: o.Delay.Seconds(),
		}}
	}
}

// note keeps a sign of progress until it is sent.
func (l *lease) note(percent int, message string) {
	g := l.ledger
	g.mu.Lock()
	defer g.mu.Unlock()
	if l.state != leaseRunning {
		return
	}
	l.percent, l.message = uint32(percent), message
	if !l.progress {
		l.progress = true
		g.out.progressed = append(g.out.progressed, l)
	}
	g.nudge()
}

// held is the lease as lists name it.
func (l *lease) held() *rowlockv1.HeldLease {
	return &rowlockv1.HeldLease{TaskId: l.given.GetId(), Token: l.given.GetToken(), Started: l.state != leaseQueued}
}

// leaseDigest is a lease's part in the digest of the leases held, which heartbeats carry: the 64-bit finalizer of
// MurmurHash3 (fmix64; Austin Appleby, 2011) over its token. The servers compute the same as task.LeaseDigest.
func leaseDigest(token uint64) uint64 {
	x := token
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	x ^= x >> 33
	return x
}
