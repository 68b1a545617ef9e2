// Package servertest starts whole servers for the external tests of the packages below rpc. It adds
// to rpctest the part that imports rpc.
package servertest

import (
	"reflect"
	"testing"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/work"
)

// Simulate is rpctest.Simulate for a test of one member with the default configuration.
func Simulate(t *testing.T, test func(*testing.T, *rpctest.Member)) {
	rpctest.Simulate(t, func(t *testing.T) { test(t, Start(t)) })
}

// Start runs a member in a temporary directory until the test ends.
func Start(t testing.TB, options ...rpctest.Option) *rpctest.Member {
	t.Helper()
	return StartIn(t, t.TempDir(), options...)
}

// StartIn is Start with a given data directory.
func StartIn(t testing.TB, dir string, options ...rpctest.Option) *rpctest.Member {
	t.Helper()
	return rpctest.Start(t, newServer, dir, options...)
}

// StartGroup starts a cluster of voters. The first member is the leader.
func StartGroup(t *testing.T, size int, options ...rpctest.Option) []*rpctest.Member {
	t.Helper()
	return Start(t, options...).Grow(size, options...)
}

// StartGuarded starts a cluster that requires tokens, and returns its bootstrap token.
func StartGuarded(t *testing.T, size int, options ...rpctest.Option) ([]*rpctest.Member, string) {
	t.Helper()
	root, _ := access.NewToken()
	return StartGroup(t, size, append(options, rpctest.WithBootstrapToken(root))...), root
}

func newServer(node *raftfsm.Node, c *rpctest.Config) (rpctest.Server, *work.Service, error) {
	config := rpc.Config{
		Node: node, APIAddr: "127.0.0.1:0", HTTPAddr: "127.0.0.1:0", Version: "test", Logger: c.Node.Logger, Network: c.Node.Network,
		Registerer: c.Registry, Gatherer: c.Registry, Bootstrap: c.Bootstrap, Now: c.Now,
	}
	rpctest.ApplyAPI(c, &config)
	server, err := rpc.New(config)
	if err != nil {
		return nil, nil, err
	}
	return server, workService(server), nil
}

// workService returns the server's worker service. It uses reflection, because an accessor would
// become part of rpc's public API.
func workService(server *rpc.Server) *work.Service {
	field := reflect.ValueOf(server).Elem().FieldByName("workers")
	return reflect.NewAt(field.Type().Elem(), field.UnsafePointer()).Interface().(*work.Service)
}
