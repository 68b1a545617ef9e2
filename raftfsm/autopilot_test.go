package raftfsm

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

// TestAutopilotDoesNotReaddRemovedMember checks that a promotion makes a standby a voter, but fails if the member has been removed since
// autopilot chose it.
func TestAutopilotDoesNotReaddRemovedMember(t *testing.T) {
	g := newCluster(t, 1, func(c *Config) { c.MaxVoters = 1 }) // disable automatic promotion
	m := g.add(false, nil)
	g.join(1, false)
	g.awaitReady(m)
	id, address := identity.ServerID(m.identity), raft.ServerAddress(m.network.Addr().String())
	promote := func() error {
		return g.onLeader("the promotion completes", func(l *member) error {
			return l.awaitChange(pilot{l.Node}.raft().AddVoter(id, address, 0, 0))
		})
	}
	suffrage := func() (s raft.ServerSuffrage, is bool) {
		err := g.onLeader("the configuration is read", func(l *member) error {
			c, err := l.leaderConfiguration()
			if err == nil {
				found, missing := findMember(c, string(id))
				s, is = found.Suffrage, missing == nil
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return s, is
	}
	for range 2 {
		if err := promote(); err != nil {
			t.Fatal(err)
		}
		if s, is := suffrage(); !is || s != raft.Voter {
			t.Fatalf("got suffrage %v and membership %v, want a voter", s, is)
		}
	}
	if err := g.onLeader("the member is removed", func(l *member) error { return l.Remove(t.Context(), string(id)) }); err != nil && !errors.Is(err, ErrNoMember) {
		t.Fatal(err)
	}
	if err := promote(); !errors.Is(err, ErrNoMember) {
		t.Errorf("promoted after its removal: got %v, want ErrNoMember", err)
	}
	if _, is := suffrage(); is {
		t.Error("the removed member was added again")
	}
}
