package raftfsm

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/raftfsm/stream"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// admit adds a member with Join.
func (g *testCluster) admit(m *member) {
	g.t.Helper()
	if err := g.leader().Join(g.t.Context(), string(m.id), string(m.addr), m.config.SupportedLevel); err != nil {
		g.t.Fatal(err)
	}
}

// voters returns the sorted node IDs of the voters in the leader's configuration.
func (g *testCluster) voters() []string {
	var names []string
	for _, m := range g.leader().Status().Members {
		if m.Voter {
			names = append(names, m.NodeID)
		}
	}
	slices.Sort(names)
	return names
}

// remove removes a member through the current leader.
func (g *testCluster) remove(name string) {
	g.t.Helper()
	if err := g.leader().Remove(g.t.Context(), name); err != nil {
		g.t.Fatal(err)
	}
}

func (g *testCluster) awaitVoters(want ...string) {
	g.t.Helper()
	eventually.True(g.t, "other voters", func() bool { return slices.Equal(g.voters(), want) })
}

// TestGrowAndShrink grows a cluster from one member to three voters and a standby, and shrinks it again, with writes in between.
func TestGrowAndShrink(t *testing.T) {
	simulate(t, func(t *testing.T) {
		three := func(c *Config) { c.MaxVoters = 3 }
		g := newCluster(t, 1, three)
		load := func() { g.mustApply(enqueue("q", 5)) }
		load()
		for range 2 {
			g.admit(g.add(false, three))
			load()
		}
		g.awaitVoters("n1", "n2", "n3") // otherwise n4 could be promoted first
		g.admit(g.add(false, three))
		load()
		pass(2 * stableFor) // autopilot must not promote the member in this time
		if v := g.voters(); len(v) != 3 {
			t.Fatalf("voters %v, of at most 3", v)
		}
		// The standby replaces a removed voter.
		g.remove("n2")
		load()
		g.awaitVoters("n1", "n3", "n4")
		g.members[1].close(t)
		g.converge()
		for _, name := range []string{"n3", "n4"} {
			g.remove(name)
			load()
		}
		if err := g.leader().Remove(t.Context(), g.voters()[0]); !errors.Is(err, ErrMajority) {
			t.Errorf("the last voter is removed: got %v, want ErrMajority", err)
		}
		if n := g.leader().enqueued("q"); n != 35 {
			t.Errorf("%d tasks", n)
		}
	})
}

// TestRemovalKeepsMajority checks that while one of three voters is down, neither of the others can be removed or demoted.
func TestRemovalKeepsMajority(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		m := g.follower()
		m.close(t)
		eventually.True(t, "the leader sees that the member is down", func() bool { return g.leader().peerMonitor.status(m.id).err != nil })
		for _, other := range g.running() {
			for what, change := range map[string]func(*Node) error{
				"remove": func(n *Node) error { return n.Remove(t.Context(), other.identity.NodeID) },
				"demote": func(n *Node) error { return n.Demote(t.Context(), other.identity.NodeID) },
			} {
				err := change(g.leader().Node)
				if !errors.Is(err, ErrMajority) || !strings.Contains(err.Error(), "voters would be reachable") {
					t.Errorf("%s %s: got %v, want ErrMajority because of an unreachable voter", what, other.identity.NodeID, err)
				}
			}
		}
		g.remove(m.identity.NodeID) // the stopped member can be removed
		if err := g.leader().Remove(t.Context(), "nobody"); !errors.Is(err, ErrNoMember) {
			t.Errorf("remove nobody: got %v, want ErrNoMember", err)
		}
		g.mustApply(enqueue("q", 1))
		g.admit(g.restart(m)) // the removed member can also rejoin
		g.awaitVoters("n1", "n2", "n3")
		g.converge()
	})
}

// TestConcurrentRemovalsKeepMajority checks that while one of four voters is down, at most one of two concurrent removals succeeds.
func TestConcurrentRemovalsKeepMajority(t *testing.T) {
	simulateCluster(t, 4, nil, func(t *testing.T, g *testCluster) {
		m := g.follower()
		m.close(t)
		eventually.True(t, "the leader sees that the member is down", func() bool { return g.leader().peerMonitor.status(m.id).err != nil })
		l := g.leader()
		var wg sync.WaitGroup
		for _, other := range g.running() {
			if other == l {
				continue
			}
			wg.Go(func() {
				if err := l.Remove(t.Context(), other.identity.NodeID); err != nil && !errors.Is(err, ErrMajority) {
					t.Errorf("remove %s: %v", other.identity.NodeID, err)
				}
			})
		}
		wg.Wait()
		if left := len(votersOf(l.servers())); left != 3 {
			t.Fatalf("got %d voters, want 3", left)
		}
		g.mustApply(enqueue("q", 1))
	})
}

