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

// A member has one port for the other members, and the Layer owns it. An incoming connection takes
// this path:
//
//	listen -> TLS handshake, if any -> preface -> Accept (Raft) or the peer listener (gRPC)
//
// The preface (preface.go) is a short greeting. It names the dialer's cluster and, with a fixed
// string called the magic, the protocol that follows. Dial takes the same steps from the other
// side. The layer tracks every connection, so that Close ends them all. It also closes Raft
// connections that stall (progress.go), and connections whose certificate is no longer trusted
// (trust.go).

// maxPrefaces limits the number of accepted connections that have not completed their preface.
const maxPrefaces = 64

// acceptRetryPause is the wait after a failure to accept a connection. The process may be out of
// file descriptors, in which case an immediate retry would fail too.
const acceptRetryPause = 50 * time.Millisecond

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
	logger    *slog.Logger
	security  *cert.Security    // nil if TLS is disabled
	onForeign func(ForeignDial) // Config.OnForeign; may be nil
	leads     func() bool       // Config.Leads; may be nil
	warnings  *rate.Limiter     // limits the warnings about rejected connections

	// clusterID is empty until this member has a cluster. All connections are rejected until then.
	clusterID atomic.Pointer[string]

	accepted chan *memberConn // for raft
	peers    chan *memberConn // for the members' gRPC
	prefaces chan struct{}    // semaphore for connections in their preface
	closed   chan struct{}
	closing  sync.Once
	wg       sync.WaitGroup

	disconnects chan struct{} // the channel that Disconnects returns

	stallTimeout time.Duration
	watched      sync.Map                  // the set of open *raftConn
	sent         atomic.Pointer[time.Time] // when a large request last made progress

	mu    sync.Mutex             // guards conns
	conns map[net.Conn]*tls.Conn // open connections, with their TLS layer if any; nil after Close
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
	// StallTimeout is how long a read or write on a Raft connection may wait without moving data
	// before the layer closes the connection. Default DefaultStallTimeout.
	StallTimeout time.Duration
	// Network carries the connections. The default is TCP.
	Network network.Network
	// OnForeign, if set, is called for each rejected connection from a member of another cluster.
	// With TLS, that member has presented a member certificate.
	OnForeign func(ForeignDial)
	// Leads, if set, reports whether this member is the leader, which it tells a peer that rejects it.
	Leads func() bool
}

// ForeignDial is a rejected connection from a member of another cluster.
type ForeignDial struct {
	ClusterID string
	From      net.Addr
	ByLeader  bool // the dialer is that cluster's leader
}

// Listen returns a Layer that listens on config.Addr.
func Listen(config Config) (*Layer, error) {
	config.Network = network.Or(config.Network, defaultNetwork())
	listener, err := config.Network.Listen(config.Addr)
	if err != nil {
		return nil, fmt.Errorf("listen for members on %s: %w", config.Addr, err)
	}
	advertise, err := advertisedAddr(listener.Addr(), config.AdvertiseHost)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}

	s := &Layer{
		network:      config.Network,
		listener:     listener,
		advertise:    advertise,
		logger:       config.Logger,
		security:     config.Security,
		onForeign:    config.OnForeign,
		leads:        config.Leads,
		warnings:     rate.NewLimiter(rate.Every(rejectionWarningInterval), rejectionWarnings),
		accepted:     make(chan *memberConn),
		peers:        make(chan *memberConn),
		prefaces:     make(chan struct{}, maxPrefaces),
		closed:       make(chan struct{}),
		disconnects:  make(chan struct{}, 1),
		stallTimeout: cmp.Or(config.StallTimeout, DefaultStallTimeout),
		conns:        map[net.Conn]*tls.Conn{},
	}
	s.Enter(config.ClusterID)

	s.wg.Add(2)
	go s.listen()
	go s.watchProgress()
	if s.security != nil {
		s.wg.Add(1)
		go s.watchTrust()
	}
	return s, nil
}

// advertisedAddr returns the address that other members dial: the listening address, with its host
// replaced by advertiseHost if that is set.
func advertisedAddr(listening net.Addr, advertiseHost string) (memberAddr, error) {
	host, port, _ := net.SplitHostPort(listening.String()) // a listener's address is valid
	if advertiseHost != "" {
		host = advertiseHost
	} else if net.ParseIP(host).IsUnspecified() {
		return "", fmt.Errorf("other members cannot reach %s: set the host to advertise", listening)
	}
	return memberAddr(net.JoinHostPort(host, port)), nil
}

// Enter sets the cluster ID. From then on, the layer connects only to members of that cluster.
func (s *Layer) Enter(clusterID string) { s.clusterID.Store(&clusterID) }

