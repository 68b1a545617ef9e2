// Package network abstracts how a server listens and connects to other members, so that a whole
// cluster can run on a network in memory.
package network

import (
	"context"
	"net"
	"syscall"

	"github.com/rowlock/rowlock/internal/base/inprocess"
)

// Network is one host's access to a network. Addresses are host:port.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// TCP is the operating system's network. Its fields apply to accepted and dialed connections, as in
// net.Dialer.
type TCP struct {
	Control   func(network, address string, c syscall.RawConn) error
	KeepAlive net.KeepAliveConfig
}

// Listen listens on a port, or opens none if the address is inprocess.Addr.
func (t TCP) Listen(addr string) (net.Listener, error) {
	if addr == inprocess.Addr {
		return inprocess.NewListener(), nil
	}
	config := net.ListenConfig{Control: t.Control, KeepAliveConfig: t.KeepAlive}
	return config.Listen(context.Background(), "tcp", addr)
}

// Dial connects to an address, without a proxy.
func (t TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	dialer := net.Dialer{Control: t.Control, KeepAliveConfig: t.KeepAlive}
	return dialer.DialContext(ctx, "tcp", addr)
}

// Or returns n, or fallback if n is nil.
func Or(n Network, fallback TCP) Network {
	if n == nil {
		return fallback
	}
	return n
}