// TestDemotedMemberStaysStandby checks that only Promote, not autopilot, promotes a demoted member.
func TestDemotedMemberStaysStandby(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		m := g.follower()
		name := m.identity.NodeID
		if err := g.leader().Demote(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		m.close(t)
		m = g.restart(m) // the demotion survives a restart
		wait(t, m.Ready())
		pass(2 * stableFor) // autopilot must not promote the member in this time
		if slices.Contains(g.voters(), name) {
			t.Fatal("autopilot promoted a demoted member")
		}
		if err := g.leader().Promote(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		g.awaitVoters("n1", "n2", "n3")
		if m.Describe().Held {
			t.Error("the promoted member still asks to stay a standby")
		}
	})
}

// TestRemovingLeaderTransfersLeadership checks that Transfer moves leadership to the named member, and that a leader transfers leadership
// before it is removed.
func TestRemovingLeaderTransfersLeadership(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		m := g.transfer(g.follower())
		name := m.identity.NodeID
		err := m.Remove(t.Context(), name)
		if _, ok := errors.AsType[*NotLeaderError](err); !ok {
			t.Fatalf("the leader removes itself: got %v, want a NotLeaderError", err)
		}
		g.remove(name)
		if v := g.voters(); len(v) != 2 || slices.Contains(v, name) {
			t.Errorf("voters %v", v)
		}
	})
}

// TestWipedServerRejoinsAsNewMember checks that a wiped server rejoins as a new member with the same node ID and address, and that no
// server can take the node ID or address of a live member.
func TestWipedServerRejoinsAsNewMember(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		m := g.follower()
		join := func(id, address string) error { return g.leader().Join(t.Context(), id, address, task.SupportedLevel) }
		if err := join(m.identity.NodeID+"~ffffffff", "127.0.0.1:1"); !errors.Is(err, ErrMemberExists) {
			t.Errorf("joining with a live member's node ID: got %v, want ErrMemberExists", err)
		}
		if err := join("x~1", string(m.addr)); !errors.Is(err, ErrMemberExists) {
			t.Errorf("joining at a live member's address: got %v, want ErrMemberExists", err)
		}
		m.close(t)
		g.mustApply(enqueue("q", 3))
		fresh := g.restart(m, func(c *Config) { c.DataDir = t.TempDir() })
		if fresh.identity.Incarnation == m.identity.Incarnation {
			t.Fatal("the same incarnation")
		}
		eventually.True(t, "the leader sees that the old incarnation is down", func() bool { return g.leader().peerMonitor.status(m.id).err != nil })
		g.admit(fresh)
		eventually.True(t, "the new incarnation is a voter", func() bool { return g.suffrage(m.id) == -1 && g.suffrage(fresh.id) == raft.Voter })
		g.converge()
	})
}

// TestBootstrapMakesAllFoundersVoters checks that a new cluster starts with all its founders as voters.
func TestBootstrapMakesAllFoundersVoters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := &testCluster{t: t}
		var others []Founder
		for range 2 {
			m := g.add(false, nil)
			others = append(others, Founder{ServerID: string(m.id), Address: string(m.addr)})
		}
		g.add(true, func(c *Config) { c.Founders = others })
		for _, m := range g.members {
			wait(t, m.Ready())
		}
		if v := g.voters(); len(v) != 3 {
			t.Fatalf("voters %v", v)
		}
		g.mustApply(enqueue("q", 1))
		g.converge()
	})
}

// anyCluster makes a member use the cluster ID in its data directory.
func anyCluster(c *Config) { c.ClusterID = "" }

func isSuspended(n *Node) (suspended bool) {
	n.Inspect(func(state task.View) { _, suspended = state.Suspended() })
	return suspended
}

