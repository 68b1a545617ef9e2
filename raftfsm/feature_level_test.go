package raftfsm

import (
	"errors"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// supporting returns a config change that simulates a version that supports the given feature level.
func supporting(level uint32) func(*Config) {
	return func(c *Config) { c.SupportedLevel = level }
}

// TestSingleMemberStartsAtSupportedLevel checks that a single-member cluster has its highest feature level from the first command.
func TestSingleMemberStartsAtSupportedLevel(t *testing.T) {
	for _, supported := range []uint32{task.MinLevel, task.SupportedLevel} {
		c := testConfig(t, t.TempDir())
		c.SupportedLevel = supported
		m := startReady(t, c)
		propose(t, m.Node, enqueue("q", 1))
		if level := m.replica.level(); level != supported {
			t.Errorf("level %d, and the member supports %d", level, supported)
		}
		m.close(t)
	}
}

// TestLevelRisesWhenAllMembersSupportIt checks that the feature level rises only after every member, including standbys, has reported
// support for it.
func TestLevelRisesWhenAllMembersSupportIt(t *testing.T) {
	simulateCluster(t, 2, supporting(task.MinLevel), func(t *testing.T, g *testCluster) {
		g.join(g.add(false, supporting(task.MinLevel)), false) // a standby
		rest := func(why string) {
			t.Helper()
			l := g.leader()
			for range 3 {
				l.leadership.leveler.raise()
				g.mustApply(&task.Tick{})
			}
			if level := l.replica.level(); level != task.MinLevel {
				t.Fatalf("the level is %d, but %s", level, why)
			}
		}
		for i, m := range g.members {
			rest("not all members support a higher level")
			m.close(t)
			if i == 2 {
				l := g.leader()
				eventually.True(t, "the leader sees that only the member that is down is old", func() bool {
					status := func(m *member) peerStatus { return l.peerMonitor.status(m.id) }
					outdated := func(m *member) bool {
						return m != l && (status(m).err != nil || status(m).FeatureLevel < task.SupportedLevel)
					}
					return status(g.members[2]).err != nil && !slices.ContainsFunc(g.members[:2], outdated)
				})
				rest("one of the members is down")
			}
			g.restart(m, supporting(task.SupportedLevel))
			for _, m := range g.running() {
				wait(t, m.Ready())
			}
		}
		for _, m := range g.members {
			eventually.True(t, "the level rises", func() bool { return m.replica.level() == task.SupportedLevel })
		}
		g.converge()
		if st := g.leader().Status(); st.FeatureLevel != task.SupportedLevel || st.SupportedLevel != task.SupportedLevel {
			t.Errorf("status %+v", st)
		}
	})
}

// TestMaxFeatureLevel checks that the setting holds the level, and that it has no effect once the level has risen.
func TestMaxFeatureLevel(t *testing.T) {
	dir := t.TempDir()
	const low, high = task.MinLevel, task.SupportedLevel
	for _, row := range []struct{ held, want uint32 }{{low, low}, {99, high}, {low, high}} {
		c := testConfig(t, dir)
		c.MaxFeatureLevel = row.held
		m := startReady(t, c)
		propose(t, m.Node, enqueue("q", 1))
		if level, reported := m.replica.level(), m.Describe().FeatureLevel; level != row.want || reported != row.want {
			t.Errorf("held at %d: got level %d and %d reported to the leader, want %d", row.held, level, reported, row.want)
		}
		m.close(t)
	}
}

// TestOldMemberIsRefused checks that a version that does not support the cluster's feature level cannot join, apply entries or open the
// state.
func TestOldMemberIsRefused(t *testing.T) {
	simulateCluster(t, 1, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 1))
		old := g.add(false, supporting(task.MinLevel))
		if err := g.leader().Join(t.Context(), string(old.id), string(old.addr), task.MinLevel); !errors.Is(err, ErrTooOld) {
			t.Errorf("Join: got %v, want ErrTooOld", err)
		}
		g.join(old, false) // bypasses the check
		wait(t, old.done)
		if !errors.Is(old.err, task.ErrNewerLevel) {
			t.Errorf("Run: %v", old.err)
		}
		if n := old.liveTasks(); n != 0 {
			t.Errorf("got %d tasks from entries above the supported level, want 0", n)
		}
		g.members[0].close(t)
		c := g.members[0].config
		c.SupportedLevel = task.MinLevel
		if _, err := Open(c); !errors.Is(err, task.ErrNewerLevel) {
			t.Errorf("opening the state of a newer version: got %v, want task.ErrNewerLevel", err)
		}
	})
}

// TestNewerCommandIsRefused checks that a command above the cluster's feature level is not proposed.
func TestNewerCommandIsRefused(t *testing.T) {
	newer := &task.SetQueue{Queue: "q", Settings: task.QueueSettings{Breaker: task.BreakerKey}}
	p, _ := testProposer(t, func(p *proposer) { p.level = func() uint32 { return task.LevelOf(newer) - 1 } })
	for _, c := range []task.Command{newer, &task.Request{ID: "x", Command: newer}, &task.Audited{Command: newer}} {
		if got := take(t, submit(p, []task.Command{c}, false)); !errors.Is(got.err, ErrLevel) {
			t.Errorf("%T: got %v, want ErrLevel", c, got.err)
		}
	}
}
