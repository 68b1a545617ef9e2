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

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/stored"
	"github.com/rowlock/rowlock/task"
)

// The data in testdata was written by 0.11.0, in simulated time and held at a lower feature level:
//
//	level8.zip              n1, n2 and n3 have issued storedCounters; n3 stopped before the last task
//	level12-rewinding.zip   n1 stopped while setting its time back by a month, with three tasks
//	                        that are delayed by two hours
//	level4-backup.zip       backup.db has the tokens mail and shared, and their audit records
var storedCounters = task.Counters{NextID: 2, LastToken: 2, LastSession: 2, LastProducer: 2}

// stoppedOnStoredData returns a stopped cluster whose members have the directories of a ZIP file.
func stoppedOnStoredData(t *testing.T, name string, size int) *testCluster {
	t.Helper()
	g := newCluster(t, size, nil)
	g.stopAll()
	pass(time.Minute) // past the stored time
	dir := stored.Unpack(t, filepath.Join("testdata", name))
	for _, m := range g.members {
		m.awaitUnlocked(t)
		m.config.DataDir = filepath.Join(dir, m.config.NodeID)
	}
	return g
}

// withOldPeer is a Discoverer for which one member runs a version before task.MinLevelRelease.
type withOldPeer struct {
	*testCluster
	old raft.Server
}

func (d withOldPeer) Describe(ctx context.Context, address string) (Description, error) {
	if address != string(d.old.Address) {
		return d.testCluster.Describe(ctx, address)
	}
	return Description{NodeID: "n3", ServerID: string(d.old.ID), Version: "0.6.0", FeatureLevel: 8}, nil
}

func TestLevelBelowMinimumIsRefusedBeforeTheDirectoryOpens(t *testing.T) {
	c := testConfig(t, filepath.Join(t.TempDir(), "data"))
	c.MaxFeatureLevel = task.MinLevel - 1
	if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "want at least") {
		t.Errorf("got %v, want a refusal", err)
	}
	if _, err := os.Stat(c.DataDir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the data directory was created: %v", err)
	}
}

func TestLeaderReachesMinLevelWhileAMemberIsDown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := stoppedOnStoredData(t, "level8.zip", 3)
		began := time.Now()
		g.restart(g.members[0])
		g.restart(g.members[2])
		if level := g.leader().FeatureLevel(); level != task.MinLevel {
			t.Errorf("the leader serves at level %d, want %d", level, task.MinLevel)
		}
		if took := time.Since(began); took >= reportsTimeout {
			t.Errorf("the start took %s, want no wait for the member that is down", took)
		}
		if n := g.leader().liveTasks(); n != 2 {
			t.Errorf("got %d tasks, want 2", n)
		}

		g.restart(g.members[1])
		for _, m := range g.members {
			eventually.True(t, "the highest level", func() bool { return m.FeatureLevel() == task.SupportedLevel })
		}
		g.converge()
	})
}

func TestLeaderRaisesNothingUntilAMajorityHasReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := stoppedOnStoredData(t, "level8.zip", 3)
		g.unreachable.Store(true) // the members can still elect a leader
		for _, m := range g.members {
			g.restart(m)
		}
		pass(time.Minute)
		for _, m := range g.members {
			select {
			case <-m.Ready():
				t.Errorf("%s is ready", m.id)
			default:
			}
			if level := m.FeatureLevel(); level != 8 || m.Serving() {
				t.Errorf("%s: got level %d and serving = %t, want 8 and false", m.id, level, m.Serving())
			}
		}
		g.unreachable.Store(false)
		g.mustApply(enqueue("q", 1))
	})
}

func TestMembersStopIfAPeerIsTooOld(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := stoppedOnStoredData(t, "level8.zip", 3)
		for _, m := range g.members[:2] {
			m = g.restart(m)
			m.SetDiscoverer(withOldPeer{g, m.servers()[2]})
		}
		for _, m := range g.members[:2] {
			wait(t, m.done)
			const want = "member n3 (version 0.6.0) allows only feature level 8"
			if m.err == nil || !strings.Contains(m.err.Error(), want) || !strings.Contains(m.err.Error(), task.MinLevelRelease) {
				t.Errorf("%s: got %v, want %q and the release to run first", m.id, m.err, want)
			}
			if level := m.FeatureLevel(); level != 8 {
				t.Errorf("%s is at level %d, want 8", m.id, level)
			}
		}
	})
}

func TestOldPeerStopsNoMemberAtMinLevel(t *testing.T) {
	simulateCluster(t, 3, supporting(task.MinLevel), func(t *testing.T, g *testCluster) {
		for _, m := range g.members[:2] {
			m.SetDiscoverer(withOldPeer{g, m.servers()[2]})
		}
		pass(time.Minute)
		if n := len(g.running()); n != 3 {
			t.Errorf("%d members run, want 3", n)
		}
	})
}

func TestRewindIsCompletedBeforeTheRaise(t *testing.T) {
	const lastDelayed = 992670960845850
	simulate(t, func(t *testing.T) {
		g := stoppedOnStoredData(t, "level12-rewinding.zip", 1)
		m := g.restart(g.members[0])
		if level := g.leader().FeatureLevel(); level != task.SupportedLevel {
			t.Errorf("the leader serves at level %d, want %d", level, task.SupportedLevel)
		}
		if lead := g.lead(); lead != 0 {
			t.Errorf("the state time is %s ahead, want 0", lead)
		}
		m.Inspect(func(state task.View) {
			if last, _ := state.Task(lastDelayed); time.Until(time.UnixMicro(last.RunAt)).Round(time.Hour) != 2*time.Hour {
				t.Errorf("the last task runs at %s, want in 2 hours", time.UnixMicro(last.RunAt))
			}
		})
	})
}
