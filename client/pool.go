package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// A dead peer is detected after keepaliveTime + keepaliveTimeout while calls are in flight.
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 5 * time.Second
	connectTimeout   = 3 * time.Second
	// maxDialWait is the longest pause between two attempts to connect to one address.
	maxDialWait = time.Second
	// A response may contain 1,000 tasks with payloads.
	maxResponseBytes = 64 << 20
	streamWindow     = 1 << 20
	connWindow       = 4 << 20
	// maxEndpoints bounds the known addresses, including those learned from servers.
	maxEndpoints = 32
)

// endpoint is a server's address and its connection, which is opened on first use.
type endpoint struct {
	addr     string
	conn     *grpc.ClientConn
	liveness livenessMonitor
	// route changes with each new connection. It is nil before the first.
	route atomic.Pointer[route]
}

// pool is a grpc.ClientConnInterface over several addresses. All calls go to the current endpoint.
// If it is unavailable, the pool fails over to the next one, or to the leader if a server named it.
type pool struct {
	config    Config
	transport credentials.TransportCredentials
	options   []grpc.DialOption
	current   atomic.Pointer[endpoint]
	reach     reachability
	served    atomic.Bool   // a server has responded
	level     atomic.Uint32 // a feature level that the cluster is known to have

	ctx        context.Context // for background goroutines
	cancel     context.CancelFunc
	background sync.WaitGroup

	mu        sync.Mutex // guards the fields below, and changes of current
	endpoints []*endpoint
	closed    bool
	switching leaderSwitch
}

func newPool(config Config, firstLogger *slog.Logger) (*pool, error) {
	transport := config.TransportCredentials
	if transport == nil {
		transport = insecure.NewCredentials()
	}
	p := &pool{config: config, transport: transport, reach: reachability{first: firstLogger, later: config.Logger}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.options = []grpc.DialOption{
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: grpcbackoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxDialWait,
			},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithInitialWindowSize(streamWindow),
		grpc.WithInitialConnWindowSize(connWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		grpc.WithDisableServiceConfig(),
	}
	if config.CallCredentials != nil {
		p.options = append(p.options, grpc.WithPerRPCCredentials(callCredentials{config.CallCredentials}))
	}
	if config.Dial != nil {
		p.options = append(p.options, grpc.WithContextDialer(config.Dial))
	}
	p.options = append(p.options, config.DialOptions...)
	for _, addr := range config.Addrs {
		if _, err := p.add(addr); err != nil {
			return nil, errors.Join(err, p.close())
		}
	}
	p.current.Store(p.endpoints[0])
	return p, nil
}

// add creates an endpoint. The caller holds mu, or has the only reference to the pool.
func (p *pool) add(addr string) (*endpoint, error) {
	e, err := p.dial(addr)
	if err == nil {
		p.endpoints = append(p.endpoints, e)
	}
	return e, err
}

// dial creates an endpoint without adding it to the pool.
func (p *pool) dial(addr string) (*endpoint, error) {
	e := &endpoint{addr: addr}
	options := append([]grpc.DialOption{grpc.WithTransportCredentials(observingCredentials{p.transport, e})}, p.options...)
	target, prefix := unixsocket.SplitPrefix(addr)
	conn, err := grpc.NewClient(unixsocket.Target(target), append(options, withPrefix(prefix)...)...)
	if err != nil {
		return nil, fmt.Errorf("client: address %q: %w", addr, err)
	}
	e.conn = conn
	e.liveness.check = healthOf(conn)
	return e, nil
}

// inBackground starts a goroutine that close waits for. It returns false if the pool is closed.
func (p *pool) inBackground(work func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.background.Go(work)
	}
	return !p.closed
}

// close closes the connections and waits for background goroutines.
func (p *pool) close() error {
	defer p.background.Wait()
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var errs []error
	for _, e := range p.endpoints {
		errs = append(errs, e.conn.Close())
	}
	p.endpoints = nil
	return errors.Join(errs...)
}

