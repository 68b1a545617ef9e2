package server

import (
	"context"
	"net"
	"net/http"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/inprocess"
)

// InProcessClient returns a client that reaches this member without a port, and authenticates with the bootstrap token.
func (s *Server) InProcessClient(c client.Config) (*client.Client, error) {
	dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.api.Dial(ctx) })
	c.Addrs, c.DialOptions, c.CallCredentials = []string{inprocess.Addr}, append([]grpc.DialOption{dial}, c.DialOptions...), nil
	return client.New(memberCredentials{token: s.credentials.token}.config(c))
}

// Handler returns the routes of the HTTP port, with the rights of the bootstrap token.
func (s *Server) Handler() http.Handler { return s.api.Handler(s.credentials.token) }
