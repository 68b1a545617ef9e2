package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// deadAfter is how long a voter must be unresponsive before it may be removed in favor of a
	// replacement. It is longer than a machine takes to reboot.
	deadAfter = 10 * time.Minute
	// minVoters is the number of voters that must remain after a dead voter is removed and its
	// replacement is promoted.
	minVoters = 3
)

// reapDeadVoter removes a dead voter if the cluster has a replacement. Otherwise the dead voter
// would count toward the size of the quorum forever. Only the leader may call it.
//
// The decision depends only on the current membership and health, so the order of joins, failures
// and elections does not matter.
func (n *Node) reapDeadVoter() {
	if !n.membershipMu.TryLock() { // another membership change is in progress; the next call reevaluates
		return
	}
	defer n.membershipMu.Unlock()
	c := n.raft.GetConfiguration().Configuration()
	dead, ok := n.deadVoter(votersOf(c.Servers))
	if !ok || !n.hasReplacement(c.Servers) || n.checkQuorumWithout(c, dead.ID) != nil {
		return
	}
	log := n.config.Logger.With("server", dead.ID, "address", dead.Address)
	if err := n.raft.RemoveServer(dead.ID, 0, changeTimeout).Error(); err != nil {
		log.Warn("cannot remove a dead member from the cluster; retrying", "error", err)
		return
	}
	log.Warn("a dead member was replaced and removed from the cluster")
}

// deadVoter returns the voter that has been silent longest, if that is at least deadAfter and no
// other voter can call it. It returns none while a voter is neither dead nor healthy, because that
// failure may still be unfolding.
func (n *Node) deadVoter(voters []raft.Server) (dead raft.Server, ok bool) {
	polls := n.voterPolls.all()
	for _, v := range n.otherVoters(voters) {
		switch silent := polls[v.ID].silent; {
		case silent < deadAfter && n.healthOf(v.ID) != nil:
			return dead, false
		case silent >= deadAfter && silent > polls[dead.ID].silent:
			dead = v
			ok = true
		}
	}
	if ok {
		callers, _ := n.reachability(voters).callers(dead.ID)
		ok = callers == 0
	}
	return dead, ok
}

// hasReplacement reports whether the cluster has a member to spare.
func (n *Node) hasReplacement(servers []raft.Server) bool {
	standby := false
	for _, s := range servers {
		standby = standby || (s.Suffrage != raft.Voter && !(pilot{n}).held(s.ID))
	}
	return hasSpare(len(votersOf(servers)), n.config.MaxVoters, standby)
}

// hasSpare reports whether a cluster can lose a voter and still tolerate as many failures as it was
// built for. standby reports whether a standby is ready for promotion.
//
// The spare member is either that standby, which waits for a voter's place, or the voter that makes
// their number even, because 2n voters tolerate no more failures than 2n-1. An even number that
// equals maxVoters is deliberate.
func hasSpare(voters, maxVoters int, standby bool) bool {
	if standby { // if there is room for it, it is promoted first
		return voters >= maxVoters && max(voters-1, maxVoters) >= minVoters
	}
	return voters%2 == 0 && voters != maxVoters && voters > minVoters
}
