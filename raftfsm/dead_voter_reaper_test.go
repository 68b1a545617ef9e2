package raftfsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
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
		eventually.True(t, "the new member replaces the dead voter", func() bool { return g.suffrage(next.id) == raft.Voter && g.suffrage(dead.id) == -1 })
		g.mustApply(enqueue("q", 1))
	})
}

// TestStandbyOfIdleClusterIsPromoted checks that a standby becomes a voter even if it receives a snapshot and no entries after it.
func TestStandbyOfIdleClusterIsPromoted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		short := func(c *Config) { c.Raft.TrailingBytes = 1 }
		g := newCluster(t, 1, short)
		for range 4 * minCompaction {
			g.mustApply(enqueue("q", 1))
		}
		l := g.leader()
		eventually.True(t, "the log is compacted", func() bool { first, _ := l.log.FirstIndex(); return first > minCompaction })
		m := g.add(false, short)
		m.close(t) // the standby is unreachable when it is added, and the cluster becomes idle
		g.join(m, false)
		l.takeCheckpoint(t)
		if err := l.raft.Snapshot().Error(); err != nil { // the snapshot includes the last entry
			t.Fatal(err)
		}
		g.restart(m)
		eventually.True(t, "the standby becomes a voter", func() bool { return g.suffrage(m.id) == raft.Voter })
	})
}

func TestSpareMembers(t *testing.T) {
	for _, c := range []struct {
		voters, maxVoters int
		standby, want     bool
	}{
		{2, 5, false, false}, {3, 5, false, false}, {4, 5, false, true}, {5, 5, false, false}, {6, 5, false, true}, {7, 5, false, false},
		{4, 4, false, false}, // the even number is deliberate
		{3, 3, true, true}, {5, 5, true, true},
		{3, 5, true, false}, {4, 5, true, false}, // the standby is promoted first
		{3, 2, true, false}, // two voters would remain
	} {
		if got := hasSpare(c.voters, c.maxVoters, c.standby); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// TestSilenceCountsOnlyUnderALeader checks that a member that was cut off or paused does not take the others for dead.
func TestSilenceCountsOnlyUnderALeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var p voterPolls
		for range deadAfter / time.Second {
			p.record("a", nil, false)
			time.Sleep(time.Second)
		}
		time.Sleep(deadAfter)
		if p.record("a", nil, true); p.all()["a"].silent != peerTimeout+clockPollInterval {
			t.Errorf("got a silence of %s, want that of one request", p.all()["a"].silent)
		}
		if p.record("a", &Description{}, true); p.all()["a"].silent != 0 {
			t.Error("a response did not end the silence")
		}
	})
}
