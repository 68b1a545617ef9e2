package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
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
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) {
			if c.NodeID == "n1" {
				nearlyFull(c)
			}
		})
		full := g.members[0]
		g.retry(enqueue("q", 1))
		g.successor(full)
		g.transfer(full)
		l := g.successor(full)
		if s := full.Status(); !s.Full || !strings.Contains(s.Unfit, "MiB free") || !strings.Contains(s.Degraded, "no space left") || full.handovers(t, reasonSpace) != 2 {
			t.Errorf("condition of the full member: %+v", s.Condition)
		}
		g.mustApply(enqueue("q", 1))

		away := g.members[3-slices.Index(g.members, l)]
		away.close(t)
		eventually.True(t, "the leader refuses new tasks", func() bool {
			_, err := g.leader().Propose(t.Context(), enqueue("q", 1))
			return errors.Is(err, ErrNoSpace) && strings.Contains(err.Error(), "n1") && g.leader() != full
		})
		g.mustApply(&task.Tick{})
		g.restart(away)
		g.retry(enqueue("q", 1))
	})
}

// TestLeaderStaysIfNoMemberHasSpace checks that leadership does not move if all disks are nearly full, and that only new tasks are refused.
func TestLeaderStaysIfNoMemberHasSpace(t *testing.T) {
	simulateCluster(t, 3, nearlyFull, func(t *testing.T, g *testCluster) {
		eventually.True(t, "all members are healthy", func() bool {
			list, err := g.leader().Members()
			return err == nil && len(list) == 3 && list[0].Healthy && list[1].Healthy && list[2].Healthy
		})
		for range 3 * int(time.Second/leaderHealthInterval) {
			if _, err := g.leader().Propose(t.Context(), enqueue("q", 1)); !errors.Is(err, ErrNoSpace) {
				t.Fatalf("new tasks: got %v, want ErrNoSpace", err)
			}
			g.mustApply(&task.Tick{})
			pass(leaderHealthInterval)
		}
		for _, m := range g.members {
			if m.handovers(t, reasonSpace) != 0 {
				t.Errorf("%s handed over", m.identity.NodeID)
			}
		}
	})
}

// TestSlowLeaderTransfersLeadership checks that a leader with a slow disk transfers leadership, but not before it has settled.
func TestSlowLeaderTransfersLeadership(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var slow atomic.Bool
		g := newCluster(t, 3, func(c *Config) {
			if c.NodeID == "n1" {
				c.BeforeWrite = func() {
					if slow.Load() {
						time.Sleep(slowWrite)
					}
				}
			}
		})
		l, began := g.leader(), time.Now()
		for slow.Store(true); l.handovers(t, reasonDisk) == 0 && time.Since(began) < testTimeout; pass(time.Second) {
			g.retry(enqueue("q", 1))
		}
		if took := time.Since(began); took < settleTime || took > settleTime+5*time.Second || g.leader() == l {
			t.Errorf("%s leads after %s, want another leader just after %s", g.leader().id, took, settleTime)
		}
	})
}

// TestStalledLeaderStepsDown checks that a leader steps down if followers acknowledge its heartbeats but not its entries, unless it is
// sending a snapshot. The cluster must recover when the followers do.
func TestStalledLeaderStepsDown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var d testDisk
		g := newCluster(t, 3, func(c *Config) { d.configure("n2", "n3")(c); c.Raft.HungDisk = time.Hour })
		g.converge()
		l, thaw := g.leader(), d.freeze(t)
		l.leaderHealth.sending.Add(1)
		l.Submit([]task.Command{&task.Tick{}}, false, func([]task.Result, error) {})
		if pass(2 * stallTimeout); l.handovers(t, reasonStall) > 0 {
			t.Error("the leader stepped down while sending a snapshot")
		}
		l.leaderHealth.sending.Add(-1)
		if pass(stallTimeout - 2*leaderHealthInterval); !l.Serving() {
			t.Error("the leader stepped down before the stall timeout")
		}
		if pass(4 * leaderHealthInterval); l.handovers(t, reasonStall) != 1 || l.raft.State() == raft.Leader {
			t.Errorf("got a %s after %v handovers, want it to have stepped down once", l.raft.State(), l.handovers(t, reasonStall))
		}
		thaw()
		g.retry(enqueue("q", 1))
		g.converge()
	})
}

// TestFullLeaderRecovers fills the leader's real disk. The cluster must keep accepting tasks under another leader, and the member must be
// able to lead again once space is freed.
func TestFullLeaderRecovers(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 96<<20)
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) {
			if c.NodeID == "n1" {
				c.DataDir, c.MinFree = filepath.Join(dir, "data"), 16<<20
			}
		})
		m := g.members[0]
		ballast := filepath.Join(dir, "ballast")
		free, _, _ := m.space.Space()
		if err := os.WriteFile(ballast, make([]byte, free-1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		for range 20 {
			g.retry(enqueue("q", 100))
			pass(leaderHealthInterval)
		}
		if g.leader() == m || m.handovers(t, reasonSpace) == 0 {
			t.Errorf("the full member did not transfer leadership: %+v", m.Status().Condition)
		}
		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}
		eventually.True(t, "the member is up to date and fit to lead", func() bool {
			c := m.Status().Condition
			return c.Follows && c.Behind == 0 && c.Unfit == "" && c.Degraded == ""
		})
		g.transfer(m)
		g.converge()
	})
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
