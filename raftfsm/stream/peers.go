package stream

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/rowlock/rowlock/internal/base/network"
)

// gRPC between members shares the Raft port. Any member that is reachable for Raft is thus
// reachable for gRPC at the same address, and both kinds of connection get the same check of the
// cluster ID.

// peerDialTimeout bounds how long it takes to connect to another member.
const peerDialTimeout = 3 * time.Second

// PeerListener returns a listener for the gRPC connections of other members. It works until it or
// the layer is closed.
func (s *Layer) PeerListener() net.Listener {
	return &peerListener{layer: s, closed: make(chan struct{})}
}

// DialPeer opens a gRPC connection to the member at a Raft address.
func (s *Layer) DialPeer(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, peerDialTimeout)
	defer cancel()
	c, err := s.dial(ctx, address, prefacePeers)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// DialPeer is like Layer.DialPeer for a member that is not running. It uses only the fields
// ClusterID, Security and Network of c.
func DialPeer(ctx context.Context, c Config, address string) (net.Conn, error) {
	dialer := &Layer{
		network:  network.Or(c.Network, defaultNetwork()),
		security: c.Security,
		conns:    map[net.Conn]*tls.Conn{},
	}
	dialer.Enter(c.ClusterID)
	return dialer.DialPeer(ctx, address)
}

type peerListener struct {
	layer  *Layer
	once   sync.Once
	closed chan struct{}
}

func (l *peerListener) Addr() net.Addr { return l.layer.Addr() }

func (l *peerListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *peerListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.layer.peers:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-l.layer.closed:
		return nil, net.ErrClosed
	}
}
