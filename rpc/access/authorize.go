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

// This file wraps the gRPC handlers. A request passes through these steps:
//
//  1. admit identifies the caller, and checks its roles against the method's rule (rules.go).
//  2. checkRate counts the request toward the caller's rate limit.
//  3. The handler runs. If the caller is restricted to some queues, the context has a permit, with
//     which the handler authorizes the resources that it uses (package permit).
//  4. The request is audited (audit.go).
//  5. The permit releases the response, without the task contents that the caller may not read.
//
// A rule has an action, such as Produce, and a scope, which says on which queues the caller must
// have that action. A permit holds the caller's rights for the duration of one request.
//
// Streams and long polls can outlast the caller's rights, so live.go ends them when those change.

// Unary wraps a handler with authentication, authorization and auditing. It runs on the member that
// handles the request, after any forwarding.
func (g *Guard) Unary(port Port, method string, handler grpc.UnaryHandler) grpc.UnaryHandler {
	return func(ctx context.Context, req any) (any, error) {
		caller, err := g.admit(ctx, port, method)
		if err != nil {
			return nil, err
		}
		message, ok := req.(proto.Message)
		if !ok {
			return nil, denied("%s has a request of an unknown kind", method)
		}

		ctx = context.WithValue(ctx, principalKey{}, caller)
		audit := g.auditOf(ctx, port, caller, method, message.ProtoReflect())
		if audit != nil {
			ctx = node.BeginAudit(ctx, audit)
		}
		if err := caller.checkRate(method, req); err != nil {
			return nil, err
		}

		granted := g.permit(caller, method)
		serve := handler
		if caller.revocable() && members.IsLong(method, req) {
			serve = g.whileValid(port, caller, handler)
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
		caller, err := g.admit(ctx, port, method)
		if err != nil {
			return err
		}

		ctx = context.WithValue(ctx, principalKey{}, caller)
		ctx, end := context.WithCancelCause(ctx)
		defer end(nil)
		unregister := g.streams.add(caller, end)
		defer unregister()

		granted := g.permit(caller, method)
		stream := &guardedStream{
			ServerStream: in,
			ctx:          confine(ctx, granted),
			guard:        g,
			principal:    caller,
			permit:       granted,
			method:       method,
			port:         port,
		}
		err = handler(srv, stream)
		g.record(ctx, stream.audit, err)

		// If endStreams ended the stream, its reason replaces the handler's error.
		cause, ended := errors.AsType[*fault.Error](context.Cause(ctx))
		if !ended {
			return err
		}
		if !caller.keyWithdrawn() {
			return cause
		}

		// The key that signed the caller's OIDC token was missing from the issuer's list of keys,
		// but that list may have been stale. Identifying the caller fetches the keys again. If the
		// token is still valid, the client is told to retry.
		if _, err := g.identify(in.Context(), port); err != nil {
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
	received  bool        // the first message has arrived
}

func (s *guardedStream) Context() context.Context { return s.ctx }

// SendMsg sends a response if the permit releases it.
func (s *guardedStream) SendMsg(m any) error {
	if err := s.permit.Release(m); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// RecvMsg receives a message. Only the first message of a stream counts toward the rate limit, and
// only that message is described in the audit log.
func (s *guardedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if s.received {
		return nil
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
	required := rules[method]
	if required.open() {
		return g.anonymous, nil
	}
	if required.scope == refused {
		return nil, denied("%s has no access rule and cannot be called", method)
	}

	caller, err := g.identify(ctx, port)
	if err != nil {
		return nil, err
	}
	if caller == g.anonymous && !isProbe(method) {
		g.anonymousRequests.Add(1)
	}

	if err := caller.checkRule(method, required); err != nil {
		return nil, err
	}
	return caller, nil
}

// checkRule checks the part of a method's rule that does not depend on the request.
func (p *Principal) checkRule(method string, required rule) error {
	action := required.action
	switch required.scope {
	case everywhere:
		if !p.Everywhere(action) {
			return forbidden(p, action, "all queues")
		}
		return nil
	case membership:
		if action == Administer && !p.Everywhere(Administer) {
			return forbidden(p, action, "the cluster")
		}
		return nil
	}

	// The other scopes require the action on at least one queue.
	if len(p.methodRight(required).Patterns) > 0 {
		return nil
	}
	switch {
	case action == Produce: // an enqueuer needs to know which of its requests was denied
		return denied("%s may not call %s: that requires the %s role",
			p.Name, path.Base(method), Producer)
	case method == pb.AccessService_ListAudit_FullMethodName:
		return p.right(action).Denial(p.Name, "read the audit log")
	}
	return forbidden(p, action, "any queue")
}

// isProbe reports whether clients or the doctor command call a method to find out whether a token
// is required.
func isProbe(method string) bool {
	return method == pb.AccessService_WhoAmI_FullMethodName ||
		method == pb.MaintenanceService_GetSecurity_FullMethodName
}

// checkRate rejects a request that exceeds the caller's rate limit. A stream counts once, with its
// first message. Worker methods are exempt unless they open a session, so that heartbeats and
// outcomes are never delayed.
func (p *Principal) checkRate(method string, req any) error {
	if p.rate == nil {
		return nil
	}
	if rules[method].action == Work && !opensSession(req) {
		return nil
	}
	return p.TakeRate()
}

// opensSession reports whether a worker's request opens a new session instead of resuming one.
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

	reservation := p.rate.Reserve()
	delay := reservation.Delay()
	if delay <= 0 {
		return nil
	}

	reservation.Cancel() // a rejected request does not count
	err := fault.New(codes.ResourceExhausted, "rate_limited",
		"%s sends too many requests (limit %g per second): slow down, or create a token with a higher --max-rate",
		p.Name, float64(p.rate.Limit()))
	return fault.Again(err, delay)
}

// Forbidden returns the error that denies an action on a queue.
func (p *Principal) Forbidden(a Action, queue string) error { return forbidden(p, a, queue) }

func forbidden(p *Principal, a Action, queues string) error {
	return p.right(a).Denial(p.Name, a.On(queues))
}

// permit returns the permit that confines an admitted request, or nil if the caller may access
// everything that the method can reach.
func (g *Guard) permit(caller *Principal, method string) *permit.Permit {
	required := rules[method]

	// The enqueuer role covers only the new tasks. Any other resource needs the producer role.
	forNewTasks := Produce
	if required.action == Enqueue {
		required.action = Produce
		forNewTasks = Enqueue
	}

	if !caller.needsPermit(required) {
		return nil
	}
	return &permit.Permit{
		Caller:  caller.Name,
		Method:  caller.methodRight(required),
		View:    caller.right(Observe),
		Read:    caller.right(Read),
		Produce: caller.right(forNewTasks),
		Link:    caller.right(Produce),
		Works:   required.action == Work,
		State:   memberState{&g.cfg},
	}
}

// needsPermit reports whether a method could reach a queue or task contents that the caller may not
// access.
func (p *Principal) needsPermit(required rule) bool {
	// In these scopes, the queues that a method reaches depend on the resources that the request
	// names or lists.
	scope := required.scope
	dependsOnRequest := scope == named || scope == listed || scope == served
	if !dependsOnRequest {
		return false // admit has checked the whole rule
	}

	onAllQueues := p.Everywhere(required.action)
	seesAllContents := required.action == Work || p.Everywhere(Read)
	return !onAllQueues || !seesAllContents
}

// right returns the queues on which the caller has an action, with the words for denying it.
func (p *Principal) right(a Action) permit.Right {
	return permit.Right{Verb: wording[a].verb, Role: wording[a].role, Patterns: p.allowed[a]}
}

// methodRight returns the queues on which the caller may use a method.
func (p *Principal) methodRight(r rule) permit.Right {
	right := p.right(r.action)
	if r.scope == served { // the worker role is sufficient too
		right.Role += " or " + wording[Work].role
		right.Patterns = slices.Concat(right.Patterns, p.allowed[Work])
	}
	return right
}

// memberState implements permit.State on leaders and followers.
type memberState struct{ cfg *Config }

// Read runs fn on this member's state. For an up-to-date read, a follower first catches up with the
// leader, after which its own state is recent enough.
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
