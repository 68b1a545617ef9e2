package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// The leader makes membership changes one at a time. It refuses a change in advance if fewer than a
// majority of the remaining voters would be reachable and up to date.
//
// A check is valid only for the configuration that it examined, so Node.membershipMu is held from
// reading the configuration until the change completes. raft can make a change conditional on the
// configuration's index, but GetConfiguration does not return that index.

// changeTimeout is how long a configuration change may wait for raft to start it.
const changeTimeout = 10 * time.Second

var (
	// ErrNoMember means that the cluster has no such member.
	ErrNoMember = nodeerror.ErrNoMember
	// ErrMajority refuses a change that would leave the cluster without a majority.
	ErrMajority = nodeerror.ErrMajority
	// ErrMemberExists refuses a server that has the node ID or address of a live member.
	ErrMemberExists = nodeerror.ErrMemberExists
	// ErrRefused is returned when a change to the cluster is refused for any other reason.
	ErrRefused = nodeerror.ErrRefused
)

// lastTerm returns the term of the last log entry, or of the snapshot if that is newer. A member
// that installed a snapshot in an idle cluster has no entries after it.
func (n *Node) lastTerm() uint64 {
	stats := n.raft.Stats()
	number := func(name string) uint64 {
		x, err := strconv.ParseUint(stats[name], 10, 64)
		if err != nil {
			return 0
		}
		return x
	}
	if number("last_snapshot_index") > number("last_log_index") {
		return number("last_snapshot_term")
	}
	return number("last_log_term")
}

// leaderConfiguration returns the Raft configuration, or an error if this member is not serving as
// leader.
func (n *Node) leaderConfiguration() (raft.Configuration, error) {
	if !n.leadership.serving() {
		return raft.Configuration{}, n.leaderError()
	}
	f := n.raft.GetConfiguration()
	return f.Configuration(), f.Error()
}

// findMember returns the member with the given node ID or server ID.
func findMember(c raft.Configuration, id string) (raft.Server, error) {
	for _, s := range c.Servers {
		if string(s.ID) == id || identity.NodeOf(s.ID) == id {
			return s, nil
		}
	}
	return raft.Server{}, fmt.Errorf("%w: %s", ErrNoMember, id)
}

// member returns the configuration and the member with the given node ID or server ID. It fails
// unless this member is serving as leader.
func (n *Node) member(id string) (c raft.Configuration, s raft.Server, err error) {
	if c, err = n.leaderConfiguration(); err == nil {
		s, err = findMember(c, id)
	}
	return c, s, err
}

// Join adds a server to the cluster as a standby, or updates the address of an existing member. It
// is idempotent.
//
// It returns ErrTooOld if the cluster's feature level is above supportedLevel, ErrMemberExists if
// another live member has the same node ID or address or if another process responds as this server
// at its old address, and a *NotLeaderError if this member is not the leader.
func (n *Node) Join(ctx context.Context, id, address string, supportedLevel uint32) error {
	return n.leadership.leveler.admit(id, supportedLevel, func() error { return n.addStandby(ctx, id, address) })
}

func (n *Node) addStandby(ctx context.Context, id, address string) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	c, err := n.leaderConfiguration()
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(c.Servers, func(s raft.Server) bool { return string(s.ID) == id }); i >= 0 {
		if string(c.Servers[i].Address) == address {
			return nil
		}
		if err := n.checkMove(ctx, c, c.Servers[i], address); err != nil {
			return err
		}
	}
	for _, s := range c.Servers {
		if string(s.ID) == id || (identity.NodeOf(s.ID) != identity.NodeOf(raft.ServerID(id)) && string(s.Address) != address) {
			continue
		}
		if err := n.replace(ctx, s); err != nil {
			return err
		}
	}
	n.config.Logger.Info("a server is joining", "server", id, "address", address)
	return n.awaitChange(n.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(address), 0, changeTimeout))
}

// replace removes a member whose node ID or address a joining server has taken, for example after
// the member's disk was wiped. It fails if that member is still alive.
func (n *Node) replace(ctx context.Context, s raft.Server) error {
	c, err := n.leaderConfiguration() // an earlier call may have changed the configuration
	if err != nil {
		return err
	}
	n.peerMonitor.refresh(ctx, c.Servers)
	if s.ID == identity.ServerID(n.identity) || n.peerMonitor.status(s.ID).err == nil {
		return fmt.Errorf("%w: %s at %s is alive; give each server its own --node-id and address", ErrMemberExists, s.ID, s.Address)
	}
	if err := n.checkQuorumWithout(c, s.ID); err != nil {
		return err
	}
	n.config.Logger.Warn("removing a member that restarted with a new identity", "server", s.ID, "address", s.Address)
	return n.awaitChange(n.raft.RemoveServer(s.ID, 0, changeTimeout))
}

