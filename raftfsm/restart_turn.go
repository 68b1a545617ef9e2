package raftfsm

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/task"
)

// ClaimRestart returns nil if this member may now restart to repair itself: no other voter is about
// to, and the others are a healthy quorum; see CheckQuorumWithoutSelf. The caller must then stop the
// node, because the claim keeps the others waiting.
//
// A member publishes its claim before it looks at the others', so of two that claim at once, at
// least one sees the other. The one with the higher ID withdraws (Burns and Lynch, "Bounds on Shared
// Memory for Mutual Exclusion", 1993).
func (n *Node) ClaimRestart(ctx context.Context) (err error) {
	n.restarting.Store(true)
	defer func() { n.restarting.Store(err == nil) }()

	deadline := time.Now().Add(preconditionTimeout)
	for rival := n.otherClaim(ctx); rival != ""; rival = n.otherClaim(ctx) {
		yields := rival < identity.ServerID(n.identity) || time.Now().After(deadline)
		if yields || sleep.For(ctx, preconditionPoll) != nil {
			return fmt.Errorf("%s restarts first", identity.NodeOf(rival))
		}
	}
	return n.CheckQuorumWithoutSelf(ctx)
}

// Retire tells the other members that this one is about to stop, so that none of them counts on it
// when it decides whether it may restart.
func (n *Node) Retire() { n.retiring.Store(true) }

// otherClaim returns the lowest ID among the other voters that claim a restart, or "" if none does.
func (n *Node) otherClaim(ctx context.Context) (lowest raft.ServerID) {
	for _, voter := range n.otherVoters(n.servers()) {
		peer, err := n.peerMonitor.describe(ctx, string(voter.Address))
		claims := err == nil && peer.Condition != nil && peer.Condition.Restarting
		if claims && (lowest == "" || voter.ID < lowest) {
			lowest = voter.ID
		}
	}
	return lowest
}

// dropState frees the state of a node that has stopped for a restart. Timers refer to the node for a
// few more seconds, and the process is about to load a state that may not fit in memory twice.
func (n *Node) dropState() {
	n.replica.mu.Lock()
	defer n.replica.mu.Unlock()
	n.replica.machine = task.NewMachine()
}

// HoldLog keeps the log's current entries from being compacted until release is called, unless the
// log outgrows 1 GiB.
func (n *Node) HoldLog() (release func()) {
	unpin := n.compactor.hold(n.store.Position().Index)
	return func() { unpin(false /* linger */) }
}

// FirstIndex returns the index of the oldest entry in the log, or 0 if the log is empty.
func (n *Node) FirstIndex() (uint64, error) { return n.log.FirstIndex() }
