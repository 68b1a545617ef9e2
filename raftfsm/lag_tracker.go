package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// currentWithin is how long a member may take to apply an entry that the leader has applied,
	// and still be up to date.
	currentWithin = 3 * time.Second
	// followTimeout is how long a member may lack one of the leader's entries before that is logged
	// and reported as a problem.
	followTimeout = 10 * time.Second
)

// lagTracker measures lag as the time that a member takes to reach a target index. A count of
// entries would be misleading: a member that receives nothing is few entries behind in a quiet
// cluster, and a healthy member can be many entries behind in a busy one.
type lagTracker struct {
	target   uint64    // target index
	since    time.Time // when the target was set; zero before the first observation
	caughtUp bool      // whether the previous target was reached in time
}

// observe records own, the member's index, and target, the index that the member must catch up
// with. The tracker adopts the new target only once the member has reached the previous one.
func (p *lagTracker) observe(own, target uint64, now time.Time) {
	reached := !p.since.IsZero() && own >= p.target
	p.caughtUp = own >= target || p.onTime(reached, now)
	if reached || p.since.IsZero() {
		p.target = target
		p.since = now
	}
}

// behind returns how long a member whose log index is own has lagged behind the target index, or 0
// if it has reached the target.
func (p *lagTracker) behind(own uint64, now time.Time) time.Duration {
	if p.since.IsZero() || own >= p.target {
		return 0
	}
	return max(now.Sub(p.since), time.Nanosecond)
}

// keepsUp reports whether the member is up to date: it has reached its latest target in time, and
// is not overdue for the next one. A member that reaches a target late is not up to date, because
// the leader has moved on meanwhile. Neither is one that has had no new target for a long time,
// because it may be far behind without knowing.
func (p *lagTracker) keepsUp(own uint64, now time.Time) bool {
	reached := !p.since.IsZero() && own >= p.target
	return (p.caughtUp && reached && now.Sub(p.since) <= followTimeout) || p.onTime(reached, now)
}

// onTime reports whether the current target is recent, and the member has reached either it or, in
// time, the previous one.
func (p *lagTracker) onTime(reached bool, now time.Time) bool {
	return (reached || p.caughtUp) && now.Sub(p.since) <= currentWithin
}

// progress returns the index up to which this member has applied the log. Unlike Applied, it
// includes raft's internal entries, which the state machine never sees, once they are committed and
// all earlier entries are applied.
func (n *Node) progress() uint64 {
	at := n.passed(max(n.replica.applied.index.Load(), n.progressIndex.Load()))
	n.progressIndex.Store(at)
	return max(at, n.replica.applied.index.Load())
}

// passed returns the index at, advanced past the committed internal entries that follow it.
func (n *Node) passed(at uint64) uint64 {
	commit := n.raft.CommitIndex()
	var entry raft.Log
	for at < commit {
		// Bypass n.log.GetLog, which stops the node if the entry is corrupt. A missing entry is
		// covered by an installed snapshot.
		if err := n.log.LogStore.GetLog(at+1, &entry); err != nil || entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
			break
		}
		at++
	}
	return at
}
