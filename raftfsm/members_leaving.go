package raftfsm

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

// Release removes members that are leaving permanently, given by their node IDs. They are demoted
// immediately, in the given order, and serve requests as standbys (members without a vote) until
// they stop. They are then removed. If this member is among them, it first transfers leadership to
// a voter that stays.
//
// The caller must call Release repeatedly, each time with the full list. A member that is no longer
// listed may be promoted again.
//
// Release returns ErrMajority if the remaining voters currently have no reachable majority, and a
// *NotLeaderError if this member is not the leader.
func (n *Node) Release(ctx context.Context, nodeIDs []string) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	configuration, err := n.leaderConfiguration()
	if err != nil {
		return err
	}
	n.releasing.Store(&nodeIDs) // see mayPromote

	var leaving []raft.Server // the listed nodes that are still members
	for _, id := range nodeIDs {
		if server, err := findMember(configuration, id); err == nil {
			leaving = append(leaving, server)
		}
	}
	if len(leaving) == 0 {
		return nil
	}

	n.peerMonitor.refresh(ctx, configuration.Servers)
	if slices.Contains(nodeIDs, n.identity.NodeID) {
		return n.transferToRemaining(ctx, configuration, nodeIDs)
	}
	for _, server := range leaving {
		if err := n.release(server); err != nil {
			return err
		}
	}
	return nil
}

// release demotes a leaving voter, or removes a leaving standby that has not responded for
// freshFor, the time for which a status response stays valid. The caller must hold n.membershipMu.
func (n *Node) release(server raft.Server) error {
	status := n.peerMonitor.status(server.ID)
	configuration, err := n.leaderConfiguration() // the previous step may have changed it
	if err != nil {
		return err
	}
	logger := n.config.Logger.With("server", server.ID, "address", server.Address)

	switch {
	case server.Suffrage == raft.Voter:
		if err := n.checkQuorumWithout(configuration, server.ID); err != nil {
			return err
		}
		demotion := n.raft.DemoteVoter(server.ID, anyConfiguration, changeTimeout)
		if err := n.awaitChange(demotion); err != nil {
			return err
		}
		logger.Info("demoted a member that is leaving permanently")

	case status.silent() > freshFor:
		removal := n.raft.RemoveServer(server.ID, anyConfiguration, changeTimeout)
		if err := n.awaitChange(removal); err != nil {
			return err
		}
		logger.Info("removed a member that has left permanently")
	}
	return nil
}

// transferToRemaining transfers leadership to a healthy voter that is not among the leaving nodes.
// After a transfer it returns a *NotLeaderError, so that the caller continues on the new leader.
func (n *Node) transferToRemaining(
	ctx context.Context, configuration raft.Configuration, leaving []string,
) error {
	leaves := func(voter raft.Server) bool {
		return slices.Contains(leaving, identity.NodeOf(voter.ID))
	}
	staying := slices.DeleteFunc(n.otherVoters(configuration.Servers), leaves)

	hasSuccessor := len(staying) > 0 && n.awaitHealthy(ctx, staying) == nil
	if !hasSuccessor {
		if n.raft.State() != raft.Leader {
			return n.leaderError()
		}
		return fmt.Errorf("%w: the leader %s is leaving, and no remaining voter is healthy",
			ErrMajority, n.identity.NodeID)
	}

	if err := n.handOver(ctx, n.preferred(staying)); err != nil {
		return n.transferError(err)
	}
	return n.leaderError()
}

// mayPromote reports whether a member may become a voter. A member that is leaving may not.
func (n *Node) mayPromote(id raft.ServerID) bool {
	leaving := n.releasing.Load()
	return leaving == nil || !slices.Contains(*leaving, identity.NodeOf(id))
}
