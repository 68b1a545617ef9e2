package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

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
	next := peerOutages{}
	for _, s := range n.servers() {
		status := n.peerMonitor.status(s.ID)
		if s.ID == identity.ServerID(n.identity) || (status.at.IsZero() && status.since.IsZero()) { // this member, or not polled yet
			continue
		}
		before, wasDown := r[s.ID]
		isDown, why := status.unavailable()
		switch {
		case wasDown && ((isDown && status.since.IsZero() == !before.silent) || (!isDown && !status.since.IsZero())):
			next[s.ID] = before
		case isDown && !status.since.IsZero():
			next[s.ID] = outage{since: now, silent: true}
			n.config.Logger.Warn("a member is not responding", "server", s.ID, "address", s.Address, "error", why)
		case isDown:
			next[s.ID] = outage{since: now}
			n.config.Logger.Warn("a member responds but is not replicating",
				"server", s.ID, "address", s.Address, "last_index", status.LastIndex)
		case wasDown:
			n.config.Logger.Info("a member has recovered", "server", s.ID, "address", s.Address, "after", now.Sub(before.since).Round(time.Millisecond))
		}
	}
	return next
}

// unavailable reports whether the member has been unresponsive or lagging for too long. It also
// returns the error of the last poll, if that failed.
func (s *peerStatus) unavailable() (bool, error) {
	if !s.since.IsZero() {
		return s.silent() > freshFor, s.err
	}
	return s.log.behind(s.LastIndex, time.Now()) > followTimeout || (s.Condition != nil && s.Condition.Behind > followTimeout), nil
}
