package rpc

import (
	"slices"
	"testing"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/work"
)

// member is an rpctest.Member with access to the private parts of its server. The tests of this package add their own helpers to it.
// They cannot import servertest, which imports this package, so this file connects rpctest to New for them.
type member struct {
	*rpctest.Member
	server *Server
}

func newTestServer(node *raftfsm.Node, c *rpctest.Config) (rpctest.Server, *work.Service, error) {
	config := Config{
		Node: node, APIAddr: "127.0.0.1:0", HTTPAddr: "127.0.0.1:0", Version: "test", Logger: c.Node.Logger, Network: c.Node.Network,
		Registerer: c.Registry, Gatherer: c.Registry, Bootstrap: c.Bootstrap, Now: c.Now,
	}
	rpctest.ApplyAPI(c, &config)
	server, err := New(config)
	if err != nil {
		return nil, nil, err
	}
	return server, server.workers, nil
}

func asMember(m *rpctest.Member) *member { return &member{Member: m, server: m.Server.(*Server)} }

// simulateMember is rpctest.Simulate for a test of one member with the default configuration.
func simulateMember(t *testing.T, test func(*testing.T, *member)) {
	rpctest.Simulate(t, func(t *testing.T) { test(t, start(t)) })
}

// start runs a member in a temporary directory until the test ends.
func start(t testing.TB, options ...rpctest.Option) *member {
	t.Helper()
	return startIn(t, t.TempDir(), options...)
}

func startIn(t testing.TB, dir string, options ...rpctest.Option) *member {
	t.Helper()
	return asMember(rpctest.Start(t, newTestServer, dir, options...))
}

// startGroup starts a cluster of voters. The first member is the leader.
func startGroup(t *testing.T, size int, options ...rpctest.Option) []*member {
	t.Helper()
	return start(t, options...).grow(size, options...)
}

// startGuarded starts a cluster that requires tokens, and returns its bootstrap token.
func startGuarded(t *testing.T, size int, options ...rpctest.Option) ([]*member, string) {
	t.Helper()
	root, _ := access.NewToken()
	return startGroup(t, size, append(options, rpctest.WithBootstrapToken(root))...), root
}

// grow is Grow for members of this type.
func (m *member) grow(size int, options ...rpctest.Option) []*member {
	m.T.Helper()
	group := []*member{m}
	for _, added := range m.Grow(size, options...)[1:] {
		group = append(group, asMember(added))
	}
	return group
}

// handOver is HandOver for members of this type.
func (m *member) handOver(group []*member) *member {
	m.T.Helper()
	var plain []*rpctest.Member
	for _, other := range group {
		plain = append(plain, other.Member)
	}
	return group[slices.Index(plain, m.HandOver(plain))]
}
