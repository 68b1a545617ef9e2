package stream

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/base/network"
)

// maxPrefaces limits the number of accepted connections that have not completed their preface.
const maxPrefaces = 64

// Misconfigured members dial many times a second. After the first rejectionWarnings, the layer
// warns once per rejectionWarningInterval, and logs the other rejections at debug level.
const (
	rejectionWarnings        = 3
	rejectionWarningInterval = time.Minute
)

// Layer provides the connections for Raft and for gRPC between members. Addresses are resolved on
// every dial, so a cluster recovers even if all its pods get new IP addresses.
type Layer struct {
	network   network.Network
	listener  net.Listener
	advertise memberAddr
	clusterID atomic.Pointer[string] // empty until this member has a cluster; all connections are rejected until then
	logger    *slog.Logger
	security  *cert.Security // nil if TLS is disabled
	onForeign func(clusterID string, from net.Addr)
	warnings  *rate.Limiter // about rejected connections

	accepted chan *memberConn // for raft
	peers    chan *memberConn // for the members' gRPC
	prefaces chan struct{}    // semaphore for connections in their preface
	closed   chan struct{}
	closing  sync.Once
	wg       sync.WaitGroup

	disconnects chan struct{} // see Disconnects

	stallTimeout time.Duration
	watched      sync.Map                  // the set of open *raftConn
	sent         atomic.Pointer[time.Time] // see SentAfter

	mu    sync.Mutex             // guards conns
	conns map[net.Conn]*tls.Conn // open connections; the value is nil without TLS
}

var _ raft.StreamLayer = (*Layer)(nil)

// memberAddr is host:port as other members dial it.
type memberAddr string

func (a memberAddr) Network() string { return "tcp" }

func (a memberAddr) String() string { return string(a) }

// Config configures a Layer.
type Config struct {
	Addr string // host:port
	// AdvertiseHost is the host that other members dial. The default is the listening host.
	AdvertiseHost string
	ClusterID     string // empty if the member has no cluster yet
	Logger        *slog.Logger
	Security      *cert.Security // nil if TLS is disabled
	// StallTimeout is how long a Raft connection may be waited on without moving data. Default
	// DefaultStallTimeout.
	StallTimeout time.Duration
	// Network carries the connections. The default is TCP.
	Network network.Network
	// OnForeign, if set, is called for each rejected connection from a member of another cluster.
	// With TLS, that member has presented a member certificate.
	OnForeign func(clusterID string, from net.Addr)
}

// Listen returns a Layer that listens on c.Addr.
func Listen(c Config) (*Layer, error) {
	c.Network = network.Or(c.Network, defaultNetwork())
	l, err := c.Network.Listen(c.Addr)
	if err != nil {
		return nil, fmt.Errorf("listen for members on %s: %w", c.Addr, err)
	}
	host, port, _ := net.SplitHostPort(l.Addr().String()) // a listener's address is valid
	if c.AdvertiseHost == "" && net.ParseIP(host).IsUnspecified() {
		return nil, errors.Join(fmt.Errorf("other members cannot reach %s: set the host to advertise", l.Addr()), l.Close())
	}
	s := &Layer{
		network:   c.Network,
		listener:  l,
		advertise: memberAddr(net.JoinHostPort(cmp.Or(c.AdvertiseHost, host), port)),
		logger:    c.Logger,
		security:  c.Security,
		onForeign: c.OnForeign,
		warnings:  rate.NewLimiter(rate.Every(rejectionWarningInterval), rejectionWarnings),
		accepted:  make(chan *memberConn),
		peers:     make(chan *memberConn),
		prefaces:  make(chan struct{}, maxPrefaces),
		closed:    make(chan struct{}),
		conns:     map[net.Conn]*tls.Conn{},

		disconnects:  make(chan struct{}, 1),
		stallTimeout: cmp.Or(c.StallTimeout, DefaultStallTimeout),
	}
	s.Enter(c.ClusterID)
	s.wg.Add(2)
	go s.listen()
	go s.watchProgress()
	if s.security != nil {
		s.wg.Add(1)
		go s.watchTrust()
	}
	return s, nil
}

// Enter sets the cluster ID. From then on, the layer connects only to members of that cluster.
func (s *Layer) Enter(clusterID string) { s.clusterID.Store(&clusterID) }

func defaultNetwork() network.TCP { return network.TCP{Control: controlSocket, KeepAlive: keepAlive()} }

func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}
}

// listen accepts connections. It handles each preface on its own goroutine, so that a slow client
// does not delay others.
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
			case <-time.After(50 * time.Millisecond): // the process may be out of file descriptors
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
		go s.handlePreface(c)
	}
}

func (s *Layer) handlePreface(c net.Conn) {
	defer s.wg.Done()
	magic := ""
	next, err := s.acceptTLS(c)
	if err == nil {
		magic, err = receivePreface(next, *s.clusterID.Load(), prefaceTimeout)
	}
	<-s.prefaces
	if err != nil {
		level := slog.LevelDebug
		if (errors.Is(err, ErrForeignCluster) || errors.Is(err, cert.ErrPlaintext)) && s.warnings.Allow() {
			level = slog.LevelWarn
		}
		s.logger.Log(context.Background(), level, "rejected a member connection", "from", c.RemoteAddr(), "error", err)
		if theirs, _ := errors.AsType[foreignError](err); theirs != "" && s.onForeign != nil {
			s.onForeign(string(theirs), c.RemoteAddr())
		}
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

// track registers a connection for Close. It returns false if the layer is already closed.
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

// memberConn is a connection that unregisters itself from the layer when it is closed.
type memberConn struct {
	net.Conn
	raw   net.Conn // underlying TCP connection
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
		return inboundConn{s.watch(c, ""), s.disconnects}, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Dial opens a Raft connection to the member at address. A timeout of 0 stands for
// DefaultStallTimeout.
func (s *Layer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(timeout, DefaultStallTimeout))
	defer cancel()
	go func() { // cancel the dial on Close, so that shutdown does not wait for an unresponsive address
		select {
		case <-s.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	c, err := s.dial(ctx, string(address), prefaceRaft)
	if err != nil {
		return nil, err
	}
	return s.watch(c, string(address)), nil
}

func (s *Layer) dial(ctx context.Context, address, magic string) (*memberConn, error) {
	c, err := s.connect(ctx, address, magic, s.security != nil)
	if err != nil && s.security != nil && s.security.Plaintext && cert.SpeaksPlain(err) {
		return s.connect(ctx, address, magic, false)
	}
	return c, err
}

func (s *Layer) connect(ctx context.Context, address, magic string, encrypted bool) (*memberConn, error) {
	c, err := s.network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if !s.track(c) {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	next := c
	if encrypted {
		if next, err = s.handshake(ctx, c, tls.Client(c, s.security.Files.Peer())); err != nil {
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

// Addr returns the address that other members dial.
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
