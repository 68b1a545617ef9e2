package stream

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
)

// Disconnects receives a value after an inbound Raft connection has closed. Closes that happen before it is received are coalesced.
func (s *Layer) Disconnects() <-chan struct{} { return s.disconnects }

// inboundConn is an accepted Raft connection. Raft closes it when it has handled the last request and found the connection broken.
type inboundConn struct {
	net.Conn
	disconnects chan<- struct{}
}

func (c inboundConn) Close() error {
	select {
	case c.disconnects <- struct{}{}:
	default:
	}
	return c.Conn.Close()
}

// Refuses reports whether an address actively refuses connections, as it does when the member's process has ended. A proxy in front of
// such a member accepts the connection and closes it. A timeout or a failed name lookup is not a refusal.
func (s *Layer) Refuses(ctx context.Context, address string) bool {
	c, err := s.dial(ctx, address, prefaceRaft)
	if err == nil {
		_ = c.Close()
		return false
	}
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, io.EOF)
}
