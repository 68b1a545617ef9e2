package access

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// Member is the part of the node that the guard uses.
type Member interface {
	node.State
	node.Locator
}

// Config configures a Guard.
type Config struct {
	Node Member
	// NodeID tells a client with several addresses which server does not know its token.
	NodeID string
	// Bootstrap holds the server's bootstrap tokens. If there are none, access control is disabled
	// and every request is allowed.
	Bootstrap Bootstrap
	// Anonymous gives full access to callers without a token, so that a running cluster can enable
	// tokens gradually. A caller who presents a token is still limited to its grants.
	Anonymous bool
	// Issuers are the OIDC issuers whose tokens are accepted, for subjects and groups that have a
	// grant.
	Issuers Issuers
	// CatchUp waits until this follower has applied all writes that were acknowledged before the
	// call.
	CatchUp func(ctx context.Context) error
	// Record asks the leader to add a record to the audit log.
	Record func(ctx context.Context, note task.AuditNote) error
	// Describe is node.Audit.Describe.
	Describe func(task.Command, *node.Description)
	// Peers returns the addresses of the other members, and ReadUses asks one for its OwnUses.
	Peers    func() []string
	ReadUses func(ctx context.Context, address string) (map[string]int64, error)
	Now      func() time.Time
	Logger   *slog.Logger
}

// Guard authenticates and authorizes requests.
type Guard struct {
	cfg          Config
	cached       atomic.Pointer[directory]
	rebuilding   sync.Mutex                // held while cached is rebuilt
	synchronized atomic.Pointer[time.Time] // when this member was last known to be up to date with the leader
	streams      streams
	denials      denials
	// open is the principal of all callers when access control is disabled. anonymous is a caller
	// without a token, and member is another member.
	open, anonymous, member *Principal
	anonymousRequests       atomic.Uint64 // requests admitted without a token
}

// New returns a Guard. The caller must call Run.
func New(cfg Config) *Guard {
	return &Guard{cfg: cfg, denials: newDenials(), open: adminPrincipal(""), anonymous: adminPrincipal("anonymous"), member: adminPrincipal("member")}
}

// On reports whether access control is enabled. It is also true while Config.Anonymous still admits
// callers without a token.
func (g *Guard) On() bool { return len(g.cfg.Bootstrap.Hashes) > 0 }

// AcceptsAnonymous reports whether callers without a token are admitted although On is true.
func (g *Guard) AcceptsAnonymous() bool { return g.cfg.Anonymous }

// Unnamed returns the number of requests that were admitted without a token.
func (g *Guard) Unnamed() uint64 { return g.anonymousRequests.Load() }

type principalKey struct{}

// From returns the caller of a request.
func From(ctx context.Context) *Principal {
	p, _ := ctx.Value(principalKey{}).(*Principal)
	return p
}

func unauthenticated(format string, args ...any) error {
	return fault.New(codes.Unauthenticated, "unauthenticated", format, args...)
}

func denied(format string, args ...any) error {
	return fault.New(codes.PermissionDenied, "denied", format, args...)
}

// Port identifies the port on which a request arrived.
type Port uint8

// The ports.
const (
	Clients Port = iota // the API port, and the gateway of the HTTP port
	Members             // the Raft port, which only members can connect to if TLS is enabled
)
