package raftfsm

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
)

// removedProblem is what a removed member reports about itself.
const removedProblem = "it was removed from the cluster: stop it, or restart it to rejoin"

// watchRemoval keeps n.removed current until ctx is done. A server that is joining does not count as removed, and neither does one that
// hears from a leader: it may be replaying its own earlier removal.
func (n *Node) watchRemoval(ctx context.Context) {
	wasMember := false
	for {
		listed := slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return s.ID == n.peerMonitor.self })
		wasMember = wasMember || listed
		_, leader := n.raft.LeaderWithID()
		removed := wasMember && leader == "" && !n.listedInNewest(listed)
		if was := n.removed.Swap(removed); removed && !was {
			n.config.Logger.Warn("this member was removed from the cluster: stop it, or restart it to rejoin")
		}
		if !sleep(ctx, aligned.Next(peerPollInterval)) {
			return
		}
	}
}

// listedInNewest reports whether this member is in the configuration of the most recent log, among its own and the voters'. listed is the
// answer for its own log, which lacks the removal if the member was unreachable at the time.
func (n *Node) listedInNewest(listed bool) bool {
	newest := rank{term: n.lastTerm(), index: n.raft.LastIndex()}
	for _, v := range n.voterPolls.all() {
		if len(v.members) > 0 && v.log.above(newest) {
			newest, listed = v.log, slices.Contains(v.members, string(n.peerMonitor.self))
		}
	}
	return listed
}
