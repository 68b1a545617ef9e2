package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

// The leader polls the other members (peer_monitor.go), and logs their outages. In an outage, a
// member is either silent, which means that its polls fail, or it responds but lags behind the log.
// A change from one kind to the other is logged as a new outage.

// peerOutages holds the members that the leader has reported as unavailable, so that the start and
// the end of each outage are logged once.
type peerOutages map[raft.ServerID]outage

// outage describes an unavailable member.
type outage struct {
	since  time.Time
	silent bool // true if the member does not respond, false if it responds but lags
}

// update checks all members, logs the changes and returns the current outages. Only the leader may
// call it.
func (r peerOutages) update(n *Node, now time.Time) peerOutages {
	logger := n.config.Logger
	self := identity.ServerID(n.identity)
	next := peerOutages{}
	for _, server := range n.servers() {
		status := n.peerMonitor.status(server.ID)
		silent := status.pollsFail()
		hasResponded := !status.at.IsZero()
		polled := silent || hasResponded
		if server.ID == self || !polled {
			continue
		}

		before, wasDown := r[server.ID]
		isDown, pollErr := status.unavailable()
		switch {
		case wasDown && before.continues(isDown, silent):
			next[server.ID] = before
		case isDown && silent:
			next[server.ID] = outage{since: now, silent: true}
			logger.Warn("a member is not responding",
				"server", server.ID, "address", server.Address, "error", pollErr)
		case isDown:
			next[server.ID] = outage{since: now}
			logger.Warn("a member responds but is not replicating",
				"server", server.ID, "address", server.Address, "last_index", status.LastIndex)
		case wasDown:
			lasted := now.Sub(before.since).Round(time.Millisecond)
			logger.Info("a member has recovered",
				"server", server.ID, "address", server.Address, "after", lasted)
		}
	}
	return next
}

// continues reports whether the outage is still in progress, given whether the member is now
// unavailable and whether its last poll failed.
func (o outage) continues(unavailable, silent bool) bool {
	if unavailable {
		return silent == o.silent
	}
	return silent // its polls have only just begun to fail, which is not a recovery
}

// pollsFail reports whether the latest poll of the member failed.
func (s *peerStatus) pollsFail() bool { return !s.since.IsZero() }

// unavailable reports whether the member has been unresponsive or lagging for too long. It also
// returns the error of the last poll, if that failed.
func (s *peerStatus) unavailable() (bool, error) {
	if s.pollsFail() {
		return s.silent() > freshFor, s.err
	}
	seenLagging := s.log.behind(s.LastIndex, time.Now()) > followTimeout
	reportsLagging := s.Condition != nil && s.Condition.Behind > followTimeout
	return seenLagging || reportsLagging, nil
}
