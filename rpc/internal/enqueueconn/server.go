// Package enqueueconn serves enqueue connections, which share the gRPC port. Package enqueuewire
// defines their protocol.
package enqueueconn

import (
	"context"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/base/enqueuewire"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Config connects a Server to the API. The functions receive the context of a unary Enqueue
// request, and return gRPC statuses.
type Config struct {
	// Authenticate verifies the credentials of a new connection.
	Authenticate func(ctx context.Context) error
	// Enqueue authorizes and handles a request.
	Enqueue func(ctx context.Context, req *pb.EnqueueRequest) (*pb.EnqueueResponse, error)
	// Reject counts a request that could not be received, and returns its status.
	Reject func(ctx context.Context, err error) error
	Budget *intake.Budget
	// MaxConns bounds the connections. Further clients are served by gRPC, and continue with unary
	// requests.
	MaxConns int
}

// Server serves enqueue connections.
type Server struct {
	cfg      Config
	requests context.Context // cancelled by Shutdown
	cancel   context.CancelFunc
	serving  sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	conns    map[*conn]struct{}
	draining bool
}

// New returns a server that receives its connections through Credentials.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, conns: map[*conn]struct{}{}}
	s.requests, s.cancel = context.WithCancel(context.Background())
	return s
}

// Count returns the number of open connections.
func (s *Server) Count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Drain closes each connection after its current request. It does not wait.
func (s *Server) Drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.draining = true
	for c := range s.conns {
		c.drain()
	}
}

// Shutdown drains the connections and waits for them. When ctx is done, it cancels the remaining
// requests.
func (s *Server) Shutdown(ctx context.Context) {
	s.Drain()
	defer s.cancel()
	defer context.AfterFunc(ctx, func() {
		s.cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			c.Abort()
		}
	})()
	s.serving.Wait()
}

// adopt starts serving a connection that has sent Hello, unless the server is full or draining.
func (s *Server) adopt(network net.Conn, auth credentials.AuthInfo) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining || len(s.conns) >= s.cfg.MaxConns {
		return false
	}
	c := newConn(network, &s.cfg)
	s.conns[c] = struct{}{}
	s.serving.Go(func() {
		ctx, cancel := context.WithCancel(s.requests) // so that requests do not contend for one Done channel
		defer cancel()
		c.serve(peer.NewContext(ctx, &peer.Peer{Addr: network.RemoteAddr(), LocalAddr: network.LocalAddr(), AuthInfo: auth}))
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
	})
	return true
}

// Credentials wraps the credentials of a gRPC server, and takes enqueue connections from it after
// their handshake.
func (s *Server) Credentials(inner credentials.TransportCredentials) credentials.TransportCredentials {
	return dispatcher{inner, s}
}

type dispatcher struct {
	credentials.TransportCredentials
	server *Server
}

// ServerHandshake implements credentials.TransportCredentials. gRPC has set a deadline for it.
func (d dispatcher) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	network, auth, err := d.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	read, offered, err := enqueuewire.Match(network, enqueuewire.Hello)
	if err != nil {
		_ = network.Close()
		return nil, nil, err
	}
	if offered && d.server.adopt(network, auth) {
		return nil, nil, credentials.ErrConnDispatched
	}
	return cert.Unread(network, read), auth, nil
}

// Clone implements credentials.TransportCredentials.
func (d dispatcher) Clone() credentials.TransportCredentials {
	return dispatcher{d.TransportCredentials.Clone(), d.server}
}