// Invoke makes a unary call, retrying with failover while servers are unavailable. It implements
// grpc.ClientConnInterface.
func (p *pool) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if m, ok := args.(proto.Message); ok {
		if err := checkText(m); err != nil {
			return err
		}
	}
	if err := checkTaskSizes(args); err != nil {
		return err
	}
	named, _ := args.(interface{ GetRequestId() string })
	f := outcomeTracker{reads: reads(method), named: named != nil && named.GetRequestId() != ""}
	r := retrier{bound: p.config.RetryFor, began: time.Now()}
	renewal := newTokenRenewal(&p.config, args)
	for {
		ep := p.current.Load()
		sent, e := p.once(ctx, ep, method, args, reply, opts...)
		if e == nil {
			return nil
		}
		f.record(ep, sent, e)
		if renewal.renew(e) {
			r = retrier{bound: p.config.RetryFor, began: time.Now()}
			continue
		}
		if err := r.wait(ctx, e); err != nil {
			return f.wrap(p.final(ctx, err))
		}
	}
}

// connect waits until the endpoint is connected or has failed, and reports whether it is connected.
func (e *endpoint) connect(ctx context.Context) bool {
	for {
		state := e.conn.GetState()
		switch state {
		case connectivity.Ready:
			return true
		case connectivity.TransientFailure, connectivity.Shutdown:
			return false
		case connectivity.Idle:
			e.conn.Connect()
		}
		if !e.conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
}

// send is once without the check of the feature level.
func (p *pool) send(ctx context.Context, ep *endpoint, method string, args, reply any, opts ...grpc.CallOption) (sent bool, _ *Error) {
	w := ep.liveness.newCall(ctx)
	w.urgent = isShortWrite(args) && p.hasAlternative(ep)
	w.begin()
	defer w.end()
	var to peer.Peer
	var header metadata.MD
	e := p.errorOf(guarded(func() error {
		return ep.conn.Invoke(w.ctx, method, args, reply, append(opts[:len(opts):len(opts)], grpc.Peer(&to), grpc.Header(&header))...)
	}))
	if e == nil || to.Addr != nil {
		p.reach.found()
	} else if ctx.Err() == nil {
		p.missed(ep, e)
	}
	if e == nil {
		p.served.Store(true)
		if leader := leaderIn(header); leader != "" {
			p.switchInBackground(ep, leader)
		}
		return true, nil
	}
	if ctx.Err() == nil && w.ctx.Err() != nil {
		e = silent(ep)
	}
	p.failOverIfAtFault(w.ctx, ep, e)
	return to.Addr != nil, e
}

// isShortWrite reports whether a request changes something, is applied once however often it is
// sent, and does not wait at the server.
func isShortWrite(request any) bool {
	switch r := request.(type) {
	case *rowlockv1.EnqueueRequest:
		return true
	case *rowlockv1.ExchangeRequest, interface{ GetWaitSeconds() float64 }:
		return false
	case interface{ GetRequestId() string }:
		return r.GetRequestId() != ""
	}
	return false
}

// hasAlternative reports whether a call can leave an endpoint that has worked, and be retried at
// another.
func (p *pool) hasAlternative(ep *endpoint) bool {
	return p.config.RetryFor >= 0 && (len(p.config.Addrs) > 1 || ep.addr != p.config.Addrs[0]) && ep.liveness.heard.any()
}

// guarded converts panics to errors, because the program's interceptors and credentials run on the
// client's goroutines.
func guarded(call func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &Error{Code: codes.Internal, Reason: "panic", Message: fmt.Sprintf("panic in the program's interceptors or credentials: %v", v)}
		}
	}()
	return call()
}

// silent returns the error of a call whose server stopped responding.
func silent(ep *endpoint) *Error {
	return &Error{
		Code: codes.Unavailable, Reason: reasonSilent,
		Message: "the server at " + ep.addr + " is not responding: it is stalled or unreachable",
	}
}

// final returns the error for the caller, which includes its context's error if the context has
// ended.
func (p *pool) final(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w (last error: %w)", ctx.Err(), err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrClosed
	}
	return err
}

// failOverIfAtFault fails over if an error is the endpoint's fault. Once the context is done, that
// is the case only if it was cancelled because the server did not respond.
func (p *pool) failOverIfAtFault(ctx context.Context, ep *endpoint, e *Error) {
	switch {
	case ctx.Err() == nil:
		p.failed(ep, e)
	case errors.Is(context.Cause(ctx), ErrUnavailable):
		p.failed(ep, &Error{Code: codes.Unavailable, Message: "no response"})
	}
}

