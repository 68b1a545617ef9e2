package raftfsm

import (
	"errors"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// TestCheckQuorumWithoutSelf checks that both the leader and a follower are needed exactly while the third voter is down.
func TestCheckQuorumWithoutSelf(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		noneNeeded := func() bool {
			return !slices.ContainsFunc(g.running(), func(m *member) bool { return m.CheckQuorumWithoutSelf(t.Context()) != nil })
		}
		eventually.True(t, "any member can stop", noneNeeded)
		g.members[0].close(t)
		g.mustApply(enqueue("q", 1))
		for _, m := range g.members[1:] {
			if err := m.CheckQuorumWithoutSelf(t.Context()); !errors.Is(err, ErrMajority) {
				t.Errorf("%s: got %v, want ErrMajority", m.Status().NodeID, err)
			}
		}
		g.restart(g.members[0])
		eventually.True(t, "any member can stop again", noneNeeded)
	})
}

// TestTwoVotersNeverWait checks that a cluster that tolerates no failure can still be restarted.
func TestTwoVotersNeverWait(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, m := range newCluster(t, 2, nil).members {
			if err := m.CheckQuorumWithoutSelf(t.Context()); err != nil {
				t.Errorf("%s: got %v, want nil", m.Status().NodeID, err)
			}
		}
	})
}
