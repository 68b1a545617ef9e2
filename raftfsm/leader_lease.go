package raftfsm

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
)

// leaderLease bounds how long a deposed leader can keep renewing worker sessions. The field length
// is the lease's duration, counted from the last round or heartbeats that a quorum acknowledged.
// The lease therefore expires at most that long after a successor is elected.
//
// A valid lease does not rule out a successor, which an early election or a leadership transfer can
// produce at any time. Reads must therefore call confirm, never valid.
//
// Confirmations are batched: all callers that arrive during one round share the next round.
type leaderLease struct {
	verify func() error // confirms leadership with a quorum
	alone  func() bool  // reports whether this member is the only voter
	leads  func() bool  // reports whether raft is in the leader state
	length time.Duration
	// ackedWithin reports whether a quorum has accepted requests of this leader's term that were
	// sent at most that long ago.
	ackedWithin func(time.Duration) bool

	mu      sync.Mutex // guards the fields below
	next    *round
	running bool
	until   time.Time
	wg      sync.WaitGroup
}

// round is one confirmation of leadership by a quorum.
type round struct {
	done chan struct{}
	err  error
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
	l.mu.Lock()
	r := l.next
	if r == nil {
		r = &round{done: make(chan struct{})}
		l.next = r
		if !l.running {
			l.running = true
			l.wg.Go(l.runRounds)
		}
	}
	l.mu.Unlock()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runRounds runs rounds until no caller is waiting.
func (l *leaderLease) runRounds() {
	for {
		l.mu.Lock()
		r := l.next
		l.next = nil
		if r == nil {
			l.running = false
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
		start := time.Now()
		r.err = l.verify()
		if r.err == nil {
			l.mu.Lock()
			l.until = start.Add(l.length)
			l.mu.Unlock()
		}
		close(r.done)
	}
}

// keep renews the lease four times per lease period, until ctx is done. An idle leader leaves that
// to raft's heartbeats while they arrive in time. A busy one runs its own rounds, because they also
// measure the round trip. lastIndex returns the end of the log.
func (l *leaderLease) keep(ctx context.Context, lastIndex func() uint64) {
	var seen uint64
	for pause := time.Duration(0); sleep(ctx, pause); {
		last := lastIndex()
		if l.alone() || (last == seen && l.ackedWithin(l.length/2)) {
			pause = aligned.Next(l.length / 2)
			continue
		}
		seen = last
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
