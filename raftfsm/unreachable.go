package raftfsm

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// awaitFollower delays the failure of a replication request until the follower responds to a heartbeat, or this member stops replicating
// to it.
//
// raft doubles its pause after each failed request, up to ten seconds, and does not cut it short when heartbeats succeed again. A
// restarted follower would get no entries for that long, and could not take over from the leader. With this delay, an outage of any
// length counts as one failure.
func (t *transport) awaitFollower(id raft.ServerID, failed *raft.AppendEntriesRequest) {
	if heartbeat := failed.PrevLogEntry == 0 && len(failed.Entries) == 0; heartbeat {
		return
	}
	since := time.Now()
	poll := time.NewTicker(readyPoll)
	defer poll.Stop()
	for t.replicatesTo(id, failed.Term) && !t.majority([]raft.Server{{ID: id}}, failed.Term, since) {
		select {
		case <-poll.C:
		case <-t.closed:
			return
		}
	}
}

// replicatesTo reports whether this member is the leader of the term, and the server is a member.
func (t *transport) replicatesTo(id raft.ServerID, term uint64) bool {
	if t.receiver.raft == nil {
		return false
	}
	node := t.receiver.raft.Load()
	return node != nil && node.State() == raft.Leader && node.CurrentTerm() == term &&
		slices.ContainsFunc(node.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}
