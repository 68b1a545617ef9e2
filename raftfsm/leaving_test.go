package raftfsm

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// release has whoever leads release members again and again, until holds.
func (g *group) release(what string, going []string, holds func() bool) {
	g.t.Helper()
	eventually(g.t, what, func() bool {
		if err := g.leader().Release(g.t.Context(), going); err != nil && !moved(err) {
			g.t.Fatal(err)
		}
		return holds()
	})
}

// members are the node IDs of all members, as the leader sees them.
func (g *group) ids() []string {
	var ids []string
	for _, m := range g.leader().Status().Members {
		ids = append(ids, m.NodeID)
	}
	slices.Sort(ids)
	return ids
}

// TestRelease: members that go lose their votes, though one of them leads, and are removed when they have stopped; whoever is named no
// longer votes again.
func TestRelease(t *testing.T) {
	t.Parallel() // it mostly waits
	g := newGroup(t, 5, nil)
	g.transfer(g.members[4])
	going := []string{"n5", "n4", "no member"}
	g.release("their votes are gone", going, func() bool { return slices.Equal(g.voters(), []string{"n1", "n2", "n3"}) })
	if all := g.ids(); len(all) != 5 {
		t.Fatalf("%v: one that runs was removed", all)
	}
	g.insist(enqueue("q", 1))
	g.members[4].close(t)
	g.release("the one that stopped is out", going, func() bool { return slices.Equal(g.ids(), []string{"n1", "n2", "n3", "n4"}) })
	time.Sleep(2 * stableFor) // fixed wait: autopilot must not promote the member in this time
	if voters := g.voters(); len(voters) != 3 {
		t.Fatalf("%v vote", voters)
	}
	g.release("it votes again", nil, func() bool { return len(g.voters()) == 4 })
	g.admit(g.restart(4)) // with the state that it had
	g.awaitVoters("n1", "n2", "n3", "n4", "n5")
	g.converge()
}

// TestReleaseKeepsTheMajority: nobody goes whose vote is needed, nor do all.
func TestReleaseKeepsTheMajority(t *testing.T) {
	t.Parallel() // it mostly waits
	g := newGroup(t, 3, nil)
	all := []string{"n3", "n2", "n1"}
	if err := g.again("an answer", func(l *member) error { return l.Release(t.Context(), all) }); !errors.Is(err, ErrMajority) {
		t.Errorf("all are released: %v", err)
	}
	i, m := g.follower()
	m.close(t)
	others := slices.DeleteFunc(all, func(id string) bool { return id == m.identity.NodeID || id == g.leader().identity.NodeID })
	if err := g.again("an answer", func(l *member) error { return l.Release(t.Context(), others) }); !errors.Is(err, ErrMajority) {
		t.Errorf("the majority is released: %v", err)
	}
	if voters := g.voters(); len(voters) != 3 {
		t.Errorf("%v vote", voters)
	}
	g.admit(g.restart(i))
	g.converge()
}
