package raftfsm

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// TestAutopilotDoesNotReaddRemovedMember checks that a promotion makes a standby a voter, but fails if the member has been removed since
// autopilot chose it.
func TestAutopilotDoesNotReaddRemovedMember(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 1, func(c *Config) { c.MaxVoters = 1 }) // disable automatic promotion
		l, m := g.leader(), g.add(false, nil)
		g.join(m, false)
		wait(t, m.Ready())
		promote := func() error { return l.awaitChange(pilot{l.Node}.raft().AddVoter(m.id, m.addr, 0, 0)) }
		for range 2 {
			if err := promote(); err != nil || g.suffrage(m.id) != raft.Voter {
				t.Fatalf("got suffrage %v and %v, want a voter", g.suffrage(m.id), err)
			}
		}
		g.remove(m.identity.NodeID)
		if err := promote(); !errors.Is(err, ErrNoMember) {
			t.Errorf("promoted after its removal: got %v, want ErrNoMember", err)
		}
		if g.suffrage(m.id) != -1 {
			t.Error("the removed member was added again")
		}
	})
}
