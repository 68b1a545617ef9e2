package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/web"
)

// InProcessClient returns a client that reaches this member without a port, and authenticates with the bootstrap token.
func (s *Server) InProcessClient(c client.Config) (*client.Client, error) {
	dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.api.Dial(ctx) })
	c.Addrs, c.DialOptions, c.CallCredentials = []string{inprocess.Addr}, append([]grpc.DialOption{dial}, c.DialOptions...), nil
	return client.New(memberCredentials{token: s.credentials.token}.config(c))
}

// Handler returns the routes of the HTTP port under a path prefix, with the rights of the bootstrap token. Routers add and remove trailing
// slashes, so every path is served with and without one.
func (s *Server) Handler(prefix string) http.Handler {
	prefix = strings.TrimSuffix("/"+strings.Trim(prefix, "/"), "/")
	routes, escaped := s.api.Handler(s.credentials.token), (&url.URL{Path: prefix}).EscapedPath()
	return http.StripPrefix(prefix, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		switch u := r.URL; u.Path {
		case "":
			u.Path, r = "/", r.WithContext(web.WithPrefix(r.Context(), escaped))
		case "/":
		default:
			u.Path, u.RawPath = strings.TrimSuffix(u.Path, "/"), strings.TrimSuffix(u.RawPath, "/")
		}
		routes.ServeHTTP(w, r)
	}))
}

// listenOnSocket returns the socket in the data directory, or nil if the member has none. The node must hold the directory's lock.
func (s *Server) listenOnSocket() net.Listener {
	if !s.config.Socket {
		return nil
	}
	dir := store.Dir(s.config.Node.DataDir)
	l, err := unixsocket.Listen(dir.Socket(), dir.Incoming())
	if err == nil {
		if err = disk.Adopt(dir.Socket()); err != nil {
			l, err = nil, errors.Join(err, l.Close())
		}
	}
	if err != nil {
		s.config.Logger.Warn("other processes cannot connect, because the socket cannot be created: its path may have about 100 bytes",
			"socket", dir.Socket(), "error", err)
	}
	return l
}