// Remove removes a member from the cluster. If that member is the leader, Remove only transfers
// leadership and returns a *NotLeaderError, and the caller must repeat the call on the new leader.
func (n *Node) Remove(ctx context.Context, id string) error {
	return n.shrink(ctx, id, "removed", func(s raft.Server) raft.IndexFuture {
		responds := n.peerMonitor.status(s.ID).err == nil
		f := n.raft.RemoveServer(s.ID, 0, changeTimeout)
		if responds && f.Error() == nil {
			n.transport.notifyRemoved(s, f.Index())
		}
		return f
	})
}

// Demote makes a voter a standby until Promote is called. If that voter is the leader, Demote only
// transfers leadership and the caller must repeat the call, as with Remove.
func (n *Node) Demote(ctx context.Context, id string) error {
	c, s, err := n.member(id)
	if err != nil {
		return err
	}
	n.peerMonitor.refresh(ctx, c.Servers)
	if err := n.checkQuorumWithout(c, s.ID); err != nil {
		return err
	}
	if s.ID != identity.ServerID(n.identity) {
		if err := n.setRemoteStandby(ctx, s, true); err != nil {
			n.config.Logger.Warn("cannot notify a demoted member; it will be promoted when it returns", "server", s.ID, "error", err)
		}
	}
	return n.shrink(ctx, id, "demoted", func(s raft.Server) raft.IndexFuture {
		return n.raft.DemoteVoter(s.ID, 0, changeTimeout)
	})
}

// shrink makes a change that removes or demotes a member, after checking that a quorum remains.
func (n *Node) shrink(ctx context.Context, id, what string, change func(raft.Server) raft.IndexFuture) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	c, s, err := n.member(id)
	if err != nil {
		return err
	}
	n.peerMonitor.refresh(ctx, c.Servers)
	if err := n.checkQuorumWithout(c, s.ID); err != nil {
		return err
	}
	if s.ID == identity.ServerID(n.identity) {
		n.stepDown()
		if n.raft.State() == raft.Leader {
			return fmt.Errorf("%w: no other member could take over the leadership", ErrRefused)
		}
		return n.leaderError()
	}
	if err := n.awaitChange(change(s)); err != nil {
		return err
	}
	n.config.Logger.Info("membership changed", "change", what, "server", s.ID)
	return nil
}

// Promote makes a standby a voter immediately, regardless of Config.MaxVoters. The standby must be
// healthy.
func (n *Node) Promote(ctx context.Context, id string) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	_, s, err := n.member(id)
	if err != nil {
		return err
	}
	if s.ID == identity.ServerID(n.identity) || s.Suffrage == raft.Voter {
		return nil
	}
	n.peerMonitor.refresh(ctx, []raft.Server{s})
	if err = n.awaitHealthy(ctx, []raft.Server{s}); err == nil {
		_, err = n.awaitReplicated(ctx, []raft.Server{s}, 1)
	}
	switch {
	case lostLeadership(err):
		return n.leaderError()
	case err != nil:
		return fmt.Errorf("%w: %s can't be promoted: %w", ErrRefused, s.ID, err)
	}
	if err := n.setRemoteStandby(ctx, s, false); err != nil {
		return fmt.Errorf("%w: %s can't be promoted: %w", ErrRefused, s.ID, err)
	}
	return n.awaitChange(n.raft.AddVoter(s.ID, s.Address, 0, changeTimeout))
}

