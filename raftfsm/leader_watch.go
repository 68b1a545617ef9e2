package raftfsm

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
)

// silenceSteps is the number of measurements per heartbeat timeout while the leader is silent.
const silenceSteps = 20

// leaderWatch announces changes of the leader, and measures the leader's silence on a follower.
//
// Only time in which this process ran counts as silence. After a stall, the leader's heartbeats may
// be waiting in the socket buffers.
type leaderWatch struct {
	// silentAfter is the silence after which requests are no longer forwarded, and lostAfter the
	// silence after which failover suspects the leader. step is the time between measurements from
	// silentAfter on.
	silentAfter, lostAfter, step time.Duration

	contact func() contact
	silent  atomic.Bool
	leaders atomic.Int64 // how often this process has learned of a leader, including itself
	lost    chan contact // receives the last contact once per silence that reaches lostAfter

	mu      sync.Mutex // guards changed
	changed chan struct{}
}

// contact is the last message from a leader. It is zero if this member follows no leader.
type contact struct {
	leader raft.ServerID
	at     time.Time
}

// newLeaderWatch derives the thresholds from raft's timeouts. A leader sends heartbeats at least
// five times per heartbeat timeout.
//
// lostAfter is a little less than the heartbeat timeout, so that failover's poll ends before any of
// raft's timers starts a competing campaign. It is not less than the leader lease: a leader that a
// quorum has not heard for that long steps down in any case.
func newLeaderWatch(c RaftConfig) *leaderWatch {
	step := c.HeartbeatTimeout / silenceSteps
	return &leaderWatch{
		silentAfter: c.HeartbeatTimeout / 2, lostAfter: max(c.HeartbeatTimeout-2*step, c.LeaderLeaseTimeout), step: step,
		lost: make(chan contact, 1), changed: make(chan struct{}),
	}
}

// observe connects the watch to raft.
func (w *leaderWatch) observe(r *raft.Raft) {
	w.contact = func() contact {
		if _, leader := r.LeaderWithID(); leader != "" && r.State() == raft.Follower {
			return contact{leader: leader, at: r.LastContact()}
		}
		return contact{}
	}
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if seen, ok := o.Data.(raft.LeaderObservation); ok {
			if seen.LeaderID != "" {
				w.leaders.Add(1)
			}
			w.announce()
		}
		return false
	}))
	if w.contact().leader != "" { // raft was running before the observer
		w.leaders.Add(1)
	}
}

// next returns a channel that the next announcement closes.
func (w *leaderWatch) next() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changed
}

func (w *leaderWatch) announce() {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.changed)
	w.changed = make(chan struct{})
}

// run measures the silence until ctx is done. While the leader responds, it wakes up together with
// the health check. It sleeps while this member follows no leader.
func (w *leaderWatch) run(ctx context.Context) {
	var last contact
	var silence, planned time.Duration
	for measured := time.Now(); ; {
		changed := w.next()
		now := time.Now()
		current := w.contact()
		before := silence
		passed := min(now.Sub(measured), planned+w.step) // any further delay was a stall of this process
		switch {
		case current.leader == "" || current.leader != last.leader:
			silence = 0
		case current != last:
			silence = min(passed, now.Sub(current.at), w.silentAfter)
		default:
			silence += passed
		}
		last = current
		measured = now
		planned = max(min(w.silentAfter-silence, aligned.Next(leaderHealthInterval)), w.step)
		w.report(current, before, silence)
		var due <-chan time.Time
		if current.leader != "" {
			due = time.After(planned)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-due:
		}
	}
}

// report publishes a measurement. before is the result of the previous one.
func (w *leaderWatch) report(last contact, before, silence time.Duration) {
	if silent := silence >= w.silentAfter; w.silent.Swap(silent) != silent {
		w.announce()
	}
	if before < w.lostAfter && silence >= w.lostAfter {
		select {
		case <-w.lost: // an earlier silence, which has ended
		default:
		}
		w.lost <- last
	}
}

// LeaderChanged returns a channel that is closed when this member starts serving, or the result of
// OtherLeader or LeaderSilent may have changed. Call it before those methods, so that no change is
// missed.
func (n *Node) LeaderChanged() <-chan struct{} { return n.leaderWatch.next() }

// LeaderSilent reports whether this member follows a leader that it has not heard for half a
// heartbeat timeout.
func (n *Node) LeaderSilent() bool { return n.leaderWatch.silent.Load() }
