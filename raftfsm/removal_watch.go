package raftfsm

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/internal/base/sleep"
)

// removedProblem is what a removed member reports about itself.
const removedProblem = "it was removed from the cluster: stop it, or restart it to rejoin"

// removalNotice replaces the sender's address in the request of notifyRemoved. An address never
// contains a space.
const removalNotice = "you were removed"

// notifyRemoved tells a server, in the background, that it was responding when the entry at index
// removed it. The entry itself does not show that, because a frozen process finds it in its socket
// buffer later.
//
// The notice is an AppendEntries request of term 0, which raft rejects as stale in every version.
func (t *transport) notifyRemoved(s raft.Server, index uint64) {
	notice := &raft.AppendEntriesRequest{RPCHeader: t.header(), PrevLogEntry: index}
	notice.Addr = []byte(removalNotice)
	t.spawn(func() { _ = t.AppendEntries(s.ID, s.Address, notice, &raft.AppendEntriesResponse{}) }) // if it is lost, the server counts as unresponsive
}

// RemovedWhileUnresponsive reports whether this member is removed, and has not been notified that
// it was responding at the time. Unlike Status, it never waits for the state's lock.
func (n *Node) RemovedWhileUnresponsive() bool {
	return n.removed.Load() && n.transport.receiver.notifiedOf.Load() == 0
}

// watchRemoval keeps n.removed current until ctx is done. A server that is joining does not count
// as removed, and neither does one that hears from a leader: it may be replaying its own earlier
// removal.
func (n *Node) watchRemoval(ctx context.Context) {
	wasMember := false
	for {
		last := n.raft.LastIndex() // read first, so that the configuration is at least as recent
		listed := slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return s.ID == n.peerMonitor.self })
		if removal := n.transport.receiver.notifiedOf.Load(); listed && last > removal { // it has rejoined
			n.transport.receiver.notifiedOf.CompareAndSwap(removal, 0)
		}
		wasMember = wasMember || listed || n.transport.receiver.notifiedOf.Load() != 0 // it may have been listed only between two rounds
		_, leader := n.raft.LeaderWithID()
		removed := wasMember && leader == "" && !n.listedInNewest(listed)
		if was := n.removed.Swap(removed); removed && !was {
			n.config.Logger.Warn("this member was removed from the cluster: stop it, or restart it to rejoin")
		}
		if sleep.For(ctx, aligned.Next(peerPollInterval)) != nil {
			return
		}
	}
}

// listedInNewest reports whether this member is in the configuration of the most recent log, among
// its own and the voters'. listed is the answer for its own log, which lacks the removal if the
// member was unreachable at the time.
func (n *Node) listedInNewest(listed bool) bool {
	newest := rank{term: n.lastTerm(), index: n.raft.LastIndex()}
	for _, v := range n.voterPolls.all() {
		if len(v.members) > 0 && v.log.above(newest) {
			newest = v.log
			listed = slices.Contains(v.members, string(n.peerMonitor.self))
		}
	}
	return listed
}
