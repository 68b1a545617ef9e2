package client

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/rowlock/rowlock/internal/base/enqueuewire"
)

// An enqueue connection is a second connection to a server, separate from gRPC. It carries one
// small enqueue request at a time in a simple framing (package enqueuewire), which costs both sides
// much less than gRPC. docs/adr/0022-small-requests.md has the measurements.
//
// enqueue_conn.go implements the connection. This file decides when a client has one:
//
//  1. Requests begin on gRPC. recordUnary counts the small ones, and opens a connection in the
//     background once they are frequent.
//  2. When the server has accepted the connection, a request can borrow it with take, and returns
//     it with put.
//  3. The connection is closed when it fails or is idle, or when the server or the token changes.
//
// No request waits for the connection: if take returns nil, the request uses gRPC. HTTP/2
// proxies, which decline the connection, therefore delay no request.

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

// enqueueConns opens, lends and closes a client's enqueue connection. It is safe for concurrent
// use.
//
// Invariant: there is at most one connection. While exists is set, it is either opening, in
// free, or lent to one request between take and put.
type enqueueConns struct {
	ctx     context.Context   // cancelled when the client closes
	pool    *pool             // the servers' endpoints and their gRPC connections
	enabled bool              // false if the configuration requires gRPC
	token   *TokenCredentials // nil without credentials
	opening sync.WaitGroup    // the goroutine that runs open

	mu sync.Mutex // guards the fields below

	// The connection.
	exists    bool         // set from the decision to open until discard
	free      *enqueueConn // nil if there is none, or it is opening or lent
	idleTimer *time.Timer  // runs closeIdle while a connection exists

	// The demand for it.
	lastUsed time.Time // when the last small request ended
	recent   int       // consecutive frequent requests, up to frequentRequests

	// The backoff after a failure.
	failedServer *endpoint     // the endpoint at which a connection last failed
	retryAt      time.Time     // when that endpoint may be tried again
	pause        time.Duration // the last pause; reset by a response on a connection
}

// newEnqueueConns returns an enqueueConns that has no connection yet.
//
// Enqueue connections bypass gRPC, so they are disabled if the program may have interceptors or its
// own credentials, which must see every request. They are also disabled for a OneShot client, which
// makes too few requests to benefit.
func newEnqueueConns(ctx context.Context, p *pool) *enqueueConns {
	token, _ := p.config.CallCredentials.(*TokenCredentials)
	ownCredentials := mayReadContext(p.config.CallCredentials)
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

// recordUnary records a successful gRPC request with size bytes of tasks. If small requests are
// frequent, it starts to open a connection to server.
func (s *enqueueConns) recordUnary(server *endpoint, size int) {
	if !s.enabled || size > enqueuewire.MaxTaskBytes {
		return
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	if now.Sub(s.lastUsed) >= enqueuewire.ClientIdle {
		s.recent = 0
	}
	s.lastUsed = now
	s.recent = min(s.recent+1, frequentRequests)

	backingOff := server == s.failedServer && now.Before(s.retryAt)
	if s.recent < frequentRequests || s.exists || backingOff {
		return
	}
	s.exists = true
	s.idleTimer = time.AfterFunc(enqueuewire.ClientIdle, s.closeIdle)
	s.opening.Go(func() { s.open(server) })
}

// open connects to server, and makes the connection available to take. A failure is not reported,
// because requests continue on gRPC. It only starts the backoff.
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

// authorization returns the current value of the authorization header, or an empty string without
// credentials. The token may come from the program's code, so a panic is returned as an error.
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

// take lends the connection for a request to server with size bytes of tasks. The caller must
// return it with put. take returns nil if the request is too large, or no usable connection is
// free.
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

	alive := conn.reaches(server)

	// A connection sends its token only when it opens, so a rotated token needs a new one.
	authorization, err := s.authorization()
	sameToken := err == nil && authorization == conn.authorization

	if !alive || !sameToken {
		s.put(conn, errConnEnded)
		return nil
	}
	return conn
}

// reaches reports whether the connection leads to server and appears to be open.
//
// Nothing reads from a free connection, so it does not notice when the server goes away. The gRPC
// connection does, and serves as the indicator. Checking before the write matters, because a
// request that is written to a dead connection has an unknown outcome.
func (c *enqueueConn) reaches(server *endpoint) bool {
	return c.endpoint == server &&
		server.conn.GetState() == connectivity.Ready &&
		server.route.Load() == c.route && // gRPC has not reconnected since c was opened
		c.wait.ctx.Err() == nil // the client has not closed c
}

// put takes a connection back after a request, with the request's error if it failed.
//
// If the server responded, even with an error (conn.refusal), the connection is kept. Otherwise it
// is closed. Only errConnBroken, an unexplained interruption, also delays the next connection.
func (s *enqueueConns) put(conn *enqueueConn, failure *Error) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	responded := failure == nil || failure == conn.refusal
	if responded {
		s.free = conn
		s.lastUsed = now
		s.pause = 0
		return
	}

	s.discard(conn)
	if failure == errConnBroken {
		s.pause = min(max(firstConnPause, 2*s.pause), longestConnPause)
		s.failedServer = conn.endpoint
		s.retryAt = now.Add(s.pause)
	}
}

// discard closes the connection. The caller holds mu.
func (s *enqueueConns) discard(c *enqueueConn) {
	c.close()
	s.idleTimer.Stop()
	s.free = nil
	s.exists = false
}

// closeIdle closes the connection if it is free and there has been no small request for
// enqueuewire.ClientIdle. Otherwise it sets the timer again, so requests need not reset it.
func (s *enqueueConns) closeIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()

	left := enqueuewire.ClientIdle - time.Since(s.lastUsed)
	switch {
	case s.free != nil && left <= 0:
		s.discard(s.free)
	case s.exists:
		// left can be negative while the connection is opening or lent. The minimum keeps the
		// timer from spinning.
		s.idleTimer.Reset(max(left, time.Second))
	}
}
