package client

import (
	"cmp"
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

// A frozen process or a vanished machine keeps its connections open for a while. While calls wait
// for a server, the client therefore measures its silence, sends a health check after a while, and
// fails the calls over if nothing arrives. To avoid abandoning a server that is only busy, any
// received byte counts as a response, time in which this program did not run is ignored, and a slow
// response extends later timeouts. A server reads the requests of a connection in order, so a burst
// of calls is interspersed with probes: one at its end would wait for all of them.

const (
	// measureInterval is how often the silence of a server is measured.
	measureInterval = 250 * time.Millisecond
	// suspectAfter is the silence after which a server is probed.
	suspectAfter = 500 * time.Millisecond
	// The probe timeout is slowFactor times the slowest recent response, bounded by minProbeTimeout
	// and maxProbeTimeout.
	minProbeTimeout = time.Second
	maxProbeTimeout = 8 * time.Second
	slowFactor      = 4
	// A write that can be retried at another address has shorter limits, so that it arrives there
	// when a new leader has been elected.
	urgentSuspectAfter, urgentProbeTimeout = 200 * time.Millisecond, 450 * time.Millisecond
	// frozenAfter is the response time beyond which a server counts as frozen instead of slow.
	frozenAfter = 3 * time.Second
	// While burstCalls are waiting, a probe is also sent whenever callsPerProbe calls have begun. The
	// scheduler reorders calls and probes, so some gaps are several times as long.
	burstCalls    = 256
	callsPerProbe = 32
)

// livenessMonitor detects a server that has stopped responding while calls are waiting for it.
type livenessMonitor struct {
	check func(ctx context.Context) error // probes the server
	heard lastRead

	mu        sync.Mutex // guards the fields below
	waiting   map[*pendingCall]struct{}
	last      time.Time // the time of the last measurement
	seen      int64     // the value of heard at that time
	silence   time.Duration
	suspected time.Duration // the value of silence when a probe became due, or 0
	slowest   time.Duration // the slowest recent response to a probe
	probing   bool          // a probe of a silent server is in progress
	begun     uint          // calls so far

	measuring bool // measure is scheduled
}

// pendingCall is a call that is waiting for a server. Its context is cancelled with the cause
// ErrUnavailable if the server stays silent.
type pendingCall struct {
	ctx     context.Context // the context of the waiting call
	cancel  context.CancelCauseFunc
	monitor *livenessMonitor
	urgent  bool // a write that can be retried elsewhere; must not change while the call waits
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
		l.last = time.Now()
		l.seen = l.heard.Load()
		l.silence = 0
		l.suspected = 0
	}
	l.begun++
	if l.begun%callsPerProbe == 0 && len(l.waiting) >= burstCalls {
		go l.probe()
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
	l.measuring = len(l.waiting) > 0
	if !l.measuring {
		return
	}
	// A late measurement means that this program did not run, so it could not have received anything.
	now := time.Now()
	l.silence += min(now.Sub(l.last), measureInterval+measureInterval/4)
	if heard := l.heard.Load(); heard != l.seen {
		l.seen = heard
		l.silence = min(l.silence, clockReading()-time.Duration(heard))
		l.suspected = 0
		if !l.hasUrgentCall() { // other calls count from here, which spaces the probes of an idle stream
			l.silence = 0
		}
	}
	l.last = now
	l.slowest -= l.slowest / 64 // halves in about ten seconds
	suspect := false
	for p := range l.waiting {
		switch limit, timeout := p.patience(l.slowest); {
		case l.suspected > 0 && l.silence >= max(l.suspected, limit)+timeout:
			p.cancel(ErrUnavailable)
			delete(l.waiting, p)
		case l.silence >= limit:
			suspect = true
		}
	}
	if suspect {
		l.suspected = cmp.Or(l.suspected, l.silence)
		if !l.probing {
			l.probing = true
			go func() {
				l.probe()
				l.mu.Lock()
				defer l.mu.Unlock()
				l.probing = false
			}()
		}
	}
	time.AfterFunc(measureInterval-l.silence%measureInterval, l.measure)
}

// hasUrgentCall reports whether an urgent call is waiting. The caller holds mu.
func (l *livenessMonitor) hasUrgentCall() bool {
	for p := range l.waiting {
		if p.urgent {
			return true
		}
	}
	return false
}

// patience returns the silence after which the call wants a probe, and how long it waits for the
// response.
func (p *pendingCall) patience(slowest time.Duration) (silence, timeout time.Duration) {
	silence = suspectAfter
	timeout = minProbeTimeout
	if p.urgent {
		silence = urgentSuspectAfter
		timeout = urgentProbeTimeout
	}
	return silence, min(max(timeout, slowFactor*slowest), maxProbeTimeout)
}

// probe sends a health check and records the response time. An error response counts too.
func (l *livenessMonitor) probe() {
	took := time.Duration(0)
	defer func() {
		_ = recover() // the program's interceptors and credentials must not crash this goroutine
		l.mu.Lock()
		defer l.mu.Unlock()
		l.slowest = max(l.slowest, took)
	}()
	ctx, cancel := context.WithTimeout(context.Background(), frozenAfter)
	defer cancel()
	begin := time.Now()
	switch status.Code(l.check(ctx)) {
	case codes.DeadlineExceeded, codes.Unavailable, codes.Canceled:
	default:
		l.heard.record()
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

// ClientHandshake records the route, and wraps the connection to record its reads.
func (c observingCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c.endpoint.route.Store(&route{conn.RemoteAddr(), authority})
	return c.TransportCredentials.ClientHandshake(ctx, authority, &observedConn{conn, &c.endpoint.liveness.heard})
}

// Clone copies the credentials.
func (c observingCredentials) Clone() credentials.TransportCredentials {
	return observingCredentials{c.TransportCredentials.Clone(), c.endpoint}
}

// clockStart is the origin of clockReading.
var clockStart = time.Now()

// clockReading returns the time on the monotonic clock.
func clockReading() time.Duration { return time.Since(clockStart) }

// lastRead holds the clockReading at which data last arrived from a server.
type lastRead struct{ atomic.Int64 }

func (r *lastRead) record() { r.Store(int64(clockReading())) }

// any reports whether data has ever arrived.
func (r *lastRead) any() bool { return r.Load() != 0 }

type observedConn struct {
	net.Conn
	heard *lastRead
}

// Read records reads that return data.
func (c *observedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.heard.record()
	}
	return n, err
}
