package raftfsm

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/internal/base/sleep"
)

// leaderLease bounds how long a deposed leader can keep renewing worker sessions. The lease holds
// for a fixed time after the leader sent requests that a quorum then acknowledged. It therefore
// expires at most that long after a successor is elected.
//
// Those requests are either raft's heartbeats or a round: one explicit confirmation of leadership
// by a quorum (confirm_leadership.go). Rounds are batched: all callers that arrive during one round
// share the next round.
//
// A valid lease does not rule out a successor, which an early election (failover.go) or a
// leadership transfer can produce at any time. Reads must therefore call confirm, never valid.
type leaderLease struct {
	length time.Duration // how long the lease holds

	verify func() error // confirms leadership with a quorum
	alone  func() bool  // reports whether this member is the only voter
	leads  func() bool  // reports whether raft is in the leader state
	// ackedWithin reports whether a quorum has accepted requests of this leader's term that were
	// sent at most that long ago.
	ackedWithin func(time.Duration) bool

	mu      sync.Mutex     // guards the fields below
	next    *round         // the round that has waiting callers but has not started, or nil
	running bool           // runRounds is running
	until   time.Time      // end of the lease that the last successful round gave
	wg      sync.WaitGroup // tracks runRounds
}

// round is one confirmation of leadership by a quorum.
type round struct {
	done chan struct{} // closed when the round has ended
	err  error         // the result; valid once done is closed
}

// valid reports whether the lease holds now.
func (l *leaderLease) valid() bool {
	if l.alone() {
		return l.leads()
	}

	l.mu.Lock()
	confirmed := time.Now().Before(l.until)
	l.mu.Unlock()
	return confirmed || l.ackedWithin(l.length)
}

// confirm blocks until a quorum has confirmed this member's leadership in a round that started
// after the call.
func (l *leaderLease) confirm(ctx context.Context) error {
	if l.alone() {
		if !l.leads() {
			return raft.ErrNotLeader
		}
		return nil
	}

	round := l.joinNextRound()
	select {
	case <-round.done:
		return round.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// joinNextRound returns a round that has not started yet, and makes sure that it will run.
func (l *leaderLease) joinNextRound() *round {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next != nil {
		return l.next
	}

	l.next = &round{done: make(chan struct{})}
	if !l.running {
		l.running = true
		l.wg.Go(l.runRounds)
	}
	return l.next
}

// runRounds runs rounds until no caller is waiting.
func (l *leaderLease) runRounds() {
	for {
		round := l.takeNextRound()
		if round == nil {
			return
		}

		// The lease counts from before the requests were sent, because a successor can be elected
		// while their responses are in transit.
		start := time.Now()
		round.err = l.verify()
		if round.err == nil {
			l.mu.Lock()
			l.until = start.Add(l.length)
			l.mu.Unlock()
		}
		close(round.done)
	}
}

// takeNextRound returns the waiting round, which later callers can then no longer join. If it
// returns nil, runRounds must return.
func (l *leaderLease) takeNextRound() *round {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.next
	l.next = nil
	if next == nil {
		l.running = false
	}
	return next
}

// keep renews the lease four times per lease period, until ctx is done. An idle leader leaves that
// to raft's heartbeats while they arrive in time. A busy one runs its own rounds, because they also
// measure the round trip. lastIndex returns the end of the log.
func (l *leaderLease) keep(ctx context.Context, lastIndex func() uint64) {
	var renewedIndex uint64 // the end of the log at the last renewal
	var pause time.Duration
	for sleep.For(ctx, pause) == nil {
		last := lastIndex()
		idle := last == renewedIndex
		if l.alone() || (idle && l.ackedWithin(l.length/2)) {
			pause = aligned.Next(l.length / 2)
			continue
		}

		renewedIndex = last
		start := time.Now()
		_ = l.confirm(ctx) // the lease expires if renewals keep failing
		pause = l.length/4 - time.Since(start)
	}
}

// drop invalidates the lease when leadership ends.
func (l *leaderLease) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.until = time.Time{}
}

// wait blocks until no round is running.
func (l *leaderLease) wait() { l.wg.Wait() }
