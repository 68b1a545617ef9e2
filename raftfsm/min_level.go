package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/task"
)

// No cluster serves below task.MinLevel, the feature level of the previous release. A state is
// below it while its cluster is new, and when an earlier release has stored it.
//
// The leader commits the raise as a log entry before it serves. Raising each state when its
// directory opens would be unsound: members that stopped at different entries would apply the same
// entries under different rules.
//
// A member that allows less than task.MinLevel would stop at that entry. So that an upgrade that
// skips a release cannot take a running cluster down, this version stops instead:
//
//	the other members             outcome
//	all that respond allow it     the leader raises the level, once a majority has responded
//	one that responds does not    this member stops, and the others continue

// reportsTimeout is how long the leader of a new cluster waits for all members to report their
// feature levels, so that the first request is served at the highest level.
const reportsTimeout = 5 * time.Second

// errBelowMinLevel makes a new leader try again to reach task.MinLevel.
var errBelowMinLevel = errors.New("the feature level cannot be raised yet")

// CheckPeerLevel returns an error with advice if this version cannot share a cluster with a server.
// allowed is the highest feature level that the server supports and allows.
func CheckPeerLevel(nodeID, version string, allowed uint32) error {
	if allowed >= task.MinLevel {
		return nil
	}
	return fmt.Errorf(
		"member %s (version %s) allows only feature level %d, and this version requires %d: "+
			"first run %s on every member, without a lower --max-feature-level, "+
			"or stop all members before you start this version",
		nodeID, version, allowed, task.MinLevel, task.MinLevelRelease)
}

// FeatureLevel returns the cluster's feature level in this member's state.
func (n *Node) FeatureLevel() uint32 { return n.replica.level() }

func (r *replica) belowMinLevel() bool { return r.level() < task.MinLevel }

// stopIfPeerIsTooOld is called with each response to a poll. Once the state has reached
// task.MinLevel, it is the peer that must stop.
func (n *Node) stopIfPeerIsTooOld(peer Description) {
	err := CheckPeerLevel(peer.NodeID, peer.Version, peer.FeatureLevel)
	if err != nil && n.replica.belowMinLevel() {
		n.fatal.fail("upgrade", err)
	}
}

// prepareMinLevel returns nil if a new leader may propose the raise to task.MinLevel. It completes
// a rewind of the cluster's time first, because the state would refuse the raise.
func (l *leadership) prepareMinLevel(ctx context.Context) error {
	if l.isNew() {
		l.leveler.awaitReports(ctx, reportsTimeout)
	} else {
		l.leveler.peerMonitor.refresh(ctx, l.leveler.servers())
	}
	if l.fatal.get() != nil || !l.leveler.majorityHasReported() {
		return errBelowMinLevel
	}
	return l.rewinder.completeEarly(ctx)
}

// awaitReports polls the members until all have reported their levels, for at most the given time.
func (l *leveler) awaitReports(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for {
		l.peerMonitor.refresh(ctx, l.servers())
		if l.commonLevel() > 0 || sleep.For(ctx, readyPoll) != nil {
			return
		}
	}
}

// majorityHasReported reports whether a majority of the voters has recently allowed task.MinLevel.
// Their votes in the election do not show that.
func (l *leveler) majorityHasReported() bool {
	voters := votersOf(l.servers())
	reported := 0
	for _, voter := range voters {
		status := l.peerMonitor.status(voter.ID)
		if voter.ID == l.self || (status.err == nil && status.FeatureLevel >= task.MinLevel) {
			reported++
		}
	}
	return reported > len(voters)/2
}
