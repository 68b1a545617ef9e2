package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

const (
	// window is the number of unread bytes at which a writer blocks.
	window = 4 << 20
	// turnSize is how many bytes a connection sends before another gets its turn, on a link with a limited rate.
	turnSize = 4 << 10
)

// segment is data on its way, or the end of the stream.
type segment struct {
	arrives time.Time
	data    []byte
	end     error // what a read returns at the end of the stream
	held    bool  // it was written while its host was frozen
}

// conn is one end of a connection.
type conn struct {
	host *Host
	addr netip.AddrPort
	peer *conn
	out  *Link

	accepted bool // whether this is the listener's end

	in                          []segment
	unread                      int       // the bytes in the segments
	sending                     time.Time // when the last data that was written has left
	readDeadline, writeDeadline time.Time
	ended                       error         // what reads and writes return after Close or Kill
	changed                     chan struct{} // closed when blocked calls must look again; nil if there are none
}

func newConn(h *Host, addr netip.AddrPort, out *Link) *conn {
	c := &conn{host: h, addr: addr, out: out}
	h.network.conns[c] = struct{}{}
	return c
}

func (c *conn) wake() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// wait blocks until wake is called, or until the earlier of two times that may be zero.
func (c *conn) wait(until, deadline time.Time) {
	if until.IsZero() || !deadline.IsZero() && deadline.Before(until) {
		until = deadline
	}
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	c.host.network.wait(c.changed, until)
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// failure returns the error of a call that can no longer wait.
func (c *conn) failure(op string, deadline time.Time) error {
	switch {
	case c.ended != nil:
		return c.wrap(op, c.ended)
	case passed(deadline):
		return c.wrap(op, os.ErrDeadlineExceeded)
	}
	return nil
}

func (c *conn) wrap(op string, err error) error {
	if errors.Is(err, io.EOF) {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// arrival returns when the segment at index i can be read, or the zero time if that is not known.
func (c *conn) arrival(i int) time.Time {
	if i < 0 || i >= len(c.in) || c.peer.out.cut || c.accepted && c.peer.out.filtered {
		return time.Time{}
	}
	if c.host.frozen || c.in[i].held && c.peer.host.frozen {
		return time.Time{}
	}
	return c.in[i].arrives
}

func (c *conn) Read(b []byte) (n int, err error) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	for {
		if err := c.failure("read", c.readDeadline); err != nil || len(b) == 0 {
			return 0, err
		}
		if passed(c.arrival(0)) {
			break
		}
		c.wait(c.arrival(0), c.readDeadline)
	}
	if end := c.in[0].end; end != nil {
		return 0, c.wrap("read", end)
	}
	for n < len(b) && passed(c.arrival(0)) && c.in[0].end == nil {
		s := &c.in[0]
		copied := copy(b[n:], s.data)
		if n, s.data = n+copied, s.data[copied:]; len(s.data) == 0 {
			*s, c.in = segment{}, c.in[1:]
		}
	}
	if c.unread >= window {
		c.peer.wake()
	}
	c.unread -= n
	return n, nil
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	for n < len(b) {
		if err := c.failure("write", c.writeDeadline); err != nil {
			return n, err
		}
		var peerEnds time.Time
		if c.peer.ended != nil {
			peerEnds = c.arrival(len(c.in) - 1)
		}
		switch {
		case passed(peerEnds):
			return n, c.wrap("write", syscall.EPIPE)
		case c.peer.unread >= window:
			c.wait(peerEnds, c.writeDeadline)
		case time.Now().Before(c.sending):
			c.wait(c.sending, c.writeDeadline)
		default:
			size := min(len(b)-n, window-c.peer.unread)
			if c.out.rate > 0 {
				size = min(size, turnSize)
			}
			c.send(segment{data: bytes.Clone(b[n : n+size])})
			n += size
		}
	}
	return n, nil
}

func (c *conn) send(s segment) {
	c.sending, s.arrives = c.out.transmit(len(s.data))
	s.held = c.host.frozen
	p := c.peer
	if len(p.in) > 0 && s.arrives.Before(p.in[len(p.in)-1].arrives) {
		s.arrives = p.in[len(p.in)-1].arrives
	}
	if p.in, p.unread = append(p.in, s), p.unread+len(s.data); len(p.in) == 1 || s.end != nil {
		p.wake()
	}
}

// end closes this end. The peer reads the given error after the data that was sent.
func (c *conn) end(peerReads error) {
	if c.ended != nil {
		return
	}
	c.ended = net.ErrClosed
	c.send(segment{end: peerReads})
	c.wake()
	if c.peer.ended != nil { // until then, Heal must find the connection
		delete(c.host.network.conns, c)
		delete(c.host.network.conns, c.peer)
	}
}

func (c *conn) Close() error { return c.set(func() { c.end(io.EOF) }) }

func (c *conn) SetDeadline(t time.Time) error {
	return c.set(func() { c.readDeadline, c.writeDeadline = t, t })
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.set(func() { c.readDeadline = t }) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.set(func() { c.writeDeadline = t }) }

func (c *conn) set(change func()) error {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	change()
	c.wake()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.addr) }
