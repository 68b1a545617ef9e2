package access

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/members"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A member that is cut off from the leader cannot learn of revocations, so it trusts its token
// records only for a limited time.
//
// Invariant: a follower that is not stale has applied every revocation that was acknowledged more
// than maxStaleness ago. Raft heartbeats would not prove that, because a follower receives them
// even when it is far behind.
const (
	maxStaleness = 10 * time.Second
	syncEvery    = 2 * time.Second
)

// freshness is how current the token records must be for a request.
type freshness uint8

const (
	recent    freshness = iota // no older than maxStaleness
	lastKnown                  // any age
)

// freshnessFor exempts the member's status, which operators need most when there is no leader. It
// contains no task data.
func freshnessFor(method string) freshness {
	if method == pb.ClusterService_GetStatus_FullMethodName {
		return lastKnown
	}
	return recent
}

var errStale = fault.Unavailable("not_leader",
	"this member cannot verify tokens because it is not in sync with a leader: try another member, or use the bootstrap token")

// stale reports whether this member may have missed a revocation for longer than maxStaleness.
func (g *Guard) stale() bool {
	if g.cfg.Node.Serving() {
		return false
	}
	at := g.synchronized.Load()
	return at == nil || g.cfg.Now().Sub(*at) > maxStaleness
}

// synchronize waits until this member has applied everything that was acknowledged before the call.
// It waits out a leader election.
func (g *Guard) synchronize(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, members.LeaderPatience)
	defer cancel()
	for {
		start := g.cfg.Now()
		if g.cfg.Node.Serving() || (g.cfg.Node.OtherLeader() != "" && g.cfg.CatchUp(ctx) == nil) {
			g.synchronized.Store(&start)
			return nil
		}
		select {
		case <-ctx.Done():
			return errStale
		case <-time.After(members.LeaderPoll):
		}
	}
}

// keepSynchronized synchronizes in the background, so that requests rarely have to.
func (g *Guard) keepSynchronized(ctx context.Context) {
	tick := time.NewTicker(syncEvery)
	defer tick.Stop()
	for {
		_ = g.synchronize(ctx) // requests report the failure once the records are stale
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
