package stream

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/cert"
)

// maxPrefaces is how many connections may be in their preface at a time.
const maxPrefaces = 64

// Layer is the network under raft's transport and the members' gRPC. Its address is a name that is resolved anew at every dial, so that
// a cluster whose pods all got new IP addresses finds itself again.
type Layer struct {
	listener  net.Listener
	advertise memberAddr
	clusterID atomic.Pointer[string] // empty while this member belongs to no cluster: nobody is welcome
	logger    *slog.Logger
	security  *cert.Security // nil: connections aren't encrypted

	accepted chan net.Conn // for raft
	peers    chan net.Conn // for the members' gRPC
	prefaces chan struct{} // one token for each connection in its preface
	closed   chan struct{}
	closing  sync.Once
	wg       sync.WaitGroup

	disconnects chan struct{} // see Disconnects

	mu    sync.Mutex             // guards conns
	conns map[net.Conn]*tls.Conn // nil: it isn't encrypted
}

var _ raft.StreamLayer = (*Layer)(nil)

// memberAddr is host:port as other members dial it.
type memberAddr string

func (a memberAddr) Network() string { return "tcp" }

func (a memberAddr) String() string { return string(a) }

// Config says where a member listens.
type Config struct {
	Addr string // host:port
	// AdvertiseHost is by what host others dial it; empty: the one that it listens at.
	AdvertiseHost string
	ClusterID     string // empty: it belongs to none yet
	Logger        *slog.Logger
	Security      *cert.Security // nil: connections aren't encrypted
}

// Listen begins to listen.
func Listen(c Config) (*Layer, error) {
	listen := net.ListenConfig{Control: controlSocket, KeepAliveConfig: keepAlive()}
	l, err := listen.Listen(context.Background(), "tcp", c.Addr)
	if err != nil {
		return nil, fmt.Errorf("listen for members on %s: %w", c.Addr, err)
	}
	tcp, ok := l.Addr().(*net.TCPAddr)
	if !ok {
		return nil, errors.Join(fmt.Errorf("listen for members: %s is not a TCP address", l.Addr()), l.Close())
	}
	host := c.AdvertiseHost
	if host == "" {
		if tcp.IP.IsUnspecified() {
			return nil, errors.Join(fmt.Errorf("other members cannot reach %s: set the host to advertise", tcp), l.Close())
		}
		host = tcp.IP.String()
	}
	s := &Layer{
		listener:  l,
		advertise: memberAddr(net.JoinHostPort(host, strconv.Itoa(tcp.Port))),
		logger:    c.Logger,
		security:  c.Security,
		accepted:  make(chan net.Conn),
		peers:     make(chan net.Conn),
		prefaces:  make(chan struct{}, maxPrefaces),
		closed:    make(chan struct{}),
		conns:     map[net.Conn]*tls.Conn{},

		disconnects: make(chan struct{}, 1),
	}
	s.Enter(c.ClusterID)
	s.wg.Add(1)
	go s.listen()
	if s.security != nil {
		s.wg.Add(1)
		go s.watchTrust()
	}
	return s, nil
}

// Enter makes this member one of a cluster, whose members it talks to from now on.
func (s *Layer) Enter(clusterID string) { s.clusterID.Store(&clusterID) }

func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}
}

// listen accepts connections and has each introduce itself, none of which holds up another.
func (s *Layer) listen() {
	defer s.wg.Done()
	for {
		select {
		case s.prefaces <- struct{}{}:
		case <-s.closed:
			return
		}
		c, err := s.listener.Accept()
		if err != nil {
			<-s.prefaces
			select {
			case <-s.closed:
				return
			case <-time.After(50 * time.Millisecond): // out of file descriptors, perhaps
				s.logger.Error("cannot accept a member connection", "error", err)
			}
			continue
		}
		if !s.track(c) {
			_ = c.Close()
			<-s.prefaces
			return
		}
		s.wg.Add(1)
		go s.introduce(c)
	}
}

func (s *Layer) introduce(c net.Conn) {
	defer s.wg.Done()
	magic := ""
	next, err := s.welcome(c)
	if err == nil {
		magic, err = receivePreface(next, *s.clusterID.Load(), prefaceTimeout)
	}
	<-s.prefaces
	if err != nil {
		level := slog.LevelDebug
		if errors.Is(err, ErrForeignCluster) || errors.Is(err, cert.ErrPlaintext) {
			level = slog.LevelWarn
		}
		s.logger.Log(context.Background(), level, "rejected a member connection", "from", c.RemoteAddr(), "error", err)
		s.drop(c)
		return
	}
	out := s.accepted
	if magic == prefacePeers {
		out = s.peers
	}
	select {
	case out <- &memberConn{Conn: next, raw: c, layer: s}:
	case <-s.closed:
		s.drop(c)
	}
}

// track notes a connection, which Close closes; false: it is too late.
func (s *Layer) track(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == nil {
		return false
	}
	s.conns[c] = nil
	return true
}

func (s *Layer) drop(c net.Conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	_ = c.Close()
}

// memberConn is a connection that is forgotten when it is closed.
type memberConn struct {
	net.Conn
	raw   net.Conn // below the encryption
	layer *Layer
}

func (c *memberConn) Close() error {
	c.layer.drop(c.raw)
	return nil
}

// Accept returns the next connection from another member.
func (s *Layer) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return inboundConn{c, s.disconnects}, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Dial connects to a member's Raft by its name.
func (s *Layer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	go func() { // whoever closes the layer waits for no address that doesn't answer
		select {
		case <-s.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return s.dial(ctx, string(address), prefaceRaft)
}

func (s *Layer) dial(ctx context.Context, address, magic string) (net.Conn, error) {
	c, err := s.connect(ctx, address, magic, s.security != nil)
	if err != nil && s.security != nil && s.security.Plaintext && cert.SpeaksPlain(err) {
		return s.connect(ctx, address, magic, false)
	}
	return c, err
}

func (s *Layer) connect(ctx context.Context, address, magic string, encrypted bool) (net.Conn, error) {
	d := net.Dialer{Control: controlSocket, KeepAliveConfig: keepAlive()}
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if !s.track(c) {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	next := c
	if encrypted {
		if next, err = s.shake(ctx, c, tls.Client(c, s.security.Files.Peer())); err != nil {
			s.drop(c)
			return nil, fmt.Errorf("dial %s: %w", address, err)
		}
	}
	deadline, _ := ctx.Deadline()
	if err := sendPreface(next, magic, *s.clusterID.Load(), deadline); err != nil {
		s.drop(c)
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return &memberConn{Conn: next, raw: c, layer: s}, nil
}

// Addr is the name under which other members reach this one.
func (s *Layer) Addr() net.Addr { return s.advertise }

// Close stops listening and closes all connections. It may be called more than once.
func (s *Layer) Close() error {
	var err error
	s.closing.Do(func() {
		close(s.closed)
		err = s.listener.Close()
		s.mu.Lock()
		conns := s.conns
		s.conns = nil
		s.mu.Unlock()
		for c := range conns {
			_ = c.Close()
		}
		s.wg.Wait()
	})
	return err
}
