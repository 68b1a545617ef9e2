package raftfsm

import (
	"errors"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// release calls Release on the current leader until holds returns true.
func (g *testCluster) release(what string, going []string, holds func() bool) {
	g.t.Helper()
	eventually.True(g.t, what, func() bool {
		err := g.leader().Release(g.t.Context(), going)
		if _, other := errors.AsType[*NotLeaderError](err); err != nil && !other { // a leader that is released transfers leadership
			g.t.Fatal(err)
		}
		return holds()
	})
}

// ids returns the sorted node IDs in the leader's configuration.
func (g *testCluster) ids() []string {
	var ids []string
	for _, m := range g.leader().Status().Members {
		ids = append(ids, m.NodeID)
	}
	slices.Sort(ids)
	return ids
}

// TestReleaseDemotesThenRemoves checks that leaving members, including the leader, are demoted, and are removed once they have stopped. A
// member that is no longer listed must be promoted again.
func TestReleaseDemotesThenRemoves(t *testing.T) {
	simulateCluster(t, 5, nil, func(t *testing.T, g *testCluster) {
		g.transfer(g.members[4])
		going := []string{"n5", "n4", "no member"}
		g.release("the leaving members are demoted", going, func() bool { return slices.Equal(g.voters(), []string{"n1", "n2", "n3"}) })
		if all := g.ids(); len(all) != 5 {
			t.Fatalf("got members %v, want all 5 while they run", all)
		}
		g.mustApply(enqueue("q", 1))
		g.members[4].close(t)
		g.release("the stopped member is removed", going, func() bool { return slices.Equal(g.ids(), []string{"n1", "n2", "n3", "n4"}) })
		pass(2 * stableFor) // autopilot must not promote the member in this time
		if voters := g.voters(); len(voters) != 3 {
			t.Fatalf("%v vote", voters)
		}
		g.release("the unlisted member is promoted", nil, func() bool { return len(g.voters()) == 4 })
		g.admit(g.restart(g.members[4])) // rejoin with its old state
		g.awaitVoters("n1", "n2", "n3", "n4", "n5")
		g.converge()
	})
}

// TestReleaseKeepsMajority checks that Release refuses to release all members, or a voter that the quorum needs.
func TestReleaseKeepsMajority(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		all := []string{"n3", "n2", "n1"}
		if err := g.leader().Release(t.Context(), all); !errors.Is(err, ErrMajority) {
			t.Errorf("all are released: got %v, want ErrMajority", err)
		}
		m := g.follower()
		m.close(t)
		others := slices.DeleteFunc(all, func(id string) bool { return id == m.identity.NodeID || id == g.leader().identity.NodeID })
		if err := g.leader().Release(t.Context(), others); !errors.Is(err, ErrMajority) {
			t.Errorf("the majority is released: got %v, want ErrMajority", err)
		}
		if voters := g.voters(); len(voters) != 3 {
			t.Errorf("%v vote", voters)
		}
		g.admit(g.restart(m))
		g.converge()
	})
}
