package server

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/internal/statefulset"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
)

// Config describes a member.
type Config struct {
	// Node and API configure the two main components. New connects them and overwrites the fields
	// that they share: version, TLS, logger, clock, network, metrics registry and the API's
	// advertised host.
	Node raftfsm.Config
	API  rpc.Config

	// Version is reported by the API and recorded in backups.
	Version string

	// Security enables TLS on all ports. Nil serves plaintext.
	Security *cert.Security

	// Reachable means that other machines can reach one of the member's ports. Unless Insecure is set:
	//   - New returns ErrAuthRequired if the member requires neither tokens nor client certificates.
	//   - New or Run returns ErrJoinRequiresToken instead of joining a cluster that requires tokens,
	//     if the member has no bootstrap token.
	//
	// Insecure also lets a member start without the authentication that it last required; see
	// ErrAuthDropped.
	Reachable, Insecure bool

	// Reload triggers an immediate reload of the certificate files. It may be nil.
	Reload <-chan os.Signal

	Membership MembershipConfig

	// NoSelfRepair keeps Serve from healing a member whose files are damaged; see package repair.
	NoSelfRepair bool

	// Backups is the backup schedule. Nil disables scheduled backups.
	Backups *backup.Schedule
	Audit   AuditConfig

	// Memory sets the memory limit, overwriting Node.Memory, and tunes the garbage collector. Nil
	// leaves both unchanged.
	Memory *MemoryConfig

	// Socket also serves the API and the dashboard on Unix sockets in the data directory, if they can
	// be created there. With RequireSocket, New fails if they cannot.
	Socket, RequireSocket bool

	// AddProcessors raises GOMAXPROCS for the whole process if the machine has few cores.
	AddProcessors bool

	// ShutdownDelay is how long a stopping member keeps serving while it reports that it is not
	// ready.
	ShutdownDelay time.Duration

	// OnOpen, if set, is called with each server that New returns.
	OnOpen func(s *Server)

	// OnReady, if set, runs once the member is ready. local configures a client that connects to this
	// member. During a shutdown, the API keeps serving until OnReady returns, so OnReady can run a
	// worker. An error from OnReady stops the member.
	OnReady func(ctx context.Context, s *Server, local client.Config) error

	// Logger defaults to a logger that discards its output.
	Logger *slog.Logger

	// Now defaults to time.Now.
	Now func() time.Time

	// Network carries the connections of all ports, and those to other members and to webhooks. The
	// default is TCP.
	Network network.Network

	// standIn, if not nil, serves the member's ports until New needs them.
	standIn *standIn
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}

// MembershipConfig controls how a member joins and leaves its cluster.
type MembershipConfig struct {
	// Join lists the API addresses of some or all members.
	Join []string

	// BootstrapExpect is the number of servers that bootstrap a cluster if Join finds none. Zero
	// never bootstraps.
	BootstrapExpect int

	// Exposed is non-nil if the ports accept plaintext or anonymous requests, and describes the
	// problem. The server then returns Exposed instead of bootstrapping a new cluster. A member of an
	// existing cluster only logs a warning, so that it can enable TLS and tokens without an outage.
	Exposed error

	// RaftReachable means that other machines can dial the Raft port. Before it bootstraps a cluster
	// alone, the server then waits to see whether members of an existing cluster dial it.
	RaftReachable bool

	// LeaveOnStop removes the member from the cluster during a graceful shutdown.
	LeaveOnStop bool

	// StatefulSet, if set, is the Kubernetes StatefulSet that runs the members. The membership then
	// follows its replica count.
	StatefulSet *statefulset.Set
}

// AuditConfig describes the member's copy of the audit log.
type AuditConfig struct {
	// Path is the file to write. Empty keeps the audit log in the replicated state only.
	Path string
	// Size is the size in bytes at which the file is rotated.
	Size int64
	// Keep is the number of rotated files to keep.
	Keep int
}
