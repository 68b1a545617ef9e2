package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

const (
	// preconditionTimeout is how long a change of the leader or the members waits for its
	// preconditions. It covers a member that has just started, or whose leader has just been
	// elected.
	preconditionTimeout = 2 * time.Second
	// preconditionPoll is how often such a change requests the status of a member that is not
	// healthy.
	preconditionPoll = 100 * time.Millisecond
)

// health returns why a member is not healthy, or nil if it responds, hears from the leader and has
// applied the log. last is the leader's last log index. This is the only definition of a healthy
// member: lists, metrics, promotions and leadership transfers all use it.
//
// Both the leader's and the member's own lagTracker must agree. Only the member knows that it has
// restarted since the previous poll, and the report of an older version is more lenient.
func (s *peerStatus) health(heartbeat time.Duration, last uint64) error {
	switch {
	case s.err != nil:
		return s.err
	case s.LastContact < 0 || s.LastContact > 2*heartbeat:
		return errors.New("it does not hear from the leader")
	case s.LastIndex+maxTrailing >= last && s.applied.keepsUp(s.progress, s.at) && (s.Condition == nil || s.Condition.Follows):
		return nil
	case s.progress >= last:
		return errors.New("it was catching up a moment ago")
	}
	return fmt.Errorf("it is catching up, and has applied %d of %d entries", s.progress, last)
}

// healthOf returns why another member is not healthy, or nil. Only the leader knows that.
func (n *Node) healthOf(id raft.ServerID) error {
	status := n.peerMonitor.status(id)
	return status.health(n.config.Raft.HeartbeatTimeout, n.raft.LastIndex())
}

// awaitHealthy polls the servers until one of them is healthy. After preconditionTimeout, it
// returns what is wrong with each.
func (n *Node) awaitHealthy(ctx context.Context, servers []raft.Server) error {
	for deadline := time.Now().Add(preconditionTimeout); ; {
		var problems []string
		for _, s := range servers {
			err := n.healthOf(s.ID)
			if err == nil {
				return nil
			}
			problems = append(problems, fmt.Sprintf("%s is not healthy: %s", identity.NodeOf(s.ID), err))
		}
		if n.raft.State() != raft.Leader {
			return raft.ErrNotLeader
		}
		if time.Now().After(deadline) || !sleep(ctx, preconditionPoll) {
			return errors.New(strings.Join(problems, "; "))
		}
		n.peerMonitor.refresh(ctx, servers)
	}
}

// awaitReplicated waits until at least enough of the servers have acknowledged, after the call
// began, that they have all entries that this leader had then. Unlike a polled status, this shows
// that replication works at this moment. It returns those servers and, if they are too few after
// preconditionTimeout, an error that names the others.
func (n *Node) awaitReplicated(ctx context.Context, servers []raft.Server, enough int) (current []raft.Server, err error) {
	began := time.Now()
	term := n.raft.CurrentTerm()
	last := n.raft.LastIndex()
	ctx, cancel := context.WithTimeout(ctx, preconditionTimeout)
	defer cancel()
	n.transport.awaitingAcks.Add(1)
	defer n.transport.awaitingAcks.Add(-1)
	lags := func(s raft.Server) bool {
		at, index, _ := n.transport.lastAccepted(s.ID)
		return s.ID != identity.ServerID(n.identity) && (at.Before(began) || index < last)
	}
	pollUntil(ctx, func() bool {
		current = slices.DeleteFunc(slices.Clone(servers), lags)
		return len(current) >= enough || !n.leads(term)
	})
	switch {
	case !n.leads(term):
		return nil, raft.ErrNotLeader
	case len(current) >= enough:
		return current, nil
	}
	var lagging []string
	for _, s := range servers {
		if !slices.Contains(current, s) {
			lagging = append(lagging, identity.NodeOf(s.ID))
		}
	}
	return current, fmt.Errorf("%s did not acknowledge the latest entries within %s", strings.Join(lagging, ", "), preconditionTimeout)
}
