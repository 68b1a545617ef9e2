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
	// measureInterval is how often the silence of a server is measured.
	measureInterval = 250 * time.Millisecond
	// suspectAfter is the silence after which a server is probed.
	suspectAfter = 500 * time.Millisecond
	// The probe timeout is slowFactor times the slowest recent response, bounded by minProbeTimeout and maxProbeTimeout.
	minProbeTimeout = time.Second
	maxProbeTimeout = 8 * time.Second
	slowFactor      = 4
	// frozenAfter is the response time beyond which a server counts as frozen instead of slow.
	frozenAfter = 3 * time.Second
)

// livenessMonitor detects a server that has stopped responding while calls are waiting for it.
type livenessMonitor struct {
	check func(ctx context.Context) error // probes the server
	reads atomic.Uint64                   // counts reads from the server

	mu      sync.Mutex // guards the fields below
	waiting map[*pendingCall]struct{}
	last    time.Time // the time of the last measurement
	seen    uint64    // the value of reads at that time
	silence time.Duration
	slowest time.Duration // the slowest recent response to a probe
	probing bool

	measuring bool // measure is scheduled
}

// pendingCall is a call that is waiting for a server. Its context is cancelled with the cause ErrUnavailable if the server stays silent.
type pendingCall struct {
	ctx     context.Context // the context of the waiting call
	cancel  context.CancelCauseFunc
	monitor *livenessMonitor
}

func (l *livenessMonitor) wait(ctx context.Context) *pendingCall {
	p := l.newCall(ctx)
	p.begin()
	return p
}

// newCall returns a pendingCall that is not waiting yet.
func (l *livenessMonitor) newCall(ctx context.Context) *pendingCall {
	p := &pendingCall{monitor: l}
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	return p
}

// begin starts waiting. An enqueue connection waits once for each response.
func (p *pendingCall) begin() {
	l := p.monitor
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting == nil {
		l.waiting = make(map[*pendingCall]struct{})
	}
	l.waiting[p] = struct{}{}
	if len(l.waiting) == 1 {
		l.last, l.seen, l.silence = time.Now(), l.reads.Load(), 0
	}
	if !l.measuring { // calls share one timer, because starting one per call would wake another thread
		l.measuring = true
		time.AfterFunc(measureInterval, l.measure)
	}
}

// end stops waiting, and cancels the context.
func (p *pendingCall) end() {
	p.pause()
	p.cancel(nil)
}

// pause stops waiting until the next begin.
func (p *pendingCall) pause() {
	l := p.monitor
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, p)
}

// measure checks whether anything has arrived since the last measurement.
func (l *livenessMonitor) measure() {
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
	now, heard := time.Now(), l.reads.Load()
	// A late measurement means that this program did not run, so it could not have received anything.
	passed := min(now.Sub(l.last), measureInterval+measureInterval/4)
	l.last = now
	if l.silence += passed; heard != l.seen {
		l.seen, l.silence = heard, 0
	}
	l.slowest -= l.slowest / 64 // halves in about ten seconds
	switch {
	case l.silence >= suspectAfter+min(max(minProbeTimeout, slowFactor*l.slowest), maxProbeTimeout):
		for p := range l.waiting {
			p.cancel(ErrUnavailable)
		}
		clear(l.waiting)
		l.measuring = false
		return
	case l.silence >= suspectAfter && !l.probing:
		l.probing = true
		go l.probe()
	}
	time.AfterFunc(measureInterval-l.silence%measureInterval, l.measure)
}

// probe sends a health check and records the response time. An error response counts too.
func (l *livenessMonitor) probe() {
	took := time.Duration(0)
	defer func() {
		_ = recover() // the program's interceptors and credentials must not crash this goroutine
		l.mu.Lock()
		defer l.mu.Unlock()
		l.probing, l.slowest = false, max(l.slowest, took)
	}()
	ctx, cancel := context.WithTimeout(context.Background(), frozenAfter)
	defer cancel()
	begin := time.Now()
	switch status.Code(l.check(ctx)) {
	case codes.DeadlineExceeded, codes.Unavailable, codes.Canceled:
	default:
		l.reads.Add(1)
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

// observingCredentials wraps transport credentials to observe an endpoint's connections.
type observingCredentials struct {
	credentials.TransportCredentials
	endpoint *endpoint
}

// ClientHandshake records the route, and wraps the connection to count its reads.
func (c observingCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c.endpoint.route.Store(&route{conn.RemoteAddr(), authority})
	return c.TransportCredentials.ClientHandshake(ctx, authority, &countingConn{conn, &c.endpoint.liveness.reads})
}

// Clone copies the credentials.
func (c observingCredentials) Clone() credentials.TransportCredentials {
	return observingCredentials{c.TransportCredentials.Clone(), c.endpoint}
}

type countingConn struct {
	net.Conn
	reads *atomic.Uint64
}

// Read counts reads that return data.
func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.reads.Add(1)
	}
	return n, err
}
