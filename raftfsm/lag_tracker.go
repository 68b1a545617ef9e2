package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// followTimeout is how long a member may lack one of the leader's entries before it is considered to have fallen behind.
const followTimeout = 10 * time.Second

// lagTracker measures lag as the time that a member takes to reach a target index. A count of entries would be misleading: a member that
// receives nothing is few entries behind in a quiet cluster, and a healthy member can be many entries behind in a busy one.
type lagTracker struct {
	target   uint64    // target index
	since    time.Time // when the target was set; zero before the first observation
	caughtUp bool      // whether any target has been reached
}

// observe records own, the member's index, and target, the index that the member must catch up with. The tracker adopts the new target only
// once the member has reached the previous one.
func (p *lagTracker) observe(own, target uint64, now time.Time) {
	reached := !p.since.IsZero() && own >= p.target
	p.caughtUp = p.caughtUp || reached || own >= target
	if reached || p.since.IsZero() {
		p.target, p.since = target, now
	}
}

// behind returns how long a member whose log index is own has lagged behind the target index, or 0 if it has reached the target.
func (p *lagTracker) behind(own uint64, now time.Time) time.Duration {
	if p.since.IsZero() || own >= p.target {
		return 0
	}
	return max(now.Sub(p.since), time.Nanosecond)
}

// keepsUp reports whether the member has reached a target at least once and is not overdue for the current one.
func (p *lagTracker) keepsUp(own uint64, now time.Time) bool {
	return (p.caughtUp || !p.since.IsZero() && own >= p.target) && p.behind(own, now) <= followTimeout
}

// progress returns the index up to which this member has applied the log. Unlike Applied, it includes raft's internal entries, which the
// state machine never sees, once they are committed and all earlier entries are applied.
func (n *Node) progress() uint64 {
	at, commit := max(n.replica.applied.index.Load(), n.progressIndex.Load()), n.raft.CommitIndex()
	var entry raft.Log
	for at < commit {
		// Bypass n.log.GetLog, which stops the node if the entry is corrupt. A missing entry is covered by an installed snapshot.
		if err := n.log.LogStore.GetLog(at+1, &entry); err != nil || entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
			break
		}
		at++
	}
	n.progressIndex.Store(at)
	return max(at, n.replica.applied.index.Load())
}
