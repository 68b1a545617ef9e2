package raftfsm

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

// Release removes members that are leaving permanently, given by their node IDs. They are demoted
// immediately, in the given order, and serve requests as standbys until they stop. They are then
// removed. If this member is among them, it first transfers leadership to a voter that stays.
//
// The caller must call Release repeatedly, each time with the full list. A member that is no longer
// listed may be promoted again.
//
// Release returns ErrMajority if the remaining voters currently have no reachable majority, and a
// *NotLeaderError if this member is not the leader.
func (n *Node) Release(ctx context.Context, nodeIDs []string) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	c, err := n.leaderConfiguration()
	if err != nil {
		return err
	}
	n.releasing.Store(&nodeIDs)
	var leaving []raft.Server
	for _, id := range nodeIDs {
		if s, err := findMember(c, id); err == nil {
			leaving = append(leaving, s)
		}
	}
	if len(leaving) == 0 {
		return nil
	}
	n.peerMonitor.refresh(ctx, c.Servers)
	if slices.Contains(nodeIDs, n.identity.NodeID) {
		return n.transferToRemaining(ctx, c, nodeIDs)
	}
	for _, s := range leaving {
		if err := n.release(s); err != nil {
			return err
		}
	}
	return nil
}

// release demotes a leaving voter, or removes a leaving standby that has stopped responding. The
// caller must hold n.membershipMu.
func (n *Node) release(s raft.Server) error {
	status := n.peerMonitor.status(s.ID)
	c, err := n.leaderConfiguration() // the previous step may have changed the configuration
	if err != nil {
		return err
	}
	log := n.config.Logger.With("server", s.ID, "address", s.Address)
	switch {
	case s.Suffrage == raft.Voter:
		if err := n.checkQuorumWithout(c, s.ID); err != nil {
			return err
		}
		if err := n.awaitChange(n.raft.DemoteVoter(s.ID, 0, changeTimeout)); err != nil {
			return err
		}
		log.Info("demoted a member that is leaving permanently")
	case status.silent() > freshFor:
		if err := n.awaitChange(n.raft.RemoveServer(s.ID, 0, changeTimeout)); err != nil {
			return err
		}
		log.Info("removed a member that has left permanently")
	}
	return nil
}

// transferToRemaining transfers leadership to a healthy voter that is not leaving.
func (n *Node) transferToRemaining(ctx context.Context, c raft.Configuration, nodeIDs []string) error {
	staying := slices.DeleteFunc(n.otherVoters(c.Servers), func(s raft.Server) bool {
		return slices.Contains(nodeIDs, identity.NodeOf(s.ID))
	})
	if len(staying) == 0 || n.awaitHealthy(ctx, staying) != nil {
		if n.raft.State() != raft.Leader {
			return n.leaderError()
		}
		return fmt.Errorf("%w: the leader %s is leaving, and no remaining voter is healthy", ErrMajority, n.identity.NodeID)
	}
	if err := n.handOver(ctx, n.preferred(staying)); err != nil {
		return n.transferError(err)
	}
	return n.leaderError()
}

// mayPromote reports whether a member may become a voter. A member that is leaving may not.
func (n *Node) mayPromote(id raft.ServerID) bool {
	nodeIDs := n.releasing.Load()
	return nodeIDs == nil || !slices.Contains(*nodeIDs, identity.NodeOf(id))
}
