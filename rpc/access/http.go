package access

import (
	"context"
	"fmt"
	"net/http"

	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/task"
)

// Pass returns the context for a gRPC request on behalf of an HTTP request. Its only outgoing
// metadata is the HTTP caller's token.
func Pass(r *http.Request) context.Context {
	return metadata.NewOutgoingContext(r.Context(), authorizationMetadata(r))
}

// Request authorizes an HTTP request that is not limited to particular queues, such as one for
// metrics. The caller needs the action on all queues.
func (g *Guard) Request(r *http.Request, a Action) error {
	if !g.On() {
		return nil
	}
	need := recent
	if r.URL.Path == "/metrics" { // the alerts for a missing leader depend on it
		need = lastKnown
	}
	p, err := g.identifyWith(metadata.NewIncomingContext(r.Context(), authorizationMetadata(r)), Clients, need)
	if p == g.anonymous {
		g.anonymousRequests.Add(1)
	}
	if err == nil && !p.Everywhere(a) {
		err = forbidden(p, a, "all queues")
	}
	g.DeniedHTTP(r, err)
	return err
}

// Visit is a long-lived HTTP request. Its context is cancelled when the caller's rights change.
type Visit struct {
	caller *Principal
	ctx    context.Context // derived from the request's context
	close  func()
}

// Visit authenticates a long-lived HTTP request. The caller must call Close on the result.
func (g *Guard) Visit(r *http.Request) (*Visit, error) {
	p := g.open
	if g.On() {
		var err error
		if p, err = g.identify(metadata.NewIncomingContext(r.Context(), authorizationMetadata(r)), Clients); err != nil {
			g.DeniedHTTP(r, err)
			return nil, err
		}
	}
	ctx, end := context.WithCancelCause(r.Context())
	done := g.streams.add(p, end)
	return &Visit{p, ctx, func() { done(); end(nil) }}, nil
}

// Context returns a context that is cancelled when the request ends or the caller's rights change.
func (v *Visit) Context() context.Context { return v.ctx }

// Team returns the caller's team.
func (v *Visit) Team() task.Team { return v.caller.Team() }

// Close ends the visit.
func (v *Visit) Close() { v.close() }

// Sight returns a key that is equal for callers who get the same responses, so that they can share
// them. The key is specific to the caller if own is set, or if the caller has a rate limit or can
// see only some queues.
func (v *Visit) Sight(own bool) string {
	sight := fmt.Sprintf("%q", v.caller.allowed)
	if own || v.caller.rate != nil || (v.caller.Somewhere(Observe) && !v.caller.Everywhere(Observe)) { // batches are listed by their owner's name
		sight += " " + v.caller.Name + " " + v.caller.TokenID
	}
	return sight
}

func authorizationMetadata(r *http.Request) metadata.MD {
	return metadata.MD{"authorization": r.Header.Values("Authorization")}
}
