package raftfsm

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/raftfsm/identity"
)

// healthyIn reports whether a leader lists the member m as healthy.
func healthyIn(leader, m *member) bool {
	list, _ := leader.Members()
	for i := range list {
		if list[i].Member.NodeID == m.identity.NodeID {
			return list[i].Healthy
		}
	}
	return false
}

// lag restarts a follower behind a link that carries heartbeats, but not the few entries that it has missed.
func (g *testCluster) lag(m *member) *member {
	m.close(g.t)
	g.writeLarge(8)
	g.link(g.leader(), m).SetRate(100 << 10)
	m, restarted := g.restart(m), time.Now()
	eventually.True(g.t, "the leader has polled the follower", func() bool {
		status := g.leader().peerMonitor.status(m.id)
		return status.at.After(restarted) && status.LastContact >= 0
	})
	return m
}

// TestLaggingVoterIsNotReliedOn checks every operation that needs a member to be up to date, on a voter that responds but lags.
func TestLaggingVoterIsNotReliedOn(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		leader, late, other := g.roles()
		late = g.lag(late)
		term := leader.raft.CurrentTerm()
		if healthyIn(leader, late) || late.Status().Follows {
			t.Errorf("listed as healthy: %t, ready: %t; want neither", healthyIn(leader, late), late.Status().Follows)
		}
		var calls sync.WaitGroup
		for range 5 {
			calls.Go(func() {
				err := leader.Transfer(t.Context(), late.identity.NodeID)
				if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "catching up") {
					t.Errorf("transfer: got %v, want a refusal because the member is catching up", err)
				}
			})
		}
		calls.Go(func() {
			if err := leader.Remove(t.Context(), other.identity.NodeID); !errors.Is(err, ErrMajority) {
				t.Errorf("remove the voter that is up to date: got %v, want ErrMajority", err)
			}
		})
		calls.Go(func() {
			if err := leader.Demote(t.Context(), leader.identity.NodeID); !errors.Is(err, ErrMajority) {
				t.Errorf("demote the leader: got %v, want ErrMajority", err)
			}
		})
		propose(t, leader.Node, enqueue("q", 1))
		calls.Wait()
		if !leader.leads(term) || leader.fatal.get() != nil {
			t.Fatalf("the leader has changed or failed: %v", leader.fatal.get())
		}
		if g.transfer(nil) == late {
			t.Error("the lagging voter leads")
		}
		g.link(leader, late).SetRate(0)
		eventually.True(t, "the member is healthy", func() bool { return healthyIn(g.leader(), late) })
		if n := late.enqueued("large"); n != 8 {
			t.Errorf("a healthy member has %d of 8 tasks", n)
		}
	})
}

func TestLaggingStandbyIsNotPromoted(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		leader, late, _ := g.roles()
		id := late.id
		leader.releasing.Store(&[]string{identity.NodeOf(id)}) // prevents a promotion until the member lags
		if err := leader.raft.DemoteVoter(id, 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		late = g.lag(late)
		leader.releasing.Store(nil)
		if !(pilot{leader.Node}).held(id) {
			t.Error("autopilot may promote the member")
		}
		if err := leader.Promote(t.Context(), late.identity.NodeID); !errors.Is(err, ErrRefused) {
			t.Errorf("promote: got %v, want ErrRefused", err)
		}
		g.link(leader, late).SetRate(0)
		g.awaitVoters("n1", "n2", "n3")
	})
}

// TestMemberThatDoesNotApplyIsNotHealthy covers a member that stores all entries.
func TestMemberThatDoesNotApplyIsNotHealthy(t *testing.T) {
	now := time.Now()
	s := peerStatus{Description: Description{LastIndex: 30, Condition: &Condition{Follows: true}}, at: now, progress: 10}
	s.applied.observe(s.progress, 30, now)
	if err := s.health(time.Second, 30); err == nil || !strings.Contains(err.Error(), "10 of 30") {
		t.Errorf("got %v, want an error that says 10 of 30", err)
	}
	s.progress = 30
	if err := s.health(time.Second, 30); err != nil {
		t.Errorf("after it has applied all entries: got %v, want nil", err)
	}
}

// TestTargetFreezesDuringTransfer checks that writes resume if the target freezes after it has passed the checks, however often that
// happens.
func TestTargetFreezesDuringTransfer(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		leader, frozen, _ := g.roles()
		g.converge()
		g.link(leader, frozen).Cut()
		term := leader.raft.CurrentTerm()
		for range 3 { // the first attempt finds the target with all entries, and the others do not
			if err := leader.yieldTo(raft.Server{ID: frozen.id, Address: frozen.addr}, term); err == nil || lostLeadership(err) {
				t.Fatalf("got %v, want a timeout", err)
			}
			propose(t, leader.Node, enqueue("q", 1))
		}
		g.link(leader, frozen).Heal()
		g.converge()
		if !leader.leads(term) {
			t.Error("an abandoned transfer took effect when the target resumed")
		}
	})
}

func TestConcurrentTransfers(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		old := g.leader()
		var calls sync.WaitGroup
		for i := range 8 {
			calls.Go(func() {
				err := old.Transfer(t.Context(), []string{"", "n2", "n3"}[i%3])
				if _, other := errors.AsType[*NotLeaderError](err); err != nil && !other && !errors.Is(err, ErrRefused) {
					t.Errorf("got %v", err)
				}
			})
		}
		calls.Wait()
		g.successor(old)
		g.converge()
		if n := len(g.running()); n != 3 {
			t.Errorf("%d members run, want 3", n)
		}
	})
}
