package access

import (
	"context"
	"errors"
	"path"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Unary wraps a handler with authentication, authorization and auditing. It runs on the member that
// handles the request, after any forwarding.
func (g *Guard) Unary(port Port, method string, handler grpc.UnaryHandler) grpc.UnaryHandler {
	return func(ctx context.Context, req any) (any, error) {
		p, err := g.admit(ctx, port, method)
		if err != nil {
			return nil, err
		}
		m, ok := req.(proto.Message)
		if !ok {
			return nil, denied("%s has a request of an unknown kind", method)
		}
		ctx = context.WithValue(ctx, principalKey{}, p)
		audit := g.auditOf(ctx, port, p, method, m.ProtoReflect())
		if audit != nil {
			ctx = node.BeginAudit(ctx, audit)
		}
		if err := p.checkRate(method, req); err != nil {
			return nil, err
		}
		granted := g.permit(p, method)
		serve := handler
		if p.revocable() && members.IsLong(method, req) {
			serve = g.whileValid(port, p, handler)
		}
		reply, err := serve(confine(ctx, granted), req)
		completeTarget(audit, reply)
		g.record(ctx, audit, err)
		if err != nil {
			return nil, err
		}
		if err := granted.Release(reply); err != nil {
			return nil, err
		}
		return reply, nil
	}
}

// Stream is like Unary for a stream handler. The stream ends when the caller's rights change.
func (g *Guard) Stream(port Port, method string, handler grpc.StreamHandler) grpc.StreamHandler {
	return func(srv any, in grpc.ServerStream) error {
		ctx := in.Context()
		p, err := g.admit(ctx, port, method)
		if err != nil {
			return err
		}
		ctx, end := context.WithCancelCause(context.WithValue(ctx, principalKey{}, p))
		defer end(nil)
		defer g.streams.add(p, end)()
		granted := g.permit(p, method)
		stream := &guardedStream{ServerStream: in, ctx: confine(ctx, granted), permit: granted, guard: g, principal: p, method: method, port: port}
		err = handler(srv, stream)
		g.record(ctx, stream.audit, err)
		cause, ok := errors.AsType[*fault.Error](context.Cause(ctx))
		if !ok {
			return err
		}
		if !p.keyWithdrawn() {
			return cause
		}
		if _, err := g.identify(in.Context(), port); err != nil { // fetches the keys again
			return err
		}
		return errKeysChanged
	}
}

// guardedStream checks each response against the stream's permit.
type guardedStream struct {
	grpc.ServerStream
	ctx       context.Context // the stream's context, with its principal and permit
	guard     *Guard
	principal *Principal
	permit    *permit.Permit
	method    string
	port      Port
	audit     *node.Audit // built from the first message; nil if the stream is not audited
	received  bool
}

func (s *guardedStream) Context() context.Context { return s.ctx }

func (s *guardedStream) SendMsg(m any) error {
	if err := s.permit.Release(m); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

func (s *guardedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil || s.received {
		return err
	}
	message, ok := m.(proto.Message)
	if !ok {
		return denied("%s has a message of an unknown kind", s.method)
	}
	s.received = true
	if err := s.principal.checkRate(s.method, m); err != nil {
		return err
	}
	s.audit = s.guard.auditOf(s.ctx, s.port, s.principal, s.method, message.ProtoReflect())
	return nil
}

// admit identifies the caller, and checks that it has a role that allows the method.
func (g *Guard) admit(ctx context.Context, port Port, method string) (*Principal, error) {
	if !g.On() {
		return g.open, nil
	}
	r := rules[method]
	if r.open() {
		return g.anonymous, nil
	}
	if r.scope == refused {
		return nil, denied("%s has no access rule and cannot be called", method)
	}
	p, err := g.identify(ctx, port)
	if err != nil {
		return nil, err
	}
	if p == g.anonymous && !isProbe(method) {
		g.anonymousRequests.Add(1)
	}
	switch r.scope {
	case everywhere:
		if !p.Everywhere(r.action) {
			return nil, forbidden(p, r.action, "all queues")
		}
	case membership:
		if r.action == Administer && !p.Everywhere(Administer) {
			return nil, forbidden(p, r.action, "the cluster")
		}
	default:
		switch {
		case len(p.methodRight(r).Patterns) > 0:
		case r.action == Produce: // an enqueuer needs to know which of its requests this is
			return nil, denied("%s may not call %s: that requires the %s role", p.Name, path.Base(method), Producer)
		case method == pb.AccessService_ListAudit_FullMethodName:
			return nil, p.right(r.action).Denial(p.Name, "read the audit log")
		default:
			return nil, forbidden(p, r.action, "any queue")
		}
	}
	return p, nil
}

// isProbe reports whether clients or the doctor call a method to find out whether a token is
// required.
func isProbe(method string) bool {
	return method == pb.AccessService_WhoAmI_FullMethodName || method == pb.MaintenanceService_GetSecurity_FullMethodName
}

// checkRate rejects a request that exceeds the caller's rate limit. A stream counts once, with its
// first message. Worker methods are exempt unless they open a session, so that heartbeats and
// outcomes are never delayed.
func (p *Principal) checkRate(method string, req any) error {
	if p.rate == nil || (rules[method].action == Work && !opensSession(req)) {
		return nil
	}
	return p.TakeRate()
}

func opensSession(req any) bool {
	switch req := req.(type) {
	case *pb.OpenSessionRequest:
		return true
	case *pb.WorkRequest:
		return req.GetHello() != nil && req.GetHello().GetSessionId() == 0
	}
	return false
}

// TakeRate counts one request toward the caller's rate limit, or returns the error that rejects it.
// p may be nil.
func (p *Principal) TakeRate() error {
	if p == nil || p.rate == nil {
		return nil
	}
	wait := p.rate.Reserve()
	if delay := wait.Delay(); delay > 0 {
		wait.Cancel()
		err := fault.New(codes.ResourceExhausted, "rate_limited",
			"%s sends too many requests (limit %g per second): slow down, or create a token with a higher --max-rate",
			p.Name, float64(p.rate.Limit()))
		return fault.Again(err, delay)
	}
	return nil
}

// Forbidden returns the error that denies an action on a queue.
func (p *Principal) Forbidden(a Action, queue string) error { return forbidden(p, a, queue) }

func forbidden(p *Principal, a Action, queues string) error {
	return p.right(a).Denial(p.Name, a.On(queues))
}

// permit returns the permit that confines an admitted request, or nil if the caller may access
// everything that the method can reach.
func (g *Guard) permit(p *Principal, method string) *permit.Permit {
	r := rules[method]
	enqueue := Produce
	if r.action == Enqueue { // the enqueuer role covers only the new tasks; any other resource needs the producer role
		r.action = Produce
		enqueue = Enqueue
	}
	if (r.scope != named && r.scope != listed && r.scope != served) || (p.Everywhere(r.action) && (r.action == Work || p.Everywhere(Read))) {
		return nil
	}
	return &permit.Permit{
		Caller: p.Name, Method: p.methodRight(r), View: p.right(Observe), Read: p.right(Read), Produce: p.right(enqueue),
		Link: p.right(Produce), State: memberState{&g.cfg},
	}
}

func (p *Principal) right(a Action) permit.Right {
	return permit.Right{Verb: wording[a].verb, Role: wording[a].role, Patterns: p.allowed[a]}
}

// methodRight returns the queues on which the caller may use a method.
func (p *Principal) methodRight(r rule) permit.Right {
	right := p.right(r.action)
	if r.scope == served {
		right.Role += " or " + wording[Work].role
		right.Patterns = slices.Concat(right.Patterns, p.allowed[Work])
	}
	return right
}

// memberState implements permit.State on leaders and followers.
type memberState struct{ cfg *Config }

func (s memberState) Read(ctx context.Context, stale bool, fn func(*raftfsm.View) error) error {
	if !stale && !s.cfg.Node.Serving() {
		if err := s.cfg.CatchUp(ctx); err != nil {
			return err
		}
		stale = true
	}
	return s.cfg.Node.Read(ctx, stale, fn)
}

// confine attaches a permit to a handler's context.
func confine(ctx context.Context, p *permit.Permit) context.Context {
	if p == nil {
		return ctx
	}
	return permit.With(ctx, p)
}
