package raftfsm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// nearlyFull configures a member to consider its disk nearly full.
func nearlyFull(c *Config) { c.MinFree = 1 << 62 }

// handovers returns how often a member has given up leadership for the given reason.
func (m *member) handovers(t *testing.T, reason string) float64 {
	t.Helper()
	var v dto.Metric
	if err := m.leaderHealth.handovers.WithLabelValues(reason).Write(&v); err != nil {
		t.Fatal(err)
	}
	return v.GetCounter().GetValue()
}

// TestLeaderWithoutSpaceTransfersLeadership checks that a leader without space transfers leadership and reports why. While the third member
// is down, new tasks must be refused because they would use the full member's reserve, but other commands must succeed.
func TestLeaderWithoutSpaceTransfersLeadership(t *testing.T) {
	t.Parallel() // the test mostly waits
	g := newCluster(t, 3, func(c *Config) {
		if c.NodeID == "n1" {
			nearlyFull(c)
		}
	})
	full := g.members[0]
	leaderWithSpace := func() *member {
		t.Helper()
		var l *member
		eventually(t, "a member with free space leads", func() bool { l = g.leader(); return l != full })
		return l
	}
	g.mustApply(enqueue("q", 1))
	leaderWithSpace()
	eventually(t, "the full member leads", func() bool {
		before := full.handovers(t, reasonSpace)
		l := g.leader()
		_ = l.raft.LeadershipTransferToServer(identity.ServerID(full.identity), raft.ServerAddress(full.network.Addr().String())).Error()
		return l != full && full.handovers(t, reasonSpace) > before || full.leadership.serving()
	})
	l := leaderWithSpace()
	if s := full.Status(); !s.Full || !strings.Contains(s.Unfit, "MiB free") || !strings.Contains(s.Degraded, "no space left") || full.handovers(t, reasonSpace) == 0 {
		t.Errorf("condition of the full member: %+v", s.Condition)
	}
	g.mustApply(enqueue("q", 1))

	away := 1
	if g.members[away] == l {
		away = 2
	}
	g.members[away].close(t)
	eventually(t, "the leader refuses new tasks", func() bool {
		_, err := g.leader().Propose(t.Context(), enqueue("q", 1))
		return errors.Is(err, ErrNoSpace) && strings.Contains(err.Error(), "n1") && g.leader() != full
	})
	g.mustApply(&task.Tick{})
	g.restart(away)
	g.mustApply(enqueue("q", 1))
}

// TestLeaderStaysIfNoMemberHasSpace checks that leadership does not move if all disks are nearly full, and that only new tasks are refused.
func TestLeaderStaysIfNoMemberHasSpace(t *testing.T) {
	t.Parallel() // the test mostly waits
	g := newCluster(t, 3, nearlyFull)
	eventually(t, "all members are healthy", func() bool {
		list, err := g.leader().Members()
		return err == nil && len(list) == 3 && list[0].Healthy && list[1].Healthy && list[2].Healthy
	})
	for range 3 * int(time.Second/leaderHealthInterval) {
		err := g.onLeader("a definite response", func(l *member) error {
			_, err := l.Propose(t.Context(), enqueue("q", 1))
			l.leaderHealth.awaitWake(t)
			return err
		})
		if !errors.Is(err, ErrNoSpace) {
			t.Fatalf("new tasks: got %v, want ErrNoSpace", err)
		}
		g.mustApply(&task.Tick{})
	}
	for _, m := range g.members {
		if m.handovers(t, reasonSpace) != 0 {
			t.Errorf("%s handed over", m.identity.NodeID)
		}
	}
}

// awaitWake waits until the health check has received its pending wakeup, which implies that the previous check has finished.
func (d *leaderHealth) awaitWake(t *testing.T) {
	t.Helper()
	eventually(t, "the health check runs", func() bool { return len(d.wake) == 0 })
}

