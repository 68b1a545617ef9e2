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

// CheckQuorumWithoutSelf returns ErrMajority if the healthy voters other than this member are not a
// quorum. It polls them, so it works on any member. It returns nil on a standby, and in a cluster
// of one or two voters, where waiting would not help.
func (n *Node) CheckQuorumWithoutSelf(ctx context.Context) error {
	voters := votersOf(n.servers())
	self := identity.ServerID(n.identity)
	others := slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool { return s.ID == self })
	quorum := len(voters)/2 + 1
	if len(others) == len(voters) || len(others) < quorum {
		return nil
	}
	unhealthy := make([]string, len(others))
	var polls sync.WaitGroup
	for i, s := range others {
		polls.Go(func() {
			if !n.followsLeader(ctx, s) {
				unhealthy[i] = identity.NodeOf(s.ID)
			}
		})
	}
	polls.Wait()
	unhealthy = slices.DeleteFunc(unhealthy, func(id string) bool { return id == "" })
	if healthy := len(others) - len(unhealthy); healthy < quorum {
		return fmt.Errorf("%w: without %s, %d of %d voters would be healthy (not %s)",
			ErrMajority, n.identity.NodeID, healthy, len(voters), strings.Join(unhealthy, ", "))
	}
	return nil
}

// followsLeader reports whether another member responds, is the leader or keeps up with it, and is
// not about to restart.
func (n *Node) followsLeader(ctx context.Context, s raft.Server) bool {
	peer, err := n.peerMonitor.describe(ctx, string(s.Address))
	return err == nil && peer.ServerID == string(s.ID) && peer.LastContact >= 0 && peer.LastContact <= 2*n.config.Raft.HeartbeatTimeout &&
		(peer.Condition == nil || (peer.Condition.Follows && !peer.Condition.Restarting))
}
