package access

import (
	"context"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/members"
)

// Authenticate verifies a request's credentials from its headers and peer alone. The member that receives a request calls it before it
// reads the body. The result is not cached: a token can be revoked while the body arrives, so the member that handles the request
// looks the caller up again.
func (g *Guard) Authenticate(ctx context.Context, port Port, method string) error {
	if !g.On() || port == Members || rules[method].open() {
		return nil
	}
	_, err := g.identifyWith(ctx, port, lastKnown)
	return err
}

// AuthenticateHTTP is Authenticate for an HTTP route that requires credentials.
func (g *Guard) AuthenticateHTTP(r *http.Request) error {
	if !g.On() {
		return nil
	}
	_, err := g.identifyWith(metadata.NewIncomingContext(r.Context(), shown(r)), Clients, lastKnown)
	g.DeniedHTTP(r, err)
	return err
}

var errNoToken = unauthenticated("this cluster requires a token: pass one with --token-file or ROWLOCK_TOKEN, or over HTTP as 'Authorization: Bearer TOKEN'")

// errIdentityTooEarly is not a denial: the founders of a new cluster get it until the cluster has raised its feature level.
var errIdentityTooEarly = fault.Unavailable("feature_level", "at this feature level, a member must send its request to the leader directly")

// identify returns the caller of a request that this member handles.
func (g *Guard) identify(ctx context.Context, port Port) (*Principal, error) {
	method, _ := grpc.Method(ctx)
	return g.identifyWith(ctx, port, freshnessFor(method))
}

func (g *Guard) identifyWith(ctx context.Context, port Port, need freshness) (*Principal, error) {
	token, err := bearer(ctx)
	if err != nil {
		return nil, err
	}
	if token != "" {
		return g.holder(ctx, token, need)
	}
	if port == Members && g.fromMember(ctx) {
		return g.member, nil
	}
	if port == Clients && ownCertificate(ctx) {
		return g.member, nil
	}
	if g.cfg.Anonymous {
		return g.anonymous, nil
	}
	if port == Members && forwardedForMember(ctx) {
		return nil, errIdentityTooEarly
	}
	return nil, errNoToken
}

// Holder finds out who calls by a token that is in the request; empty: it may be in the headers, as for others.
func (g *Guard) Holder(ctx context.Context, token string) (*Principal, error) {
	switch {
	case !g.On():
		return g.open, nil
	case token != "":
		return g.holder(ctx, token, recent)
	}
	return g.identify(ctx, Clients)
}

// bearer returns the token that a call shows; empty: none.
func bearer(ctx context.Context) (string, error) {
	shown := metadata.ValueFromIncomingContext(ctx, "authorization")
	switch {
	case len(shown) == 0:
		return "", nil
	case len(shown) > 1:
		return "", unauthenticated("the request has %d authorization headers, want one", len(shown))
	}
	scheme, token, _ := strings.Cut(strings.TrimSpace(shown[0]), " ")
	if token = strings.TrimSpace(token); !strings.EqualFold(scheme, "bearer") || token == "" {
		return "", unauthenticated("the authorization header is not 'Bearer TOKEN'")
	}
	return token, nil
}

// IdentityHeader says on a forwarded call that the member which forwards it knows the caller as another member. It is only taken from
// members, and only when all of them know not to pass on a caller's own.
const IdentityHeader = "rowlock-identity"

const identityMember = "member"

// Forwarding completes the metadata of a call that is passed on to the leader.
func (g *Guard) Forwarding(ctx context.Context, out metadata.MD) {
	out.Delete(IdentityHeader)
	out.Set(FromHeader, g.caller(ctx, Clients))
	if token, err := bearer(ctx); token == "" && err == nil && ownCertificate(ctx) {
		out.Set(IdentityHeader, identityMember)
	}
}

// fromMember reports whether a call at the members' port is a member's own, or passed on for one.
func (g *Guard) fromMember(ctx context.Context) bool {
	if len(metadata.ValueFromIncomingContext(ctx, members.ForwardedHeader)) == 0 {
		return true
	}
	return forwardedForMember(ctx) && g.marked()
}

func forwardedForMember(ctx context.Context) bool {
	identity := metadata.ValueFromIncomingContext(ctx, IdentityHeader)
	return len(identity) == 1 && identity[0] == identityMember
}

// ownCertificate reports whether the caller showed a member's certificate.
func ownCertificate(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && cert.ShownBy(p.AuthInfo).Member
}