// TestRecoverFormsNewCluster recovers the only survivor of three as a new cluster with all its tasks. Old members must not be able to
// connect to it.
func TestRecoverFormsNewCluster(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 7))
		g.converge()
		other, m, _ := g.roles()
		g.stopAll()
		dir := m.config.DataDir
		refused := errors.New("no")
		if err := offline.Recover(t.Context(), dir, "", testLogger(t), func(offline.Recovery) error { return refused }); !errors.Is(err, refused) {
			t.Fatalf("not confirmed: %v", err)
		}
		var recovery offline.Recovery
		if err := offline.Recover(t.Context(), dir, "", testLogger(t), func(r offline.Recovery) error { recovery = r; return nil }); err != nil {
			t.Fatal(err)
		}
		if len(recovery.Members) != 3 || recovery.LiveTasks != 7 || recovery.NewClusterID == recovery.ClusterID || recovery.LastIndex == 0 {
			t.Errorf("got %+v", recovery)
		}
		m = g.restart(m, anyCluster)
		wait(t, m.Ready())
		propose(t, m.Node, enqueue("q", 1))
		if st := m.Status(); len(st.Members) != 1 || st.ClusterID != recovery.NewClusterID || !st.Serving {
			t.Errorf("status %+v", st)
		}
		if n := m.enqueued("q"); n != 8 {
			t.Errorf("got %d tasks, want 8", n)
		}
		if !isSuspended(m.Node) {
			t.Error("the recovered cluster is not suspended")
		}
		g.join(g.add(false, func(c *Config) { c.ClusterID = recovery.NewClusterID }), false)
		g.converge()
		if _, err := g.restart(other).network.Dial(m.addr, testTimeout); !errors.Is(err, stream.ErrForeignCluster) {
			t.Errorf("an old member reaches the new cluster: got %v, want stream.ErrForeignCluster", err)
		}
		if err := offline.Recover(t.Context(), t.TempDir(), "", testLogger(t), func(offline.Recovery) error { return nil }); !errors.Is(err, offline.ErrRefused) {
			t.Errorf("recover nothing: got %v, want offline.ErrRefused", err)
		}
	})
}

// TestRecoverAfterInterruptedSnapshotInstall recovers a member that crashed after installing a snapshot but before reconciling its log. The
// log either ends before the snapshot or conflicts with it.
func TestRecoverAfterInterruptedSnapshotInstall(t *testing.T) {
	t.Parallel()
	for _, beyond := range []uint64{0, 2} {
		dir := t.TempDir()
		m := startReady(t, testConfig(t, dir))
		for range 5 {
			propose(t, m.Node, enqueue("q", 1))
		}
		m.close(t)
		at := m.replica.at()
		editLog(t, dir, func(log *store.LogStore) {
			if err := log.DeleteRange(1, math.MaxInt32); err != nil {
				t.Fatal(err)
			}
			for i := uint64(1); i < at.Index-1+beyond; i++ {
				if err := log.StoreLog(&raft.Log{Index: i, Term: at.Term - 1, Type: raft.LogNoop}); err != nil {
					t.Fatal(err)
				}
			}
		})
		if err := offline.Recover(t.Context(), dir, "", testLogger(t), func(offline.Recovery) error { return nil }); err != nil {
			t.Fatal(err)
		}
		m = startReady(t, testConfig(t, dir))
		propose(t, m.Node, enqueue("q", 1))
		if n := m.enqueued("q"); n != 6 {
			t.Errorf("got %d tasks, want 6", n)
		}
		if st := m.Status(); len(st.Members) != 1 || !st.Serving {
			t.Errorf("status %+v", st)
		}
	}
}

// TestRecoverDoesNotReuseIDs checks that a recovered cluster never reissues the IDs and tokens that the lost majority issued.
func TestRecoverDoesNotReuseIDs(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		kept := g.mustApply(enqueue("q", 1)).Items[0].ID
		worker := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
		session := uint64(g.mustApply(worker).Items[0].ID)
		g.converge()
		m := g.follower()
		m.close(t)
		lost := g.mustApply(enqueue("q", 1)).Items[0].ID
		stale := g.mustApply(&task.Lease{Session: session, Max: 1}).Leased[0]
		later := uint64(g.mustApply(worker).Items[0].ID)
		if stale.ID != kept {
			t.Fatalf("leased %+v", stale)
		}
		g.stopAll()
		if err := offline.Recover(t.Context(), m.config.DataDir, "", testLogger(t), func(offline.Recovery) error { return nil }); err != nil {
			t.Fatal(err)
		}
		m = g.restart(m, anyCluster)
		wait(t, m.Ready())
		if id := propose(t, m.Node, enqueue("q", 1)).Items[0].ID; id <= lost {
			t.Errorf("got task ID %v, want one above %v", id, lost)
		}
		if session = uint64(propose(t, m.Node, worker).Items[0].ID); session <= later {
			t.Errorf("got session %d, want one above %d", session, later)
		}
		propose(t, m.Node, &task.ResumeCluster{})
		fresh := propose(t, m.Node, &task.Lease{Session: session, Max: 1}).Leased
		if len(fresh) != 1 || fresh[0].ID != kept || fresh[0].Token <= stale.Token {
			t.Errorf("leased %+v, and %+v before", fresh, stale)
		}
		r := propose(t, m.Node, &task.Finish{Outcomes: []task.Outcome{{ID: stale.ID, Token: stale.Token}}})
		if r.Items[0].Code != task.StaleToken {
			t.Errorf("the outcome of a lease that was lost: %+v", r.Items[0])
		}
	})
}

