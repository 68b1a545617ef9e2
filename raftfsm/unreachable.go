package raftfsm

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// longestProbePause bounds the pause between two heartbeats to an unreachable follower.
const longestProbePause = 250 * time.Millisecond

// awaitFollower delays the failure of a replication request until the follower responds to a
// heartbeat, or this member stops replicating to the follower. It sends heartbeats itself, but a
// response to one of raft's heartbeats also counts. Those reach a follower whose address has
// changed.
//
// raft doubles its pause after each failed request, up to ten seconds, and does not cut the pause
// short when heartbeats succeed again. A restarted follower would get no entries for that long, and
// could not take over from the leader. With this delay, an outage of any length counts as one
// failure.
func (t *transport) awaitFollower(follower raft.Server, failed *raft.AppendEntriesRequest) {
	if heartbeat := failed.PrevLogEntry == 0 && len(failed.Entries) == 0; heartbeat {
		return
	}
	since := time.Now()
	for pause := readyPoll; t.replicatesTo(follower.ID, failed.Term); pause = min(2*pause, longestProbePause) {
		t.probe(leadershipProbe{follower, failed.Term})
		select {
		case <-time.After(pause):
		case <-t.closed:
			return
		}
		if t.reachedAfter(follower.ID, since) {
			return
		}
	}
}

// reachedAfter reports whether a server has responded to a request that was sent after the given
// time. The time of a response proves nothing, because this member may read it after the server has
// stopped.
func (t *transport) reachedAfter(id raft.ServerID, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peer(id).reached.After(since)
}

// replicatesTo reports whether this member is the leader of the given term and the server id is in
// its configuration.
func (t *transport) replicatesTo(id raft.ServerID, term uint64) bool {
	if t.receiver.raft == nil {
		return false
	}
	node := t.receiver.raft.Load()
	return node != nil && node.State() == raft.Leader && node.CurrentTerm() == term &&
		slices.ContainsFunc(node.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}
