package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

const (
	// firstPort is the start of the ports that the network assigns.
	firstPort = 32768
	// backlog is the number of connections that may wait for Accept. Later ones are refused.
	backlog = 128
	// retransmit is the delay before a handshake over a cut link is repeated.
	retransmit = time.Second
)

// Host is one process's access to the network.
type Host struct {
	network *Network
	ip      netip.Addr
	killed  bool
	frozen  bool
}

// Host adds a host. Its address is in the loopback range, so a connection that bypasses this network cannot leave the machine.
func (n *Network) Host() *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts++
	return &Host{network: n, ip: netip.AddrFrom4([4]byte{127, 77, byte(n.hosts >> 8), byte(n.hosts)})}
}

// Addr returns the address of a port of this host. Listen assigns a free port to port 0.
func (h *Host) Addr(port uint16) string { return netip.AddrPortFrom(h.ip, port).String() }

// Kill does what the kernel does when a process dies: its listeners refuse connections, and its connections are reset after the data
// that it has sent. From then on, h can neither listen nor dial. Kill returns the Host for the next process at the same address.
func (h *Host) Kill() *Host {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	h.killed = true
	h.thaw()
	for _, l := range n.listeners {
		if l.host == h {
			delete(n.listeners, l.addr)
		}
	}
	for c := range n.conns {
		if c.host == h {
			c.end(syscall.ECONNRESET)
		}
	}
	return &Host{network: n, ip: h.ip}
}

// Freeze makes the host look like a stopped process until thaw is called. It reads nothing, and its writes and dials wait. Unlike a cut,
// it delivers what the host wrote earlier, and others can still connect to its listeners.
func (h *Host) Freeze() (thaw func()) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	h.frozen = true
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		h.thaw()
	}
}

func (h *Host) thaw() {
	h.frozen = false
	for c := range h.network.conns {
		if c.host == h {
			c.wake()
			c.peer.wake()
		}
	}
}

// Listen listens on a port of this host. It ignores the host part of addr.
func (h *Host) Listen(addr string) (net.Listener, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	at, err := netip.ParseAddrPort(net.JoinHostPort(h.ip.String(), port))
	if err != nil {
		return nil, err
	}
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = h.freePort()
	}
	switch {
	case h.killed:
		return nil, opError("listen", at, syscall.ENETDOWN)
	case n.listeners[at] != nil:
		return nil, opError("listen", at, syscall.EADDRINUSE)
	}
	l := &listener{host: h, addr: at, waiting: make(chan *conn, backlog), closed: make(chan struct{})}
	n.listeners[at] = l
	return l, nil
}

func (h *Host) freePort() netip.AddrPort {
	for n := h.network; ; {
		n.port = max(n.port+1, firstPort)
		if at := netip.AddrPortFrom(h.ip, n.port); n.listeners[at] == nil {
			return at
		}
	}
}

// Dial connects to an IP address and port. It takes one round trip, and waits while either direction is cut.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	out, in := n.link(h.ip, to.Addr()), n.link(to.Addr(), h.ip)
	for wait := out.delay + in.delay; ; wait = retransmit {
		if n.wait(ctx.Done(), time.Now().Add(wait)); ctx.Err() != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: ctx.Err()}
		}
		if h.killed {
			return nil, opError("dial", to, syscall.ENETDOWN)
		}
		if !out.cut && !out.filtered && !in.cut && !h.frozen {
			break
		}
	}
	l := n.listeners[to]
	if l == nil || len(l.waiting) == backlog {
		return nil, opError("dial", to, syscall.ECONNREFUSED)
	}
	client, server := newConn(h, h.freePort(), out), newConn(l.host, to, in)
	client.peer, server.peer, server.accepted = server, client, true
	l.waiting <- server
	return client, nil
}

// wait releases the network's mutex until the channel is ready or the time has come. The zero time never comes.
func (n *Network) wait(ready <-chan struct{}, until time.Time) {
	n.mu.Unlock()
	defer n.mu.Lock()
	if until.IsZero() {
		<-ready
		return
	}
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-ready:
	case <-timer.C:
	}
}

func opError(op string, addr netip.AddrPort, errno syscall.Errno) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: os.NewSyscallError(op, errno)}
}

type listener struct {
	host    *Host
	addr    netip.AddrPort
	waiting chan *conn
	closed  chan struct{}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.waiting:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	n := l.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.addr] == l {
		delete(n.listeners, l.addr)
	}
	for {
		select {
		case <-l.closed:
			return net.ErrClosed
		case c := <-l.waiting:
			c.end(syscall.ECONNRESET)
		default:
			close(l.closed)
			return nil
		}
	}
}
