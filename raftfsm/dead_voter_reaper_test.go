package raftfsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

// suffrage returns a member's suffrage in the leader's configuration, or -1 if it is not a member.
func (g *testCluster) suffrage(id raft.ServerID) raft.ServerSuffrage {
	for _, s := range g.leader().servers() {
		if s.ID == id {
			return s.Suffrage
		}
	}
	return -1
}

// TestReplacedVoterIsRemoved checks that a dead voter is removed only after a new member has replaced it.
func TestReplacedVoterIsRemoved(t *testing.T) {
	t.Parallel()                 // the test mostly waits
	const long = 8 * time.Second // longer than a live member is unresponsive on a busy machine
	short := func(c *Config) { c.Raft.dead = long }
	g := newCluster(t, 3, short)
	l := g.leader()
	away := 1
	if g.members[away] == l {
		away = 2
	}
	dead := identity.ServerID(g.members[away].identity)
	g.members[away].close(t)
	eventually(t, "the leader considers the voter dead", func() bool {
		seen := g.leader().peerMonitor.status(dead)
		return seen.silent() > long+3*leaderHealthInterval
	})
	if g.suffrage(dead) != raft.Voter {
		t.Fatal("a dead voter was removed without a replacement")
	}
	g.add(false, short)
	g.join(3, false)
	next := identity.ServerID(g.members[3].identity)
	eventually(t, "the new member replaces the dead voter", func() bool { return g.suffrage(next) == raft.Voter && g.suffrage(dead) == -1 })
	g.mustApply(enqueue("q", 1))
}

// TestStandbyOfIdleClusterIsPromoted checks that a standby becomes a voter even if it receives a snapshot and no entries after it.
func TestStandbyOfIdleClusterIsPromoted(t *testing.T) {
	t.Parallel() // the test mostly waits
	short := func(c *Config) { c.Raft.TrailingLogs = minTrailing }
	g := newCluster(t, 1, short)
	for range 4 * minCompaction {
		g.mustApply(enqueue("q", 1))
	}
	l := g.leader()
	eventually(t, "the log is compacted", func() bool { first, _ := l.log.FirstIndex(); return first > minCompaction })
	m := g.add(false, short)
	id, address := identity.ServerID(m.identity), raft.ServerAddress(m.network.Addr().String())
	m.close(t) // the standby is unreachable when it is added, and the cluster becomes idle
	if err := g.leader().raft.AddNonvoter(id, address, 0, testTimeout).Error(); err != nil {
		t.Fatal(err)
	}
	if err := l.checkpoints.take(nil); err != nil {
		t.Fatal(err)
	}
	if err := l.raft.Snapshot().Error(); err != nil { // the snapshot includes the last entry
		t.Fatal(err)
	}
	g.restart(1)
	eventually(t, "the standby becomes a voter", func() bool { return g.suffrage(id) == raft.Voter })
}
