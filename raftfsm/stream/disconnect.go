package stream

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
)

// Disconnects returns a channel that receives a value after an inbound Raft connection has closed.
// Further closes are coalesced until that value is received.
func (s *Layer) Disconnects() <-chan struct{} { return s.disconnects }

// inboundConn is an accepted Raft connection that reports its closing to Disconnects. raft closes
// the connection after it has handled the last request and found the connection broken.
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

// Refuses reports whether an address actively refuses connections, as it does when the member's
// process has ended. A connection that is accepted and then closed also counts as refused, because
// a proxy in front of such a member behaves that way. A timeout or a failed name lookup is not a
// refusal.
func (s *Layer) Refuses(ctx context.Context, address string) bool {
	c, err := s.dial(ctx, address, prefaceRaft)
	if err == nil {
		_ = c.Close()
		return false
	}
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, io.EOF)
}
