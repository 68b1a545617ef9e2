package raftfsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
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
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		dead := g.follower()
		dead.close(t)
		pass(deadAfter + time.Second)
		if g.suffrage(dead.id) != raft.Voter {
			t.Fatal("a dead voter was removed without a replacement")
		}
		next := g.add(false, nil)
		g.join(next, false)
		eventually(t, "the new member replaces the dead voter", func() bool { return g.suffrage(next.id) == raft.Voter && g.suffrage(dead.id) == -1 })
		g.mustApply(enqueue("q", 1))
	})
}

// TestStandbyOfIdleClusterIsPromoted checks that a standby becomes a voter even if it receives a snapshot and no entries after it.
func TestStandbyOfIdleClusterIsPromoted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		short := func(c *Config) { c.Raft.TrailingLogs = minTrailing }
		g := newCluster(t, 1, short)
		for range 4 * minCompaction {
			g.mustApply(enqueue("q", 1))
		}
		l := g.leader()
		eventually(t, "the log is compacted", func() bool { first, _ := l.log.FirstIndex(); return first > minCompaction })
		m := g.add(false, short)
		m.close(t) // the standby is unreachable when it is added, and the cluster becomes idle
		g.join(m, false)
		l.takeCheckpoint(t)
		if err := l.raft.Snapshot().Error(); err != nil { // the snapshot includes the last entry
			t.Fatal(err)
		}
		g.restart(m)
		eventually(t, "the standby becomes a voter", func() bool { return g.suffrage(m.id) == raft.Voter })
	})
}