func defaultNetwork() network.TCP {
	return network.TCP{Control: controlSocket, KeepAlive: keepAlive()}
}

func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{
		Enable:   true,
		Idle:     5 * time.Second,
		Interval: 2 * time.Second,
		Count:    3,
	}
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

		raw, err := s.listener.Accept()
		if err != nil {
			<-s.prefaces
			select {
			case <-s.closed:
				return
			case <-time.After(acceptRetryPause):
				s.logger.Error("cannot accept a member connection", "error", err)
			}
			continue
		}

		if open := s.track(raw); !open {
			_ = raw.Close()
			<-s.prefaces
			return
		}
		s.wg.Add(1)
		go s.handlePreface(raw)
	}
}

// handlePreface completes the handshake and the preface of an accepted connection, and passes it to
// Raft or to gRPC. It releases the slot in s.prefaces that listen took.
func (s *Layer) handlePreface(raw net.Conn) {
	defer s.wg.Done()

	magic := ""
	conn, err := s.acceptTLS(raw)
	if err == nil {
		magic, err = receivePreface(conn, *s.clusterID.Load(), prefaceTimeout)
	}
	byLeader := errors.Is(err, ErrForeignCluster) && receiveLeads(conn)
	<-s.prefaces
	if err != nil {
		s.reportRejection(raw.RemoteAddr(), err, byLeader)
		s.drop(raw)
		return
	}

	consumer := s.accepted
	if magic == prefacePeers {
		consumer = s.peers
	}
	select {
	case consumer <- &memberConn{Conn: conn, raw: raw, layer: s}:
	case <-s.closed:
		s.drop(raw)
	}
}

// reportRejection logs why a connection was rejected, and calls Config.OnForeign if it came from a
// member of another cluster.
func (s *Layer) reportRejection(from net.Addr, err error, byLeader bool) {
	level := slog.LevelDebug
	misconfigured := errors.Is(err, ErrForeignCluster) || errors.Is(err, cert.ErrPlaintext)
	if misconfigured && s.warnings.Allow() {
		level = slog.LevelWarn
	}
	s.logger.Log(context.Background(), level, "rejected a member connection",
		"from", from, "error", err)

	theirCluster, _ := errors.AsType[foreignError](err)
	if theirCluster != "" && s.onForeign != nil {
		s.onForeign(ForeignDial{ClusterID: string(theirCluster), From: from, ByLeader: byLeader})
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

// drop unregisters a connection and closes it.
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
	case conn := <-s.accepted:
		watched := s.watch(conn, "" /* address */)
		return inboundConn{watched, s.disconnects}, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Dial opens a Raft connection to the member at address. A timeout of 0 stands for
// DefaultStallTimeout.
func (s *Layer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(timeout, DefaultStallTimeout))
	defer cancel()

	// Cancel the dial on Close, so that shutdown does not wait for an unresponsive address.
	go func() {
		select {
		case <-s.closed:
			cancel()
		case <-ctx.Done():
		}
	}()

	conn, err := s.dial(ctx, string(address), prefaceRaft)
	if err != nil {
		return nil, err
	}
	return s.watch(conn, string(address)), nil
}

// dial opens a connection for the protocol that magic selects. If the member at address does not
// use TLS, and this one allows plaintext, it dials again without TLS.
func (s *Layer) dial(ctx context.Context, address, magic string) (*memberConn, error) {
	encrypted := s.security != nil
	conn, err := s.connect(ctx, address, magic, encrypted)
	allowsPlaintext := encrypted && s.security.Plaintext
	if err != nil && allowsPlaintext && cert.SpeaksPlain(err) {
		return s.connect(ctx, address, magic, false /* encrypted */)
	}
	return conn, err
}

// connect makes one attempt to open a connection, up to the end of its preface.
func (s *Layer) connect(
	ctx context.Context, address, magic string, encrypted bool,
) (*memberConn, error) {
	raw, err := s.network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if open := s.track(raw); !open {
		return nil, errors.Join(net.ErrClosed, raw.Close())
	}

	conn := raw
	if encrypted {
		client := tls.Client(raw, s.security.Files.Peer())
		conn, err = s.handshake(ctx, raw, client)
	}
	if err == nil {
		deadline, _ := ctx.Deadline()
		err = sendPreface(conn, magic, *s.clusterID.Load(), deadline)
	}
	if errors.Is(err, ErrForeignCluster) && s.leads != nil && s.leads() {
		sendLeads(conn)
	}
	if err != nil {
		s.drop(raw)
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return &memberConn{Conn: conn, raw: raw, layer: s}, nil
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
