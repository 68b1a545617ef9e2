package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/identity"
)

// A server that runs on a copy of a member's data directory has that member's server ID. Raft would
// let it take over the member's address, or win an election, although it lacks the votes and
// entries that the member has acknowledged since.
//
// The rule is that a server is a copy if another process responds as the same member at the
// member's registered address. Three parties apply it, because each of them may run an older
// version or be unable to reach that address:
//
//   - The server itself, before it sends Raft requests or asks to be registered (watchOwnAddress).
//   - The leader, before it registers a new address (checkMove).
//   - Each voter, before it votes (checkCandidate).
//
// A copy stops instead of waiting. Otherwise it would take over at the member's next restart.

var errAddressUnchecked = errors.New("this server has not yet checked that no other server runs as the same member")

// describeAt requests the status of the server at an address, and reports whether that server
// responded as the given member.
func (n *Node) describeAt(ctx context.Context, id raft.ServerID, address string) (Description, bool) {
	d := n.peerMonitor.discoverer.Load()
	if d == nil {
		return Description{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	response, err := (*d).Describe(ctx, address)
	return response, err == nil && response.ServerID == string(id)
}

// AddressChecked returns a channel that is closed when this server has looked for another process
// at its registered address, and has found none. The server must not ask to be registered before
// that.
func (n *Node) AddressChecked() <-chan struct{} { return n.transport.receiver.addressChecked }

// StopAsCopy makes Run fail, because another process runs as this member at the given address. It
// has no effect on the only member of a cluster, whose copy is a cluster of its own.
func (n *Node) StopAsCopy(address string) {
	if _, shared := n.registeredAddress(); shared {
		n.fatal.fail("this server's data directory is a copy", &nodeerror.CopyError{NodeID: n.identity.NodeID, Address: address})
	}
}

// registeredAddress returns this member's address in its own configuration. shared is false unless
// that configuration has both this member and another.
func (n *Node) registeredAddress() (address string, shared bool) {
	servers := n.servers()
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == n.peerMonitor.self })
	if i < 0 || len(servers) == 1 {
		return "", false
	}
	return string(servers[i].Address), true
}

// watchOwnAddress calls this member's registered address until it knows which process that address
// leads to, or ctx is done. It calls the address even if it is the one that this server advertises,
// because a copy may have the member's settings too.
func (n *Node) watchOwnAddress(ctx context.Context) {
	for first := true; ; first = false {
		address, shared := n.registeredAddress()
		settled := !shared
		if shared {
			d, responds := n.describeAt(ctx, n.peerMonitor.self, address)
			if responds && d.ProcessID != n.transport.receiver.processID && !n.transport.receiver.wasContacted() {
				n.StopAsCopy(address)
				return
			}
			settled = responds || n.transport.receiver.wasContacted()
		}
		n.transport.receiver.addressSettled.Store(settled)
		if ctx.Err() != nil {
			return
		}
		if first {
			close(n.transport.receiver.addressChecked)
		}
		if settled || sleep.For(ctx, peerPollInterval) != nil {
			return
		}
	}
}

// wasContacted reports whether a leader or a candidate has reached this process. They call only
// registered addresses. raft's last contact is not enough, because raft also sets it when this
// server stops leading.
func (r *receiver) wasContacted() bool {
	node := r.raft.Load()
	return node != nil && r.targeted.Load() && !node.LastContact().IsZero()
}

// checkOwnAddress returns an error while this server must neither campaign nor replicate, because
// it may be a copy.
func (r *receiver) checkOwnAddress() error {
	select {
	case <-r.addressChecked:
		return nil
	default:
		if r.addressChecked == nil || r.wasContacted() {
			return nil
		}
		return errAddressUnchecked
	}
}

// withProcessID returns a pre-vote request whose sender's address is followed by a space and the
// process ID, unless this server knows that its registered address leads to it. A copy can
// advertise that address too, and raft grants a pre-vote to the address of its current leader.
func (r *receiver) withProcessID(q *raft.RequestPreVoteRequest) *raft.RequestPreVoteRequest {
	if r.processID == "" || r.addressSettled.Load() || r.wasContacted() {
		return q
	}
	request := *q
	request.Addr = fmt.Appendf(nil, "%s %s", q.Addr, r.processID)
	return &request
}

// checkMove returns an error if a member must keep its registered address, because the new address
// belongs to a copy. Only the leader may call it.
func (n *Node) checkMove(ctx context.Context, c raft.Configuration, member raft.Server, address string) error {
	running := n.Describe()
	responds := true
	own := member.ID == n.peerMonitor.self
	switch {
	case own && address == running.Address && len(c.Servers) == 1:
		return nil
	case !own || address == running.Address:
		running, responds = n.describeAt(ctx, member.ID, string(member.Address))
	}
	if !responds || running.Address == address {
		return ctx.Err() // a request that was cancelled says nothing about the address
	}
	if alias, ok := n.describeAt(ctx, member.ID, address); ok && alias.ProcessID == running.ProcessID && alias.Address == running.Address {
		return nil
	}
	n.config.Logger.Warn("refused a copy of a running member", "server", member.ID, "address", member.Address, "copy", address)
	return &nodeerror.CopyError{NodeID: identity.NodeOf(member.ID), Address: string(member.Address)}
}

// checkCandidate returns an error if the sender of a vote or pre-vote request differs, in its
// address or its process ID, from the process that responded to this member's last request to that
// voter.
func (r *receiver) checkCandidate(h raft.RPCHeader) error {
	if r.voterPolls == nil || bytes.HasPrefix(h.Addr, []byte(pollPrefix)) { // only a server that has followed a leader polls
		return nil
	}
	v := r.voterPolls.all()[raft.ServerID(h.ID)]
	address, processID, identified := strings.Cut(string(h.Addr), " ")
	if v.ok && (address != v.address || (identified && processID != v.processID)) {
		return fmt.Errorf("no vote for %s: %w", address, &nodeerror.CopyError{NodeID: identity.NodeOf(raft.ServerID(h.ID)), Address: v.address})
	}
	return nil
}
