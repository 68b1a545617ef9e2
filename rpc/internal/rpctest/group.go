package rpctest

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/founding"
)

// Joining configures a further member of m's cluster.
func (m *Member) Joining(id string) Option {
	return func(c *Config) {
		c.Node.Bootstrap = false
		c.Node.NodeID = id
		c.Node.ClusterID = m.Node.Status().ClusterID
		c.Node.Network = m.Network
	}
}

// Grow adds voters to a single member until the cluster has the given size. It returns all members,
// with m first.
func (m *Member) Grow(size int, options ...Option) []*Member {
	m.T.Helper()
	group := []*Member{m}
	for i := 1; i < size; i++ {
		joining := append(slices.Clone(options), m.Joining(fmt.Sprint("n", i+1)))
		added := Start(m.T, m.newServer, m.T.TempDir(), joining...)
		former := founding.Former{Join: []string{m.Server.APIAddr()}, Logger: added.config.Node.Logger, Network: added.Network}
		former.Announce(WithToken(added.Ctx(), added.config.Bootstrap.Token), added.Node)
		group = append(group, added)
	}
	m.Until("all vote", func() bool {
		all := m.Node.Status().Members
		return len(all) == size && !slices.ContainsFunc(all, func(m raftfsm.Member) bool { return !m.Voter })
	})
	return group
}

// HandOver transfers the member's leadership, and returns the new leader.
func (m *Member) HandOver(group []*Member) *Member {
	m.T.Helper()
	m.Check(m.Node.Transfer(m.Ctx(), ""))
	i := -1
	m.Until("another member leads", func() bool {
		i = slices.IndexFunc(group, func(other *Member) bool { return other != m && other.WorkService.Stats().Leads })
		return i >= 0
	})
	return group[i]
}