// withoutCheckpoint simulates a crash before the first checkpoint. It returns the config for a copy of a data directory whose 7 tasks are
// only in the log.
func withoutCheckpoint(t *testing.T) (c Config, last task.ID) {
	c = testConfig(t, t.TempDir())
	c.Checkpoints.Interval = time.Hour
	m := startReady(t, c)
	eventually.True(t, "the feature level", func() bool { return m.replica.level() >= task.LevelFeatures })
	last = propose(t, m.Node, enqueue("q", 7)).Items[6].ID
	c.DataDir = filepath.Join(t.TempDir(), "died")
	if err := os.CopyFS(c.DataDir, os.DirFS(m.config.DataDir)); err != nil {
		t.Fatal(err)
	}
	return c, last
}

// TestRecoverWithoutCheckpoint recovers a member whose tasks and feature level are only in its log.
func TestRecoverWithoutCheckpoint(t *testing.T) {
	c, last := withoutCheckpoint(t)
	var recovery offline.Recovery
	if err := offline.Recover(t.Context(), c.DataDir, "", testLogger(t), func(r offline.Recovery) error { recovery = r; return nil }); err != nil {
		t.Fatal(err)
	}
	if recovery.LiveTasks != 7 {
		t.Errorf("got %+v", recovery)
	}
	m := startReady(t, c)
	if id := propose(t, m.Node, enqueue("q", 1)).Items[0].ID; id < last+task.SpareIDs {
		t.Errorf("the next task is %v, and the last one was %v", id, last)
	}
}

// TestOpenRejectsMissingVotes checks that Open fails without the file that stores the votes, and that the member starts normally once the
// file is back.
func TestOpenRejectsMissingVotes(t *testing.T) {
	c, _ := withoutCheckpoint(t)
	votes := store.Dir(c.DataDir).Log()
	if err := os.Rename(votes, votes+".away"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c); !errors.Is(err, store.ErrCorrupt) {
		t.Fatalf("without the votes: got %v, want store.ErrCorrupt", err)
	}
	if err := os.Rename(votes+".away", votes); err != nil {
		t.Fatal(err)
	}
	if n := startReady(t, c).enqueued("q"); n != 7 {
		t.Errorf("got %d tasks, want 7", n)
	}
}

// TestOpenRejectsMissingIdentity checks that a data directory with a log but no identity is rejected, instead of becoming a new member that
// could never serve. Repair must turn it into a new cluster.
func TestOpenRejectsMissingIdentity(t *testing.T) {
	c, _ := withoutCheckpoint(t)
	if err := os.Remove(store.Dir(c.DataDir).Identity()); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c); !errors.Is(err, store.ErrCorrupt) {
		t.Fatalf("without its identity: got %v, want store.ErrCorrupt", err)
	}
	if _, _, err := offline.Repair(t.Context(), c.DataDir, c.NodeID, "", testLogger(t)); err != nil {
		t.Fatal(err)
	}
	if n := startReady(t, c).enqueued("q"); n != 7 {
		t.Errorf("got %d tasks, want 7", n)
	}
}

// TestClusterReservationIsDurable checks that a server that has committed to one cluster cannot commit to another, even after a restart.
func TestClusterReservationIsDurable(t *testing.T) {
	dir := t.TempDir()
	stop := errors.New("enough")
	open := func(clusterID, want string) {
		t.Helper()
		c := testConfig(t, dir)
		c.Bootstrap = false
		c.Form = func(f Forming) (Founding, error) {
			if f.ClusterID != want {
				t.Errorf("promised to %q, not to %q", f.ClusterID, want)
			}
			if err := f.Promise(clusterID); want != "" && want != clusterID && !errors.Is(err, identity.ErrOtherNode) {
				t.Errorf("promised to %q, then to %q: %v", want, clusterID, err)
			}
			return Founding{}, stop
		}
		if _, err := Open(c); !errors.Is(err, stop) {
			t.Fatal(err)
		}
	}
	open("a", "")
	open("b", "a")
	open("a", "a")
	if id, ok, err := store.LoadIdentity(dir); err != nil || !ok || id.ClusterID != "a" {
		t.Errorf("%+v %v %v", id, ok, err)
	}
}
