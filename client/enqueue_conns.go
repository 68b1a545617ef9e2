package client

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/rowlock/rowlock/internal/base/enqueuewire"
)

// A producer that enqueues often sends its small requests on an enqueue connection, which costs
// both sides much less than gRPC. The connection is opened in the background and used only once
// the server has accepted it. Older servers and HTTP/2 proxies therefore delay no request. ADR
// 22 has the measurements.

const (
	// frequentRequests is how many small requests, each within enqueuewire.ClientIdle of the
	// last, justify a connection. With longer gaps, it would be closed as idle before its next
	// use.
	frequentRequests = 4

	// After a connection has been declined or broken, requests use gRPC for a pause that
	// doubles until a connection works again. A single break costs a second of gRPC, and a
	// proxy that always declines sees one attempt in five minutes from the tenth failure on.
	firstConnPause   = time.Second
	longestConnPause = 5 * time.Minute
)

// enqueueConns opens, lends and closes a producer's enqueue connection.
//
// Invariant: there is at most one connection. While exists is set, it is either opening, in
// free, or lent to one request between take and put.
type enqueueConns struct {
	ctx     context.Context
	pool    *pool
	enabled bool              // false if the configuration requires gRPC
	token   *TokenCredentials // nil without credentials
	opening sync.WaitGroup    // the goroutine that runs open

	mu sync.Mutex // guards the fields below

	// The connection.
	exists bool
	free   *enqueueConn // nil if there is none, or it is lent
	idle   *time.Timer  // runs closeIdle while a connection exists

	// The demand for it.
	used   time.Time // when the last small request ended
	recent int       // consecutive frequent requests, up to frequentRequests

	// The backoff after a failure.
	avoided  *endpoint     // the endpoint at which a connection last failed
	avoidEnd time.Time     // when that endpoint may be tried again
	pause    time.Duration // zero once a request has succeeded on a connection
}

func newEnqueueConns(ctx context.Context, p *pool) *enqueueConns {
	// The program's interceptors and its own credentials must see every request.
	token, isToken := p.config.CallCredentials.(*TokenCredentials)
	ownCredentials := p.config.CallCredentials != nil && !isToken
	mayIntercept := len(p.config.DialOptions) > 0

	return &enqueueConns{
		ctx:     ctx,
		pool:    p,
		enabled: !p.config.OneShot && !mayIntercept && !ownCredentials,
		token:   token,
	}
}

// close closes the connection. The context must have been cancelled, and no connection may be lent.
func (s *enqueueConns) close() {
	s.opening.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.free != nil {
		s.discard(s.free)
	}
}

// consider records a successful gRPC request, and opens a connection if small requests are
// frequent.
func (s *enqueueConns) consider(server *endpoint, size int) {
	if !s.enabled || size > enqueuewire.MaxTaskBytes {
		return
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	if now.Sub(s.used) >= enqueuewire.ClientIdle {
		s.recent = 0
	}
	s.used = now
	s.recent = min(s.recent+1, frequentRequests)

	backingOff := server == s.avoided && now.Before(s.avoidEnd)
	if s.recent < frequentRequests || s.exists || backingOff {
		return
	}
	s.exists = true
	s.idle = time.AfterFunc(enqueuewire.ClientIdle, s.closeIdle)
	s.opening.Go(func() { s.open(server) })
}

// open connects to server, and makes the connection available to take.
func (s *enqueueConns) open(server *endpoint) {
	conn := &enqueueConn{pool: s.pool, endpoint: server}
	err := guarded(func() error { return conn.open(s.ctx, s.authorization) })
	if err != nil {
		s.put(conn, errConnBroken)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = conn
}

// authorization returns the current value of the authorization header.
func (s *enqueueConns) authorization() (value string, err error) {
	if s.token == nil {
		return "", nil
	}
	err = guarded(func() (err error) {
		value, err = s.token.header()
		return err
	})
	return value, err
}

// take lends the connection for a request of the given size, or returns nil. The caller must
// call put.
func (s *enqueueConns) take(server *endpoint, size int) *enqueueConn {
	if !s.enabled || size > enqueuewire.MaxTaskBytes {
		return nil
	}

	s.mu.Lock()
	conn := s.free
	s.free = nil
	s.mu.Unlock()
	if conn == nil {
		return nil
	}

	// Nothing reads from a free connection, but gRPC notices when the server goes away. Check
	// that first, because a request that is not sent has a known outcome.
	alive := conn.endpoint == server &&
		server.conn.GetState() == connectivity.Ready &&
		server.route.Load() == conn.route &&
		conn.wait.ctx.Err() == nil

	// A connection sends its token only when it opens, so a rotated token needs a new one.
	authorization, err := s.authorization()
	sameToken := err == nil && authorization == conn.authorization

	if !alive || !sameToken {
		s.put(conn, errConnEnded)
		return nil
	}
	return conn
}

// put takes a connection back after a request, with the request's error if it failed.
func (s *enqueueConns) put(conn *enqueueConn, failure *Error) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	responded := failure == nil || failure == conn.refusal
	if responded {
		s.free = conn
		s.used = now
		s.pause = 0
		return
	}

	s.discard(conn)
	if failure == errConnBroken {
		s.pause = min(max(firstConnPause, 2*s.pause), longestConnPause)
		s.avoided = conn.endpoint
		s.avoidEnd = now.Add(s.pause)
	}
}

// discard closes the connection. The caller holds mu.
func (s *enqueueConns) discard(c *enqueueConn) {
	c.close()
	s.idle.Stop()
	s.free = nil
	s.exists = false
}

// closeIdle closes a connection that is no longer used.
func (s *enqueueConns) closeIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()

	left := enqueuewire.ClientIdle - time.Since(s.used)
	switch {
	case s.free != nil && left <= 0:
		s.discard(s.free)
	case s.exists:
		// A lent connection may be overdue. The minimum keeps the timer from spinning.
		s.idle.Reset(max(left, time.Second))
	}
}
