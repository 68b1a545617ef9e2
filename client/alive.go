package client

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// A frozen process or a vanished machine keeps its connections open for a while. While calls wait for a server, the client therefore
// measures its silence, sends a health check after a while, and fails the calls over if nothing arrives. To avoid abandoning a server
// that is only busy, any received byte counts as a response, time in which this program did not run is ignored, and a slow response
// extends later timeouts.

const (
	// look is how often the silence of a server is measured.
	look = 250 * time.Millisecond
	// suspectAfter is the silence after which a server is probed.
	suspectAfter = 500 * time.Millisecond
	// The probe timeout is slowFactor times the slowest recent response, between answerMin and answerMax.
	answerMin  = time.Second
	answerMax  = 8 * time.Second
	slowFactor = 4
	// hanging is the response time beyond which a server counts as frozen instead of slow.
	hanging = 3 * time.Second
)

// life tracks whether a server responds.
type life struct {
	check func(ctx context.Context) error // probes the server
	heard atomic.Uint64                   // counts reads from the server

	mu      sync.Mutex // guards the fields below
	waiting map[*patience]struct{}
	last    time.Time // of the last measurement
	seen    uint64    // heard at that time
	silence time.Duration
	slowest time.Duration // the slowest recent response to a probe
	asking  bool

	measuring bool // measure is scheduled
}

// patience is one call's wait for a server. Its context ends with the cause ErrUnavailable if the server stays silent.
type patience struct {
	ctx    context.Context // of the waiting call
	cancel context.CancelCauseFunc
	life   *life
}

func (l *life) wait(ctx context.Context) *patience {
	p := l.waiter(ctx)
	p.begin()
	return p
}

// waiter returns a patience that is not waiting yet.
func (l *life) waiter(ctx context.Context) *patience {
	p := &patience{life: l}
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	return p
}

// begin starts waiting. An enqueue connection waits once for each response.
func (p *patience) begin() {
	l := p.life
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting == nil {
		l.waiting = make(map[*patience]struct{})
	}
	l.waiting[p] = struct{}{}
	if len(l.waiting) == 1 {
		l.last, l.seen, l.silence = time.Now(), l.heard.Load(), 0
	}
	if !l.measuring { // the timer lapses by itself: setting one for each call would wake another thread
		l.measuring = true
		time.AfterFunc(look, l.measure)
	}
}

// end stops waiting, and cancels the context.
func (p *patience) end() {
	p.pause()
	p.cancel(nil)
}

// pause stops waiting until the next begin.
func (p *patience) pause() {
	l := p.life
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, p)
}

// measure checks whether anything has arrived since the last measurement.
func (l *life) measure() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p := range l.waiting {
		if p.ctx.Err() != nil { // a stream that its caller abandoned
			delete(l.waiting, p)
		}
	}
	if l.measuring = len(l.waiting) > 0; !l.measuring {
		return
	}
	now, heard := time.Now(), l.heard.Load()
	// A late measurement means that this program did not run, so it could not have received anything.
	passed := min(now.Sub(l.last), look+look/4)
	l.last = now
	if l.silence += passed; heard != l.seen {
		l.seen, l.silence = heard, 0
	}
	l.slowest -= l.slowest / 64 // halves in about ten seconds
	switch {
	case l.silence >= suspectAfter+min(max(answerMin, slowFactor*l.slowest), answerMax):
		for p := range l.waiting {
			p.cancel(ErrUnavailable)
		}
		clear(l.waiting)
		l.measuring = false
		return
	case l.silence >= suspectAfter && !l.asking:
		l.asking = true
		go l.ask()
	}
	time.AfterFunc(look-l.silence%look, l.measure)
}

// ask probes the server and records its response time. An error response counts too.
func (l *life) ask() {
	took := time.Duration(0)
	defer func() {
		_ = recover() // the program's interceptors and credentials must not crash this goroutine
		l.mu.Lock()
		defer l.mu.Unlock()
		l.asking, l.slowest = false, max(l.slowest, took)
	}()
	ctx, cancel := context.WithTimeout(context.Background(), hanging)
	defer cancel()
	begin := time.Now()
	switch status.Code(l.check(ctx)) {
	case codes.DeadlineExceeded, codes.Unavailable, codes.Canceled:
	default:
		l.heard.Add(1)
		took = time.Since(begin)
	}
}

// healthOf returns a health check for a connection.
func healthOf(conn *grpc.ClientConn) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		return err
	}
}

// listening wraps transport credentials to observe an endpoint's connections.
type listening struct {
	credentials.TransportCredentials
	endpoint *endpoint
}

// ClientHandshake records the route, and wraps the connection to count its reads.
func (c listening) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c.endpoint.route.Store(&route{conn.RemoteAddr(), authority})
	return c.TransportCredentials.ClientHandshake(ctx, authority, &heardConn{conn, &c.endpoint.life.heard})
}

// Clone copies the credentials.
func (c listening) Clone() credentials.TransportCredentials {
	return listening{c.TransportCredentials.Clone(), c.endpoint}
}

type heardConn struct {
	net.Conn
	heard *atomic.Uint64
}

// Read counts reads that return data.
func (c *heardConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.heard.Add(1)
	}
	return n, err
}
