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

// A member is a voter, or a standby that replicates the log without voting. This file has the
// requests that change the members: Join adds a standby, Promote and Demote change a member's role,
// and Remove removes a member. The automatic changes are in autopilot.go.
//
// The leader makes membership changes one at a time. It refuses a change in advance if fewer than a
// majority of the remaining voters would be reachable and up to date.
//
// A check is valid only for the configuration that it examined, so Node.membershipMu is held from
// reading the configuration until the change completes. raft can make a change conditional on the
// configuration's index, but GetConfiguration does not return that index.

// changeTimeout is how long a configuration change may wait for raft to start it.
const changeTimeout = 10 * time.Second

// anyConfiguration is the prevIndex argument that makes a configuration change unconditional.
const anyConfiguration = 0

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
		value, err := strconv.ParseUint(stats[name], 10, 64)
		if err != nil {
			return 0
		}
		return value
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
	future := n.raft.GetConfiguration()
	return future.Configuration(), future.Error()
}

// findMember returns the member with the given node ID or server ID.
func findMember(configuration raft.Configuration, id string) (raft.Server, error) {
	for _, server := range configuration.Servers {
		if string(server.ID) == id || identity.NodeOf(server.ID) == id {
			return server, nil
		}
	}
	return raft.Server{}, fmt.Errorf("%w: %s", ErrNoMember, id)
}

// member returns the configuration and the member with the given node ID or server ID. It fails
// unless this member is serving as leader.
func (n *Node) member(id string) (raft.Configuration, raft.Server, error) {
	configuration, err := n.leaderConfiguration()
	if err != nil {
		return configuration, raft.Server{}, err
	}
	server, err := findMember(configuration, id)
	return configuration, server, err
}

// Join adds a server to the cluster as a standby, or updates the address of an existing member. It
// is idempotent.
//
// It returns ErrTooOld if the cluster's feature level, which determines the commands that it may
// use, is above the server's supportedLevel, ErrMemberExists if another live member has the same
// node ID or address or if another process responds as this server at its old address, and a
// *NotLeaderError if this member is not the leader.
func (n *Node) Join(ctx context.Context, id, address string, supportedLevel uint32) error {
	add := func() error {
		return n.addStandby(ctx, raft.ServerID(id), raft.ServerAddress(address))
	}
	return n.leadership.leveler.admit(id, supportedLevel, add)
}

// addStandby makes the change for Join, once the server's feature level has been accepted.
func (n *Node) addStandby(ctx context.Context, id raft.ServerID, address raft.ServerAddress) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	configuration, err := n.leaderConfiguration()
	if err != nil {
		return err
	}

	// The server may be a member already, possibly at another address.
	sameID := func(server raft.Server) bool { return server.ID == id }
	if i := slices.IndexFunc(configuration.Servers, sameID); i >= 0 {
		existing := configuration.Servers[i]
		if existing.Address == address {
			return nil
		}
		if err := n.checkMove(ctx, configuration, existing, string(address)); err != nil {
			return err
		}
	}

	// No other member may keep the server's node ID or address.
	for _, other := range configuration.Servers {
		conflicts := identity.NodeOf(other.ID) == identity.NodeOf(id) || other.Address == address
		if other.ID == id || !conflicts {
			continue
		}
		if err := n.replace(ctx, other); err != nil {
			return err
		}
	}

	n.config.Logger.Info("a server is joining", "server", string(id), "address", string(address))
	change := n.raft.AddNonvoter(id, address, anyConfiguration, changeTimeout)
	return n.awaitChange(change)
}

