package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/identity"
)

// Before the leader transfers leadership or changes the members, it checks the members that the
// cluster will depend on. This file has the two kinds of evidence:
//
//   - A member is healthy if its last polled status (peer_monitor.go) shows that it keeps up.
//   - A member is up to date if it has just acknowledged all of the leader's entries.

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
// The member must keep up both by the leader's measurement (s.applied) and by its own report
// (Condition.Follows). Only the member knows that it has restarted since the previous poll.
func (s *peerStatus) health(heartbeat time.Duration, last uint64) error {
	if s.err != nil {
		return s.err
	}
	if !hearsLeader(s.LastContact, heartbeat) {
		return errors.New("it does not hear from the leader")
	}

	nearEndOfLog := s.LastIndex+maxTrailing >= last
	followsByOwnReport := s.Condition == nil || s.Condition.Follows
	if nearEndOfLog && s.applied.keepsUp(s.progress, s.at) && followsByOwnReport {
		return nil
	}

	if s.progress >= last {
		return errors.New("it was catching up a moment ago")
	}
	return fmt.Errorf("it is catching up, and has applied %d of %d entries", s.progress, last)
}

// hearsLeader reports whether a member's last contact with the leader is at most two heartbeat
// timeouts old. lastContact is negative if there has been none.
func hearsLeader(lastContact, heartbeat time.Duration) bool {
	return lastContact >= 0 && lastContact <= 2*heartbeat
}

// healthOf returns why another member is not healthy, or nil. Only the leader knows that.
func (n *Node) healthOf(id raft.ServerID) error {
	status := n.peerMonitor.status(id)
	return status.health(n.config.Raft.HeartbeatTimeout, n.raft.LastIndex())
}

// awaitHealthy polls the servers until one of them is healthy. After preconditionTimeout, it
// returns what is wrong with each.
func (n *Node) awaitHealthy(ctx context.Context, servers []raft.Server) error {
	deadline := time.Now().Add(preconditionTimeout)
	for {
		var problems []string
		for _, server := range servers {
			err := n.healthOf(server.ID)
			if err == nil {
				return nil
			}
			problem := fmt.Sprintf("%s is not healthy: %s", identity.NodeOf(server.ID), err)
			problems = append(problems, problem)
		}

		if n.raft.State() != raft.Leader {
			return raft.ErrNotLeader
		}
		if time.Now().After(deadline) || sleep.For(ctx, preconditionPoll) != nil {
			return errors.New(strings.Join(problems, "; "))
		}
		n.peerMonitor.refresh(ctx, servers)
	}
}

// awaitReplicated waits until at least enough of the servers are up to date: they have
// acknowledged, after the call began, that they have all entries that this leader had then. Unlike
// a polled status, this shows that replication works at this moment.
//
// It returns those servers and, if they are too few after preconditionTimeout, an error that names
// the others.
func (n *Node) awaitReplicated(
	ctx context.Context, servers []raft.Server, enough int,
) (upToDate []raft.Server, err error) {
	began := time.Now()
	term := n.raft.CurrentTerm()
	last := n.raft.LastIndex()
	ctx, cancel := context.WithTimeout(ctx, preconditionTimeout)
	defer cancel()

	// Make idle followers acknowledge more often; see transport.lastAccepted.
	n.transport.awaitingAcks.Add(1)
	defer n.transport.awaitingAcks.Add(-1)

	lags := func(server raft.Server) bool {
		if n.isSelf(server.ID) {
			return false
		}
		acceptedAt, index, _ := n.transport.lastAccepted(server.ID)
		return acceptedAt.Before(began) || index < last
	}
	pollUntil(ctx, func() bool {
		upToDate = slices.DeleteFunc(slices.Clone(servers), lags)
		return len(upToDate) >= enough || !n.leads(term)
	})
	if !n.leads(term) {
		return nil, raft.ErrNotLeader
	}
	if len(upToDate) >= enough {
		return upToDate, nil
	}

	var lagging []string
	for _, server := range servers {
		if !slices.Contains(upToDate, server) {
			lagging = append(lagging, identity.NodeOf(server.ID))
		}
	}
	return upToDate, fmt.Errorf("%s did not acknowledge the latest entries within %s",
		strings.Join(lagging, ", "), preconditionTimeout)
}
