package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/internal/base/longlock"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/identity"
)

const (
	// stableFor is how long a standby must be healthy before it is promoted to voter.
	stableFor = 2 * time.Second
	// maxTrailing is the number of entries by which a healthy member may lag.
	maxTrailing = 1024
	// pilotEvery is how often autopilot updates its state and promotes standbys.
	pilotEvery = 500 * time.Millisecond
)

// pilot uses raft-autopilot to promote standbys while this member leads. It never removes members,
// because a member that is down is expected to return. Dead members are removed by an operator, or
// by reapDeadVoter once they have been replaced.
//
// The set of known servers always comes from the Raft configuration, never from DNS, which can
// temporarily omit a member.
type pilot struct {
	node *Node
}

var _ autopilot.ApplicationIntegration = pilot{}

// run runs autopilot until ctx is done.
func (p pilot) run(ctx context.Context) {
	if sleep.For(ctx, aligned.Next(leaderHealthInterval)) != nil { // so that autopilot's tickers share the wake-ups of the health check
		return
	}
	a := autopilot.New(p.raft(), p,
		autopilot.WithPromoter(&promoter{max: p.node.config.MaxVoters, held: p.held}),
		autopilot.WithUpdateInterval(pilotEvery), autopilot.WithReconcileInterval(pilotEvery),
		autopilot.WithLogger(newRaftLogger(p.node.config.Logger)))
	a.Start(ctx)
	<-ctx.Done()
	<-a.Stop()
}

// raft returns the interface through which autopilot changes the configuration.
func (p pilot) raft() autopilot.Raft { return promotions{p.node.raft, &p.node.membershipMu} }

// AutopilotConfig returns the thresholds for a healthy server.
func (p pilot) AutopilotConfig() *autopilot.Config {
	return &autopilot.Config{
		LastContactThreshold: 2 * p.node.config.Raft.HeartbeatTimeout, MaxTrailingLogs: maxTrailing, MinQuorum: 3,
		ServerStabilizationTime: stableFor,
	}
}

// NotifyState ignores autopilot's state updates.
func (p pilot) NotifyState(*autopilot.State) {}

// FetchServerStats returns the last reported status of each server.
func (p pilot) FetchServerStats(_ context.Context, servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	out := map[raft.ServerID]*autopilot.ServerStats{}
	self := identity.ServerID(p.node.identity)
	for id := range servers {
		d := p.node.peerMonitor.status(id).Description
		if id == self {
			d = p.node.Describe()
		}
		out[id] = &autopilot.ServerStats{LastContact: d.LastContact, LastTerm: d.LastTerm, LastIndex: d.LastIndex}
	}
	return out
}

// KnownServers returns the servers in the Raft configuration.
func (p pilot) KnownServers() map[raft.ServerID]*autopilot.Server {
	out := map[raft.ServerID]*autopilot.Server{}
	self := identity.ServerID(p.node.identity)
	for _, s := range p.node.servers() {
		status := autopilot.NodeAlive
		if s.ID != self && p.node.peerMonitor.status(s.ID).err != nil {
			status = autopilot.NodeUnknown
		}
		out[s.ID] = &autopilot.Server{
			ID: s.ID, Name: identity.NodeOf(s.ID), Address: s.Address, NodeStatus: status, RaftVersion: int(raft.ProtocolVersionMax),
			IsLeader: s.ID == self,
		}
	}
	return out
}

// RemoveFailedServer does nothing. It is never called, because autopilot's cleanup of dead servers
// is disabled.
func (p pilot) RemoveFailedServer(*autopilot.Server) {}

// held reports whether a standby must not be promoted. autopilot itself counts only the entries
// that a standby lacks, however large.
func (p pilot) held(id raft.ServerID) bool {
	return p.node.peerMonitor.status(id).Held || !p.node.mayPromote(id) || p.node.healthOf(id) != nil
}

// promoter promotes stable standbys in order of server ID, until there are max voters.
type promoter struct {
	autopilot.StablePromoter

	max  int
	held func(raft.ServerID) bool
}

// CalculatePromotionsAndDemotions returns the standbys to promote. It never demotes a voter.
func (p *promoter) CalculatePromotionsAndDemotions(c *autopilot.Config, s *autopilot.State) autopilot.RaftChanges {
	changes := p.StablePromoter.CalculatePromotionsAndDemotions(c, s)
	voters := 0
	for _, server := range s.Servers {
		if server.HasVotingRights() {
			voters++
		}
	}
	slices.Sort(changes.Promotions)
	changes.Promotions = slices.DeleteFunc(changes.Promotions, p.held)
	changes.Promotions = changes.Promotions[:min(len(changes.Promotions), max(p.max-voters, 0))]
	return changes
}

// promotions wraps raft for autopilot, which acts on a view of the cluster that may be out of date.
// raft's AddVoter would add back a member that has just been removed, or revert a change of
// address. The wrapper promotes a server only if it is still a standby at the same address.
type promotions struct {
	*raft.Raft
	membershipMu *longlock.Mutex // Node.membershipMu
}

// AddVoter promotes a standby of the current configuration. It ignores the configuration index that
// autopilot passes, which is not a real index.
func (p promotions) AddVoter(id raft.ServerID, address raft.ServerAddress, _ uint64, timeout time.Duration) raft.IndexFuture {
	p.membershipMu.Lock()
	defer p.membershipMu.Unlock()
	f := p.GetConfiguration()
	if err := f.Error(); err != nil {
		return &resolvedFuture{err: err}
	}
	for _, s := range f.Configuration().Servers {
		if s.ID != id || s.Address != address {
			continue
		}
		if s.Suffrage == raft.Voter {
			return &resolvedFuture{}
		}
		added := p.Raft.AddVoter(id, address, 0, timeout)
		_ = added.Error() // wait for the change while holding the lock; the caller gets the error from the future
		return added
	}
	return &resolvedFuture{err: fmt.Errorf("%w: %s at %s has left the cluster", ErrNoMember, id, address)}
}

// resolvedFuture is the result of a request that was decided without calling raft.
type resolvedFuture struct{ err error }

// Error returns the result of the request.
func (d *resolvedFuture) Error() error { return d.err }

// Index returns 0, because no entry was written.
func (d *resolvedFuture) Index() uint64 { return 0 }