// setRemoteStandby calls SetStandby on another member.
func (n *Node) setRemoteStandby(ctx context.Context, s raft.Server, standby bool) error {
	d := n.peerMonitor.discoverer.Load()
	if d == nil {
		return errNotPolled
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return (*d).SetStandby(ctx, string(s.Address), standby)
}

// SetStandby durably sets whether this member asks to remain a standby, which prevents automatic
// promotion.
func (n *Node) SetStandby(standby bool) error {
	n.identityMu.Lock()
	defer n.identityMu.Unlock()
	id := n.identity
	id.Standby = standby
	if err := store.SaveIdentity(n.config.DataDir, id); err != nil {
		return err
	}
	n.heldStandby.Store(standby)
	return nil
}

// checkQuorumWithout returns ErrMajority if, without the given member, fewer than a majority of the
// remaining voters would be reachable, or if commits would then have to wait for a voter that lags.
func (n *Node) checkQuorumWithout(c raft.Configuration, without raft.ServerID) error {
	voters := votersOf(c.Servers)
	votes := len(voters)
	voters = slices.DeleteFunc(voters, func(s raft.Server) bool { return s.ID == without })
	if len(voters) == votes { // the member is not a voter
		return nil
	}
	if len(voters) == 0 {
		return fmt.Errorf("%w: %s is the only voter", ErrMajority, without)
	}
	alive := 0
	var silent []string
	for _, s := range voters {
		if err := n.peerMonitor.status(s.ID).err; s.ID != identity.ServerID(n.identity) && err != nil {
			silent = append(silent, identity.NodeOf(s.ID))
			continue
		}
		alive++
	}
	if alive < len(voters)/2+1 {
		return fmt.Errorf("%w: without %s, %d of %d voters would be reachable (not %s)",
			ErrMajority, identity.NodeOf(without), alive, len(voters), strings.Join(silent, ", "))
	}
	return n.checkLagWithout(voters, without)
}

// checkLagWithout returns ErrMajority if a majority of the voters has the whole log, but a majority
// of the remaining voters does not. If commits wait for a lagging voter already, the change does no
// harm, and may be the repair.
func (n *Node) checkLagWithout(remaining []raft.Server, without raft.ServerID) error {
	began := time.Now()
	current, err := n.awaitReplicated(context.Background(), remaining, len(remaining)/2+1)
	if lostLeadership(err) {
		return n.leaderError()
	}
	votes := len(current)
	at, index, _ := n.transport.lastAccepted(without)
	if without == identity.ServerID(n.identity) || (at.After(began) && index >= n.raft.CommitIndex()) {
		votes++
	}
	if err == nil || votes <= (len(remaining)+1)/2 {
		return nil
	}
	return fmt.Errorf("%w: without %s, %d of %d voters would be up to date: %w",
		ErrMajority, identity.NodeOf(without), len(current), len(remaining), err)
}

// awaitChange waits for a configuration change and translates its error.
func (n *Node) awaitChange(f raft.IndexFuture) error {
	err := f.Error()
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrLeadershipLost):
		return ErrUnknownOutcome
	case lostLeadership(err):
		return n.leaderError()
	}
	return fmt.Errorf("%w: %w", ErrRefused, err)
}

// MemberState is a member and its status as seen by the leader.
type MemberState struct {
	Member
	Description
	// Problem is the reason why the member is unreachable, or empty if it responds.
	Problem string
	// Silent is how long the member has been unresponsive, or 0 if it responds.
	Silent time.Duration
	// Healthy reports that the member responds and has applied the log, except for the entries of
	// the last few seconds.
	Healthy bool
}

// Members returns the status of all members. It returns a *NotLeaderError if this member is not the
// leader.
func (n *Node) Members() ([]MemberState, error) {
	if !n.leadership.serving() {
		return nil, n.leaderError()
	}
	st := n.Status()
	list := make([]MemberState, 0, len(st.Members))
	for _, m := range st.Members {
		x := MemberState{Member: m}
		if m.ServerID == st.ServerID {
			x.Description = n.Describe()
			x.Healthy = x.Condition.Follows
		} else {
			status := n.peerMonitor.status(raft.ServerID(m.ServerID))
			x.Description = status.Description
			x.Silent = status.silent()
			if status.err != nil {
				x.Problem = status.err.Error()
			}
			x.Healthy = status.healthy(n.config.Raft.HeartbeatTimeout, st.LastIndex)
		}
		list = append(list, x)
	}
	return list, nil
}

// Serving reports whether this member is the leader and ready to serve requests.
func (n *Node) Serving() bool { return n.leadership.serving() }

// Lag returns the number of entries that this member knows to be committed but has not applied, and
// the time since it last heard from the leader. contact is 0 on the leader, and negative if there
// has been no contact.
func (n *Node) Lag() (entries uint64, contact time.Duration) {
	commit := n.raft.CommitIndex()
	applied := n.replica.applied.index.Load()
	at := n.raft.LastContact()
	switch {
	case n.leadership.serving():
	case at.IsZero():
		contact = -1
	default:
		contact = time.Since(at)
	}
	return commit - min(applied, commit), contact
}

// OtherLeader returns the leader's Raft address, or "" if this member is the leader or no leader is
// known.
func (n *Node) OtherLeader() string {
	address, id := n.raft.LeaderWithID()
	if id == identity.ServerID(n.identity) {
		return ""
	}
	return string(address)
}

// HasMemberAt reports whether a Raft address is in this member's configuration, or is that of the
// leader, which may have moved.
func (n *Node) HasMemberAt(address string) bool {
	listed := slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return string(s.Address) == address })
	return listed || address == n.OtherLeader()
}

// LeaderAPI returns the leader's API address, or "" if this member is the leader or has not learned
// the address.
func (n *Node) LeaderAPI() string {
	_, leader := n.raft.LeaderWithID()
	return n.peerMonitor.status(leader).API
}