// replace removes a member whose node ID or address a joining server has taken, for example after
// the member's disk was wiped. It fails if that member is still alive. The caller must hold
// n.membershipMu.
func (n *Node) replace(ctx context.Context, old raft.Server) error {
	configuration, err := n.leaderConfiguration() // an earlier call may have changed it
	if err != nil {
		return err
	}

	n.peerMonitor.refresh(ctx, configuration.Servers)
	if n.memberResponds(old.ID) {
		return fmt.Errorf("%w: %s at %s is alive; give each server its own --node-id and address",
			ErrMemberExists, old.ID, old.Address)
	}
	if err := n.checkQuorumWithout(configuration, old.ID); err != nil {
		return err
	}

	n.config.Logger.Warn("removing a member that restarted with a new identity",
		"server", old.ID, "address", old.Address)
	change := n.raft.RemoveServer(old.ID, anyConfiguration, changeTimeout)
	return n.awaitChange(change)
}

// memberResponds reports whether a member is this one, or has recently responded to a poll.
func (n *Node) memberResponds(id raft.ServerID) bool {
	return n.isSelf(id) || n.peerMonitor.status(id).err == nil
}

// Remove removes a member from the cluster. If that member is the leader, Remove only transfers
// leadership and returns a *NotLeaderError, and the caller must repeat the call on the new leader.
func (n *Node) Remove(ctx context.Context, id string) error {
	return n.shrink(ctx, id, "removed", func(server raft.Server) raft.IndexFuture {
		responds := n.peerMonitor.status(server.ID).err == nil
		change := n.raft.RemoveServer(server.ID, anyConfiguration, changeTimeout)
		if responds && change.Error() == nil {
			n.transport.notifyRemoved(server, change.Index())
		}
		return change
	})
}

// Demote makes a voter a standby until Promote is called. If that voter is the leader, Demote only
// transfers leadership and the caller must repeat the call, as with Remove.
func (n *Node) Demote(ctx context.Context, id string) error {
	configuration, server, err := n.member(id)
	if err != nil {
		return err
	}

	// Check the quorum before the member is told to remain a standby, which is durable. shrink
	// repeats the check under the lock.
	n.peerMonitor.refresh(ctx, configuration.Servers)
	if err := n.checkQuorumWithout(configuration, server.ID); err != nil {
		return err
	}
	if !n.isSelf(server.ID) {
		if err := n.setRemoteStandby(ctx, server, true /* standby */); err != nil {
			n.config.Logger.Warn(
				"cannot notify a demoted member; it will be promoted when it returns",
				"server", server.ID, "error", err)
		}
	}

	return n.shrink(ctx, id, "demoted", func(server raft.Server) raft.IndexFuture {
		return n.raft.DemoteVoter(server.ID, anyConfiguration, changeTimeout)
	})
}

// shrink makes a change that removes or demotes a member, after checking that a quorum remains.
// start begins the change, and action names it in the log message. If the member is the leader,
// shrink transfers leadership instead.
func (n *Node) shrink(
	ctx context.Context, id, action string, start func(raft.Server) raft.IndexFuture,
) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	configuration, server, err := n.member(id)
	if err != nil {
		return err
	}

	n.peerMonitor.refresh(ctx, configuration.Servers)
	if err := n.checkQuorumWithout(configuration, server.ID); err != nil {
		return err
	}

	if n.isSelf(server.ID) {
		n.stepDown()
		if n.raft.State() == raft.Leader {
			return fmt.Errorf("%w: no other member could take over the leadership", ErrRefused)
		}
		return n.leaderError()
	}

	change := start(server)
	if err := n.awaitChange(change); err != nil {
		return err
	}
	n.config.Logger.Info("membership changed", "change", action, "server", server.ID)
	return nil
}

// Promote makes a standby a voter immediately, regardless of Config.MaxVoters. The standby must be
// healthy.
func (n *Node) Promote(ctx context.Context, id string) error {
	n.membershipMu.Lock()
	defer n.membershipMu.Unlock()
	_, server, err := n.member(id)
	if err != nil {
		return err
	}
	if n.isSelf(server.ID) || server.Suffrage == raft.Voter {
		return nil
	}

	err = n.awaitReadyToVote(ctx, server)
	if lostLeadership(err) {
		return n.leaderError()
	}
	if err == nil {
		err = n.setRemoteStandby(ctx, server, false /* standby */)
	}
	if err != nil {
		return fmt.Errorf("%w: %s can't be promoted: %w", ErrRefused, server.ID, err)
	}

	change := n.raft.AddVoter(server.ID, server.Address, anyConfiguration, changeTimeout)
	return n.awaitChange(change)
}

