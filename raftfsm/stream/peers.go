package stream

import (
	"context"
	"net"
	"sync"
	"time"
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