// failed fails over from an unavailable endpoint.
func (p *pool) failed(ep *endpoint, e *Error) {
	unavailable := e.Code == codes.Unavailable
	if e.stay || (!unavailable && e.leader == "") {
		return
	}
	if next := p.leave(ep, e.leader); next != nil {
		defer func() { _ = recover() }() // the program's log handler may panic
		p.config.Logger.Info("server unavailable, trying the next", "addr", ep.addr, "next", next.addr, "error", e.Message)
	}
}

// leave replaces the current endpoint and returns the new one, or nil if nothing changed.
func (p *pool) leave(ep *endpoint, hint string) *endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.current.Load() != ep {
		return nil
	}
	next := p.after(ep, hint)
	if next == ep {
		return nil
	}
	p.current.Store(next)
	return next
}

// size returns the number of known addresses.
func (p *pool) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.endpoints)
}

// skip moves to the next address, even though the current one is available.
func (p *pool) skip() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.current.Store(p.after(p.current.Load(), ""))
	}
}

// after returns the endpoint of the address hinted at, or else the next one. The caller holds mu.
func (p *pool) after(ep *endpoint, hint string) *endpoint {
	if hint != "" {
		if e := p.known(hint); e != nil {
			return e
		}
		if addr, err := completeAddr(hint); err == nil && len(p.endpoints) < maxEndpoints {
			if e, err := p.add(addr); err == nil {
				return e
			}
		}
	}
	i := slices.Index(p.endpoints, ep)
	return p.endpoints[(i+1)%len(p.endpoints)]
}

// known returns the endpoint of an address, or nil. The caller holds mu.
func (p *pool) known(addr string) *endpoint {
	i := slices.IndexFunc(p.endpoints, func(e *endpoint) bool { return e.addr == addr })
	if i < 0 {
		return nil
	}
	return p.endpoints[i]
}

// NewStream opens a stream at the current endpoint. It implements grpc.ClientConnInterface.
func (p *pool) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	ep := p.current.Load()
	if e := p.checkLevel(ctx, ep, requirementOf(method, nil)); e != nil {
		return nil, p.final(ctx, e)
	}
	w := ep.liveness.wait(ctx)
	s, err := ep.conn.NewStream(w.ctx, desc, method, opts...)
	if err != nil {
		e := p.errorOf(err)
		p.missed(ep, e)
		if ctx.Err() == nil && w.ctx.Err() != nil {
			e = silent(ep)
		}
		p.failOverIfAtFault(w.ctx, ep, e)
		w.end()
		return nil, p.final(ctx, e)
	}
	p.reach.found()
	f := outcomeTracker{reads: reads(method) || desc.ServerStreams, maybeApplied: !reads(method) && !desc.ServerStreams}
	return &stream{ClientStream: s, pool: p, endpoint: ep, wait: w, caller: ctx, outcome: f, longLived: method == rowlockv1.WorkerService_Work_FullMethodName}, nil
}

// stream tells the pool when its endpoint is unavailable. Its user can report that too, by
// cancelling the stream's context with the cause ErrUnavailable.
type stream struct {
	grpc.ClientStream
	pool      *pool
	endpoint  *endpoint
	wait      *pendingCall
	caller    context.Context // ends only if the caller gives up
	outcome   outcomeTracker
	longLived bool // a long-lived stream, which moves to the leader before its second message
}

// RecvMsg receives the next message.
func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		if s.longLived {
			s.longLived = false
			s.pool.served.Store(true)
			s.move()
		}
		return nil
	}
	defer s.wait.end()
	if errors.Is(err, io.EOF) {
		return err
	}
	e := s.pool.errorOf(err)
	s.pool.failOverIfAtFault(s.wait.ctx, s.endpoint, e) // gRPC has already cancelled the stream's own context
	if e.Code == codes.Canceled && s.caller.Err() == nil && errors.Is(context.Cause(s.wait.ctx), ErrUnavailable) {
		e = silent(s.endpoint)
	}
	if e.refused() {
		return e
	}
	return s.outcome.wrap(e)
}
