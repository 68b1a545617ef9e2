package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

const (
	// deadAfter is how long a voter must be unresponsive before it may be removed in favor of a replacement. It is longer than
	// a machine takes to reboot.
	deadAfter = 10 * time.Minute
	// minVoters is the number of voters that must remain after a dead voter is removed.
	minVoters = 3
)

// deadVoterReaper removes a dead voter once a new member has replaced it. Otherwise the dead voter would count toward the size of the
// quorum forever. The map holds the time at which each member joined. The time is zero for a member that joined before the current
// leadership began, or that has already replaced a voter.
//
// Each new member replaces at most one voter, which must have been unresponsive when the new member joined. All other voters must be
// healthy, and at least minVoters must remain. The cluster therefore never shrinks, and members are not removed merely because they are
// down or partitioned together with others.
type deadVoterReaper map[raft.ServerID]time.Time

// update records new members, removes a dead voter if the conditions are met, and returns the updated map. Only the leader may call it. The
// receiver is nil on the first call of a leadership.
func (t deadVoterReaper) update(n *Node, now time.Time) deadVoterReaper {
	first := t == nil
	next := deadVoterReaper{}
	servers := n.servers()
	for _, s := range servers {
		switch joined, known := t[s.ID]; {
		case known:
			next[s.ID] = joined
		case first:
			next[s.ID] = time.Time{}
		default:
			next[s.ID] = now
		}
	}
	for _, s := range votersOf(servers) {
		silent := n.peerMonitor.status(s.ID)
		if s.ID == identity.ServerID(n.identity) || silent.silent() < deadAfter {
			continue
		}
		if by, ok := next.replacement(n, servers, s, silent.since); ok {
			next.retire(n, s, by)
			break // the next update sees the new configuration
		}
	}
	return next
}

// replacement returns a healthy member that joined after the dead voter stopped responding, which was at the time since. ok is false if
// there is no such member, or if the cluster cannot safely lose the dead voter.
func (t deadVoterReaper) replacement(n *Node, servers []raft.Server, dead raft.Server, since time.Time) (by raft.ServerID, ok bool) {
	last, left := n.raft.LastIndex(), 0
	for _, s := range servers {
		if s.ID == dead.ID {
			continue
		}
		status := n.peerMonitor.status(s.ID)
		healthy := s.ID == identity.ServerID(n.identity) || status.healthy(n.config.Raft.HeartbeatTimeout, last)
		joined := healthy && !status.Held && t[s.ID].After(since)
		if joined {
			by, ok = s.ID, true
		}
		switch {
		case s.Suffrage != raft.Voter && !joined:
		case !healthy:
			return "", false
		default:
			left++
		}
	}
	return by, ok && left >= minVoters
}

// retire removes a dead voter from the cluster. by is the member that has replaced it.
func (t deadVoterReaper) retire(n *Node, dead raft.Server, by raft.ServerID) {
	if !n.membershipMu.TryLock() { // another membership change is in progress; the next update reevaluates
		return
	}
	defer n.membershipMu.Unlock()
	f := n.raft.GetConfiguration()
	if f.Error() != nil || n.checkQuorumWithout(f.Configuration(), dead.ID) != nil {
		return
	}
	log := n.config.Logger.With("server", dead.ID, "address", dead.Address, "in_its_place", by)
	if err := n.raft.RemoveServer(dead.ID, 0, changeTimeout).Error(); err != nil {
		log.Warn("cannot remove a dead member from the cluster; retrying", "error", err)
		return
	}
	t[by] = time.Time{} // a new member replaces only one voter
	log.Warn("a dead member was replaced and removed from the cluster")
}
