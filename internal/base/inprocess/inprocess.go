// Package inprocess provides listeners that open no port, for a server that is embedded in a program.
package inprocess

import (
	"net"

	"google.golang.org/grpc/test/bufconn"
)

// Addr takes the place of a listen address to open no port. A member reports it as the address of
// that port.
const Addr = "in-process:0"

// buffer is the size of a connection's buffer in each direction.
const buffer = 256 << 10

// Listener accepts the connections that its DialContext method makes.
type Listener struct{ *bufconn.Listener }

// NewListener returns a Listener.
func NewListener() Listener { return Listener{bufconn.Listen(buffer)} }

// Addr implements net.Listener.
func (Listener) Addr() net.Addr { return address{} }

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed // the only possible cause
	}
	return conn{c}, nil
}

// conn has its own remote address, because the API exempts a plain bufconn, which the HTTP gateway
// uses, from its request limits.
type conn struct{ net.Conn }

func (conn) RemoteAddr() net.Addr { return address{} }

type address struct{}

func (address) Network() string { return "in-process" }
func (address) String() string  { return Addr }
