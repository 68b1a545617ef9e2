// Package rowlock runs a Rowlock server inside a Go program. It is the server of the rowlock
// command, with the same guarantees and data directory, but it opens no port unless asked to.
//
//	r, err := rowlock.Open(ctx, rowlock.Config{Dir: "jobs"})
//	if err != nil {
//		return err
//	}
//	defer r.Close()
//	w, err := worker.New(r.Client(), worker.Config{})
//	mux.Handle("/jobs/", requireAdmin(r.Dashboard("/jobs/")))
//
// The server does not exit the process, handle signals, configure the Go runtime or register global
// metrics. The Prometheus and gRPC libraries add /debug/vars, /debug/requests and /debug/events to
// [http.DefaultServeMux], so use a mux of your own for a port that the public can reach.
//
// This package is for applications. docs/reference/go-packages.md lists the others that they need.
//
// To use servers in other processes, import only the packages client and worker. See
// docs/guides/embedding.md.
package rowlock

import (
	"context"
	"net/http"
	"path/filepath"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/internal/embedded"
)

// ErrLocked means that another server is using the data directory. If it is an embedded server, the
// error names its [SocketAddr].
var ErrLocked = nodeerror.ErrLocked

// SocketAddr returns the address of the Unix socket on which the server in the data directory dir
// accepts other processes, for client.Config.Addrs and the command line. Only the server's user can
// open the socket, and has full access without TLS or a token.
func SocketAddr(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	return unixsocket.Scheme + filepath.Join(dir, unixsocket.Name)
}

// Server is a running server. It is safe for concurrent use.
type Server struct {
	server *embedded.Server
}

// Open starts a server and returns when it accepts tasks. ctx limits only the start; the server
// runs until [Server.Close].
//
// If another server is using the directory, Open waits for the directory until the deadline of ctx,
// and then returns [ErrLocked]. Without a deadline, it does not wait. With [Config.Join], Open
// waits until it can connect to the server that uses the directory or start its own, or until ctx
// is done.
//
// Open refuses a directory whose cluster has other members. It also refuses a directory that is not
// yet a data directory but contains a file name that Rowlock uses, such as "incoming" or "images".
//
// The server does not run on Windows, where Open always returns an error that matches
// [errors.ErrUnsupported].
func Open(ctx context.Context, cfg Config) (*Server, error) {
	server, err := embedded.Open(ctx, embedded.Config(cfg))
	if err != nil {
		return nil, err
	}
	return &Server{server}, nil
}

// TB is the part of [testing.TB] that OpenTest uses.
type TB interface {
	Helper()
	TempDir() string
	Cleanup(func())
	Fatal(args ...any)
}

// OpenTest starts a server in a temporary directory, and closes it when the test ends. The server
// has no socket, and numbers its tasks from 1.
func OpenTest(t TB) *Server {
	t.Helper()
	server, err := embedded.OpenTest(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Fatal(err)
		}
	})
	return &Server{server}
}

// Client returns the program's client, which has full access. It is closed when the server stops.
func (s *Server) Client() *client.Client { return s.server.Client() }

// Dashboard returns a handler for the dashboard, the HTTP API and the metrics under a path prefix,
// such as "/jobs/".
//
// Every request that reaches the handler has full access, so wrap it in the program's
// authentication. The handler refuses changes that browsers send from other origins.
//
// The handler leaves compression and redirects to the program's middleware, and serves each path
// with or without a trailing slash. Its streams end after three seconds, so that
// [http.Server.Shutdown] does not wait for an open tab. The dashboard reconnects.
func (s *Server) Dashboard(prefix string) http.Handler { return s.server.Dashboard(prefix) }

// Done returns a channel that is closed when the server has stopped, after Close or a fatal error
// such as a failed disk or takeover.
func (s *Server) Done() <-chan struct{} { return s.server.Done() }

// Close stops the server, and returns the fatal error if one stopped it earlier. Stop the workers
// first, or their running tasks will run again. Close may be called more than once. If another
// process hosts the server, Close only disconnects from it.
//
// Close releases all goroutines and files, unless the disk hangs or the state machine has panicked.
// The directory may then stay locked until the process exits.
func (s *Server) Close() error { return s.server.Close() }