// awaitReadyToVote waits until a standby is healthy and up to date (member_health.go).
func (n *Node) awaitReadyToVote(ctx context.Context, standby raft.Server) error {
	servers := []raft.Server{standby}
	n.peerMonitor.refresh(ctx, servers)
	if err := n.awaitHealthy(ctx, servers); err != nil {
		return err
	}
	_, err := n.awaitReplicated(ctx, servers, 1 /* enough */)
	return err
}

// setRemoteStandby calls SetStandby on another member.
func (n *Node) setRemoteStandby(ctx context.Context, server raft.Server, standby bool) error {
	discoverer := n.peerMonitor.discoverer.Load()
	if discoverer == nil {
		return errNotPolled
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return (*discoverer).SetStandby(ctx, string(server.Address), standby)
}

// SetStandby durably sets whether this member asks to remain a standby, which prevents automatic
// promotion.
func (n *Node) SetStandby(standby bool) error {
	n.identityMu.Lock()
	defer n.identityMu.Unlock()

	updated := n.identity
	updated.Standby = standby
	if err := store.SaveIdentity(n.config.DataDir, updated); err != nil {
		return err
	}
	n.heldStandby.Store(standby)
	return nil
}

// checkQuorumWithout returns ErrMajority if, without the given member, fewer than a majority of the
// remaining voters would be reachable, or if commits would then have to wait for a voter that lags.
func (n *Node) checkQuorumWithout(configuration raft.Configuration, without raft.ServerID) error {
	voters := votersOf(configuration.Servers)
	leaves := func(voter raft.Server) bool { return voter.ID == without }
	if !slices.ContainsFunc(voters, leaves) {
		return nil // the member is not a voter
	}
	remaining := slices.DeleteFunc(voters, leaves)
	if len(remaining) == 0 {
		return fmt.Errorf("%w: %s is the only voter", ErrMajority, without)
	}

	var silent []string
	for _, voter := range remaining {
		if !n.memberResponds(voter.ID) {
			silent = append(silent, identity.NodeOf(voter.ID))
		}
	}
	reachable := len(remaining) - len(silent)
	if reachable < len(remaining)/2+1 {
		return fmt.Errorf("%w: without %s, %d of %d voters would be reachable (not %s)",
			ErrMajority, identity.NodeOf(without), reachable, len(remaining),
			strings.Join(silent, ", "))
	}
	return n.checkLagWithout(remaining, without)
}

// checkLagWithout returns ErrMajority if a majority of the voters has the whole log, but a majority
// of the remaining voters does not. If commits wait for a lagging voter already, the change does no
// harm, and may be the repair.
func (n *Node) checkLagWithout(remaining []raft.Server, without raft.ServerID) error {
	began := time.Now()
	quorumAfter := len(remaining)/2 + 1
	upToDate, err := n.awaitReplicated(context.Background(), remaining, quorumAfter)
	if err == nil {
		return nil
	}
	if lostLeadership(err) {
		return n.leaderError()
	}

	// Too few of the remaining voters are up to date. Count again with the voter that leaves.
	upToDateNow := len(upToDate)
	acceptedAt, index, _ := n.transport.lastAccepted(without)
	keepsUp := acceptedAt.After(began) && index >= n.raft.CommitIndex()
	if n.isSelf(without) || keepsUp {
		upToDateNow++
	}
	quorumNow := (len(remaining)+1)/2 + 1
	if upToDateNow < quorumNow {
		return nil // commits wait for a lagging voter already
	}
	return fmt.Errorf("%w: without %s, %d of %d voters would be up to date: %w",
		ErrMajority, identity.NodeOf(without), len(upToDate), len(remaining), err)
}

// awaitChange waits for a configuration change and translates its error.
func (n *Node) awaitChange(change raft.IndexFuture) error {
	err := change.Error()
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
	// Unknown reports that the problem is only that the member has not been probed yet.
	Unknown bool
	// Replaced reports that the problem is ErrMemberReplaced.
	Replaced bool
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

	own := n.Status()
	states := make([]MemberState, 0, len(own.Members))
	for _, member := range own.Members {
		if member.ServerID == own.ServerID {
			states = append(states, n.ownMemberState(member))
		} else {
			states = append(states, n.peerMemberState(member, own.LastIndex))
		}
	}
	return states, nil
}

// ProbedMembers is like Members, but first probes the members whose status is unknown, as it is just
// after an election or a join. That takes up to two seconds.
func (n *Node) ProbedMembers(ctx context.Context) ([]MemberState, error) {
	for {
		states, err := n.Members()
		unknown := unknownServers(states)
		if len(unknown) == 0 || n.peerMonitor.discoverer.Load() == nil {
			return states, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		// The results are shared, so the caller's cancellation must not count as a member's failure.
		n.peerMonitor.refresh(context.WithoutCancel(ctx), unknown)
	}
}

func unknownServers(states []MemberState) (servers []raft.Server) {
	for i := range states {
		if m := &states[i]; m.Unknown {
			servers = append(servers, raft.Server{
				ID:      raft.ServerID(m.Member.ServerID),
				Address: raft.ServerAddress(m.Member.Address),
			})
		}
	}
	return servers
}

func (n *Node) ownMemberState(member Member) MemberState {
	description := n.Describe()
	return MemberState{
		Member:      member,
		Description: description,
		Healthy:     description.Condition.Follows,
	}
}

// peerMemberState returns the last polled state of another member. lastIndex is the end of the
// leader's log.
func (n *Node) peerMemberState(member Member, lastIndex uint64) MemberState {
	status := n.peerMonitor.status(raft.ServerID(member.ServerID))
	state := MemberState{
		Member:      member,
		Description: status.Description,
		Silent:      status.silent(),
		Healthy:     status.healthy(n.config.Raft.HeartbeatTimeout, lastIndex),
	}
	if status.err != nil {
		state.Problem = status.err.Error()
		state.Unknown = errors.Is(status.err, errNotPolled)
		state.Replaced = errors.Is(status.err, ErrMemberReplaced)
	}
	return state
}

// Serving reports whether this member is the leader and ready to serve requests.
func (n *Node) Serving() bool { return n.leadership.serving() }

// Lag returns the number of entries that this member knows to be committed but has not applied, and
// the time since it last heard from the leader. contact is 0 on the leader, and negative if there
// has been no contact.
func (n *Node) Lag() (entries uint64, contact time.Duration) {
	committed := n.raft.CommitIndex()
	applied := n.replica.applied.index.Load()
	entries = committed - min(applied, committed)

	lastContact := n.raft.LastContact()
	switch {
	case n.leadership.serving():
		return entries, 0
	case lastContact.IsZero():
		return entries, -1
	}
	return entries, time.Since(lastContact)
}

// OtherLeader returns the leader's Raft address, or "" if this member is the leader or no leader is
// known.
func (n *Node) OtherLeader() string {
	address, id := n.raft.LeaderWithID()
	if n.isSelf(id) {
		return ""
	}
	return string(address)
}

// HasMemberAt reports whether a Raft address is in this member's configuration, or is that of the
// leader, which may have moved.
func (n *Node) HasMemberAt(address string) bool {
	hasAddress := func(server raft.Server) bool { return string(server.Address) == address }
	return slices.ContainsFunc(n.servers(), hasAddress) || address == n.OtherLeader()
}

// LeaderAPI returns the leader's API address, or "" if this member is the leader or has not learned
// the address.
func (n *Node) LeaderAPI() string {
	_, leader := n.raft.LeaderWithID()
	return n.peerMonitor.status(leader).API
}
