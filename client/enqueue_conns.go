package client

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/rowlock/rowlock/internal/base/enqueuewire"
)

// A producer that enqueues often sends its small requests on an enqueue connection, which costs both sides much less than gRPC. The
// connection is opened in the background and used only once the server has accepted it. Older servers and HTTP/2 proxies therefore
// delay no request.

const (
	// frequentRequests is how many small requests, each within enqueuewire.ClientIdle of the last, justify a connection.
	frequentRequests = 4
	// After a connection has been declined or broken, requests use gRPC for a pause that doubles until a connection works again.
	firstConnPause, longestConnPause = time.Second, 5 * time.Minute
)

// enqueueConns opens, lends and closes a producer's enqueue connection.
type enqueueConns struct {
	ctx     context.Context
	pool    *pool
	enabled bool
	token   *TokenCredentials // nil without credentials
	opening sync.WaitGroup

	mu       sync.Mutex   // guards the fields below
	free     *enqueueConn // nil if there is none, or it is lent
	exists   bool         // a connection is opening, free or lent
	used     time.Time    // when the last small request ended
	recent   int          // consecutive frequent requests
	idle     *time.Timer  // runs closeIdle while a connection exists
	avoided  *endpoint    // the endpoint at which a connection last failed
	avoidEnd time.Time
	pause    time.Duration // after the last failure; zero once a request has succeeded on a connection
}

func newEnqueueConns(ctx context.Context, p *pool) *enqueueConns {
	// The program's interceptors and its own credentials must see every request.
	token, isToken := p.config.CallCredentials.(*TokenCredentials)
	enabled := !p.config.OneShot && len(p.config.DialOptions) == 0 && (isToken || p.config.CallCredentials == nil)
	return &enqueueConns{ctx: ctx, pool: p, enabled: enabled, token: token}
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

// consider records a successful gRPC request, and opens a connection if small requests are frequent.
func (s *enqueueConns) consider(ep *endpoint, size int) {
	if !s.enabled || size > enqueuewire.MaxTaskBytes {
		return
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.used) >= enqueuewire.ClientIdle {
		s.recent = 0
	}
	s.used, s.recent = now, min(s.recent+1, frequentRequests)
	if s.recent < frequentRequests || s.exists || ep == s.avoided && now.Before(s.avoidEnd) {
		return
	}
	s.exists, s.idle = true, time.AfterFunc(enqueuewire.ClientIdle, s.closeIdle)
	s.opening.Go(func() {
		c := &enqueueConn{pool: s.pool, endpoint: ep}
		if guarded(func() error { return c.open(s.ctx, s.authorization) }) != nil {
			s.put(c, errConnBroken)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.free = c
	})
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

// take lends the connection for a request of the given size, or returns nil. The caller must call put.
func (s *enqueueConns) take(ep *endpoint, size int) *enqueueConn {
	if !s.enabled || size > enqueuewire.MaxTaskBytes {
		return nil
	}
	s.mu.Lock()
	c := s.free
	s.free = nil
	s.mu.Unlock()
	if c == nil {
		return nil
	}
	// Nothing reads from a free connection, but gRPC notices when the server goes away. A request that is not sent has a known outcome.
	alive := c.endpoint == ep && ep.conn.GetState() == connectivity.Ready && ep.route.Load() == c.route && c.wait.ctx.Err() == nil
	if authorization, err := s.authorization(); !alive || err != nil || authorization != c.authorization {
		s.put(c, errConnEnded)
		return nil
	}
	return c
}

// put takes a connection back after a request that ended with e.
func (s *enqueueConns) put(c *enqueueConn, e *Error) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if e == nil || e == c.refusal {
		s.free, s.used, s.pause = c, now, 0
		return
	}
	s.discard(c)
	if e == errConnBroken {
		s.pause = min(max(firstConnPause, 2*s.pause), longestConnPause)
		s.avoided, s.avoidEnd = c.endpoint, now.Add(s.pause)
	}
}

// discard closes the connection. The caller holds mu.
func (s *enqueueConns) discard(c *enqueueConn) {
	c.close()
	s.idle.Stop()
	s.free, s.exists = nil, false
}

// closeIdle closes a connection that is no longer used.
func (s *enqueueConns) closeIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch left := enqueuewire.ClientIdle - time.Since(s.used); {
	case s.free != nil && left <= 0:
		s.discard(s.free)
	case s.exists:
		s.idle.Reset(max(left, time.Second))
	}
}