// TestSlowLeaderTransfersLeadership checks that a leader with a slow disk transfers leadership.
func TestSlowLeaderTransfersLeadership(t *testing.T) {
	t.Parallel() // the test mostly waits
	g := newCluster(t, 3, func(c *Config) { c.Raft.settle = time.Millisecond })
	slow := func(m *member) {
		for range slowWrites {
			m.log.speed.observe(slowWrite, time.Now())
		}
	}
	eventually(t, "a leader transfers leadership because of its disk", func() bool {
		leader := g.leader() // leadership can also move on a busy machine
		slow(leader)
		return leader.handovers(t, reasonDisk) > 0
	})
}

// TestStalledLeaderStepsDown checks that a leader steps down if followers acknowledge its heartbeats but not its entries, unless it is
// sending a snapshot. The cluster must recover when the followers do.
func TestStalledLeaderStepsDown(t *testing.T) {
	t.Parallel() // the test mostly waits
	g := newCluster(t, 3, func(c *Config) {
		c.Raft.stall, c.Raft.settle = time.Second, 0
	})
	l := g.leader()
	l.leaderHealth.sending.Add(1)
	release := make(chan struct{})
	for _, m := range g.members {
		if m != l {
			go m.Machine(func(*task.Machine) { <-release }) // block applying, so that raft soon accepts no more entries
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for ctx.Err() == nil {
			_, _ = l.Propose(ctx, &task.Tick{})
		}
	}()
	eventually(t, "nothing has been committed for long", func() bool {
		behind, _ := l.peerMonitor.ownLag(l.progress(), time.Now())
		return behind > 3*l.config.Raft.stall/2
	})
	if l.handovers(t, reasonStall) > 0 {
		t.Error("the leader stepped down while sending a snapshot")
	}
	l.leaderHealth.sending.Add(-1)
	eventually(t, "the leader steps down", func() bool { return l.handovers(t, reasonStall) > 0 && l.raft.State() != raft.Leader })
	cancel()
	close(release)
	g.mustApply(enqueue("q", 1))
	g.converge()
}

// TestFullLeaderRecovers fills the leader's real disk. The cluster must keep accepting tasks under another leader, and the member must be
// able to lead again once space is freed.
func TestFullLeaderRecovers(t *testing.T) {
	t.Parallel() // the test mostly waits
	dir, _ := disktest.Small(t, 96<<20)
	g := newCluster(t, 3, func(c *Config) {
		if c.NodeID == "n1" {
			c.DataDir, c.MinFree = filepath.Join(dir, "data"), 16<<20
		}
	})
	m := g.members[0]
	lead := func() {
		t.Helper()
		eventually(t, "the member leads", func() bool {
			l := g.leader()
			if l != m {
				_ = l.raft.LeadershipTransferToServer(identity.ServerID(m.identity), raft.ServerAddress(m.network.Addr().String())).Error()
			}
			return m.leadership.serving()
		})
	}
	lead()
	ballast := filepath.Join(dir, "ballast")
	free, _, _ := m.space.Space()
	if err := os.WriteFile(ballast, make([]byte, free-1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		g.mustApply(enqueue("q", 100))
	}
	if g.leader() == m || m.handovers(t, reasonSpace) == 0 {
		t.Errorf("the full member did not transfer leadership: %+v", m.Status().Condition)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the member is up to date and fit to lead", func() bool {
		c := m.Status().Condition
		return c.Follows && c.Behind == 0 && c.Unfit == "" && c.Degraded == ""
	})
	lead()
	g.converge()
}

// TestProcessPauseIsNotAStall checks that time during which the leader's process was paused does not count toward the stall timeout.
func TestProcessPauseIsNotAStall(t *testing.T) {
	d, now := &leaderHealth{stallTimeout: stallTimeout}, time.Now()
	const committed, last = 3, 4
	for _, gap := range []time.Duration{0, leaderHealthInterval, stallTimeout + time.Second, leaderHealthInterval} {
		if now = now.Add(gap); d.stalled(now, committed, last) {
			t.Errorf("stall reported after a gap of %s between checks", gap)
		}
	}
	for begun := now; !d.stalled(now, committed, last); now = now.Add(leaderHealthInterval) {
		if now.Sub(begun) > 2*stallTimeout {
			t.Fatal("no stall was reported")
		}
	}
}
