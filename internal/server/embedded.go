package server

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/web"
)

// The feature levels at which this version serves; see package task.
const (
	SupportedLevel  = task.SupportedLevel
	MinLevel        = task.MinLevel
	MinLevelRelease = task.MinLevelRelease
)

// InProcessClient returns a client that reaches this member without a port, and authenticates with
// the bootstrap token.
func (s *Server) InProcessClient(c client.Config) (*client.Client, error) {
	return client.New(memberCredentials{token: s.credentials.token}.config(Through(c, s.Dial)))
}

// Through returns the configuration of a client without credentials whose connections all come from
// dial.
func Through(c client.Config, dial func(context.Context) (net.Conn, error)) client.Config {
	dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) })
	c.Addrs = []string{inprocess.Addr}
	c.DialOptions = append([]grpc.DialOption{dialer}, c.DialOptions...)
	c.TransportCredentials = nil
	c.CallCredentials = nil
	return c
}

// Dial connects to the gRPC API without a port. Requests on the connection need Token.
func (s *Server) Dial(ctx context.Context) (net.Conn, error) { return s.api.Dial(ctx) }

// Token returns the bootstrap token, or "" if the member needs none.
func (s *Server) Token() string { return s.credentials.token }

// Handler returns the routes of the HTTP port under a path prefix, with the rights of the bootstrap
// token. Routers add and remove trailing slashes, so every path is served with and without one.
func (s *Server) Handler(prefix string) http.Handler {
	prefix = strings.TrimSuffix("/"+strings.Trim(prefix, "/"), "/")
	routes := s.api.Handler(s.credentials.token)
	escaped := (&url.URL{Path: prefix}).EscapedPath()
	return http.StripPrefix(prefix, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		switch u := r.URL; u.Path {
		case "":
			u.Path = "/"
			r = r.WithContext(web.WithPrefix(r.Context(), escaped))
		case "/":
		default:
			u.Path = strings.TrimSuffix(u.Path, "/")
			u.RawPath = strings.TrimSuffix(u.RawPath, "/")
		}
		routes.ServeHTTP(w, r)
	}))
}

// listenOnSockets returns both sockets in the data directory, or neither. The node must hold the
// directory's lock.
func (s *Server) listenOnSockets() (api, dashboard net.Listener, err error) {
	if !s.config.Socket {
		return nil, nil, nil
	}
	dir := store.Dir(s.config.Node.DataDir)
	if dashboard, err = listenIn(dir, dir.DashboardSocket()); err == nil {
		if api, err = listenIn(dir, dir.Socket()); err == nil {
			return api, dashboard, nil
		}
		err = errors.Join(err, dashboard.Close())
	}
	if s.config.RequireSocket {
		return nil, nil, fmt.Errorf("create the socket for the other processes: %w", err)
	}
	s.config.Logger.Warn("other processes cannot connect, because the socket cannot be created: its path may have about 100 bytes",
		"socket", dir.Socket(), "error", err)
	return nil, nil, nil
}

func listenIn(dir store.Dir, path string) (net.Listener, error) {
	l, err := unixsocket.Listen(path, dir.Incoming())
	if err != nil {
		return nil, err
	}
	if err := disk.Adopt(path); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
