package members

import (
	"context"
	"errors"
	"net"

	"github.com/rowlock/rowlock/raftfsm"
)

// addressBook is the part of raftfsm.Node that knows the members' addresses.
type addressBook interface{ HasMemberAt(address string) bool }

var _ addressBook = (*raftfsm.Node)(nil)

var errNoMember = errors.New("no member has this address")

// dialIfNeeded dials a member's address, or any other that a request has asked for since its last
// dial.
//
// gRPC redials a failed address until the connection has been idle for 30 minutes. A new server at
// the address of a removed member would take those dials for a sign that it has started a second
// cluster.
func (p *Peers) dialIfNeeded(ctx context.Context, address string) (net.Conn, error) {
	p.mu.Lock()
	requested := p.requested[address]
	delete(p.requested, address)
	p.mu.Unlock()
	if book, ok := p.node.(addressBook); ok && !requested && !book.HasMemberAt(address) {
		return nil, errNoMember
	}
	return p.node.DialPeer(ctx, address)
}
