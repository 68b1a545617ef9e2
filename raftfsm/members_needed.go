package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

// CheckQuorumWithoutSelf tells a member that wants to stop whether the cluster needs it. It returns
// ErrMajority if the healthy voters other than this member are not a quorum. It polls them, so it
// works on any member. It returns nil on a standby, which has no vote, and in a cluster of one or
// two voters, where waiting would not help.
func (n *Node) CheckQuorumWithoutSelf(ctx context.Context) error {
	voters := votersOf(n.servers())
	others := n.otherVoters(voters)
	if len(others) == len(voters) {
		return nil // this member is a standby
	}
	quorum := len(voters)/2 + 1
	if len(others) < quorum {
		return nil // the others are not a quorum even if they are all healthy
	}

	unhealthy := n.pollUnhealthy(ctx, others)
	healthy := len(others) - len(unhealthy)
	if healthy < quorum {
		return fmt.Errorf("%w: without %s, %d of %d voters would be healthy (not %s)",
			ErrMajority, n.identity.NodeID, healthy, len(voters), strings.Join(unhealthy, ", "))
	}
	return nil
}

// pollUnhealthy polls the servers concurrently, and returns the node IDs of those that do not
// follow the leader.
func (n *Node) pollUnhealthy(ctx context.Context, servers []raft.Server) []string {
	nodeIDs := make([]string, len(servers)) // one slot for each poll, so that no lock is needed
	var polls sync.WaitGroup
	for i, server := range servers {
		polls.Go(func() {
			if !n.followsLeader(ctx, server) {
				nodeIDs[i] = identity.NodeOf(server.ID)
			}
		})
	}
	polls.Wait()
	return slices.DeleteFunc(nodeIDs, func(id string) bool { return id == "" })
}

// followsLeader reports whether another member responds, is the leader or keeps up with it, and is
// not about to restart.
func (n *Node) followsLeader(ctx context.Context, server raft.Server) bool {
	peer, err := n.peerMonitor.describe(ctx, string(server.Address))
	switch {
	case err != nil:
		return false
	case peer.ServerID != string(server.ID):
		return false // another server responds at its address
	case !hearsLeader(peer.LastContact, n.config.Raft.HeartbeatTimeout):
		return false
	case peer.Condition == nil:
		return true
	}
	return peer.Condition.Follows && !peer.Condition.Restarting
}
