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

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/raftfsm/stream"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// addAndJoin starts another member and adds it with Join.
func (g *testCluster) addAndJoin(change func(c *Config)) *member {
	g.t.Helper()
	m := g.add(false, change)
	g.admit(m)
	return m
}

// admit calls Join on the current leader until it succeeds.
func (g *testCluster) admit(m *member) {
	g.t.Helper()
	eventually(g.t, "the member joins", func() bool {
		return g.leader().Join(g.t.Context(), string(identity.ServerID(m.identity)), m.network.Addr().String(), m.config.SupportedLevel) == nil
	})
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

// reconfigure retries a change of the members until it succeeds. The leader refuses it while a quorum is slow to respond.
func (g *testCluster) reconfigure(change func(l *member) error) {
	g.t.Helper()
	eventually(g.t, "the members change", func() bool {
		err := change(g.leader())
		if err != nil && !leaderChanged(err) && !errors.Is(err, ErrMajority) {
			g.t.Fatal(err)
		}
		return err == nil
	})
}

// remove removes a member through the current leader.
func (g *testCluster) remove(name string) {
	g.t.Helper()
	g.reconfigure(func(l *member) error {
		if err := l.Remove(g.t.Context(), name); !errors.Is(err, ErrNoMember) { // an earlier attempt may have succeeded without a response
			return err
		}
		return nil
	})
}

func (g *testCluster) awaitVoters(want ...string) {
	g.t.Helper()
	eventually(g.t, "other voters", func() bool { return slices.Equal(g.voters(), want) })
}

// TestGrowAndShrink grows a cluster from one member to three voters and a standby, and shrinks it again, with writes in between.
func TestGrowAndShrink(t *testing.T) {
	t.Parallel()
	three := func(c *Config) { c.MaxVoters = 3 }
	g := newCluster(t, 1, three)
	load := func() { g.mustApply(enqueue("q", 5)) }
	load()
	for range 2 {
		g.addAndJoin(three)
		load()
	}
	g.awaitVoters("n1", "n2", "n3") // otherwise n4 could be promoted first
	g.addAndJoin(three)
	load()
	time.Sleep(2 * stableFor) // fixed wait: autopilot must not promote the member in this time
	if v := g.voters(); len(v) != 3 {
		t.Fatalf("voters %v, of at most 3", v)
	}
	// The standby replaces a removed voter.
	g.remove("n2")
	load()
	g.awaitVoters("n1", "n3", "n4")
	for _, m := range g.members {
		if m.identity.NodeID == "n2" {
			m.close(t)
		}
	}
	g.converge()
	for voters := g.voters(); len(voters) > 1; voters = g.voters() {
		if voters[0] == g.leader().identity.NodeID {
			voters = voters[1:]
		}
		g.remove(voters[0])
		load()
	}
	if err := g.leader().Remove(t.Context(), g.voters()[0]); !errors.Is(err, ErrMajority) {
		t.Errorf("the last voter is removed: got %v, want ErrMajority", err)
	}
	if n := g.leader().enqueued("q"); n%5 != 0 || n < 30 {
		t.Errorf("%d tasks", n)
	}
}

// TestRemovalKeepsMajority checks that while one of three voters is down, neither of the others can be removed or demoted.
func TestRemovalKeepsMajority(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, nil)
	i, m := g.follower()
	m.close(t)
	eventually(t, "the leader sees that the member is down", func() bool { return g.leader().peerMonitor.status(identity.ServerID(m.identity)).err != nil })
	for _, other := range g.running() {
		for what, change := range map[string]func(*Node) error{
			"remove": func(n *Node) error { return n.Remove(t.Context(), other.identity.NodeID) },
			"demote": func(n *Node) error { return n.Demote(t.Context(), other.identity.NodeID) },
		} {
			err := g.onLeader("a definite response", func(l *member) error { return change(l.Node) })
			if !errors.Is(err, ErrMajority) || !strings.Contains(err.Error(), "voters would be reachable") {
				t.Errorf("%s %s: got %v, want ErrMajority because of an unreachable voter", what, other.identity.NodeID, err)
			}
		}
	}
	g.remove(m.identity.NodeID) // the stopped member can be removed
	err := g.onLeader("a definite response", func(l *member) error { return l.Remove(t.Context(), "nobody") })
	if !errors.Is(err, ErrNoMember) {
		t.Errorf("remove nobody: got %v, want ErrNoMember", err)
	}
	g.mustApply(enqueue("q", 1))
	g.admit(g.restart(i)) // the removed member can also rejoin
	g.awaitVoters("n1", "n2", "n3")
	g.converge()
}

// TestConcurrentRemovalsKeepMajority checks that while one of four voters is down, at most one of two concurrent removals succeeds.
func TestConcurrentRemovalsKeepMajority(t *testing.T) {
	g := newCluster(t, 4, nil)
	_, m := g.follower()
	m.close(t)
	eventually(t, "the leader sees that the member is down", func() bool { return g.leader().peerMonitor.status(identity.ServerID(m.identity)).err != nil })
	l := g.leader()
	var wg sync.WaitGroup
	for _, other := range g.running() {
		if other == l {
			continue
		}
		wg.Go(func() {
			if err := l.Remove(t.Context(), other.identity.NodeID); err != nil && !errors.Is(err, ErrMajority) && !leaderChanged(err) {
				t.Errorf("remove %s: %v", other.identity.NodeID, err)
			}
		})
	}
	wg.Wait()
	if left := len(votersOf(l.servers())); left < 3 {
		t.Fatalf("got %d voters, want at least 3", left)
	}
	g.mustApply(enqueue("q", 1))
}

// TestDemotedMemberStaysStandby checks that only Promote, not autopilot, promotes a demoted member.
func TestDemotedMemberStaysStandby(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, nil)
	i, m := g.follower()
	name := m.identity.NodeID
	g.reconfigure(func(l *member) error { return l.Demote(t.Context(), name) })
	m.close(t)
	m = g.restart(i) // the demotion survives a restart
	g.awaitReady(m)
	time.Sleep(2 * stableFor) // fixed wait: autopilot must not promote the member in this time
	if slices.Contains(g.voters(), name) {
		t.Fatal("autopilot promoted a demoted member")
	}
	eventually(t, "Promote succeeds", func() bool { return g.leader().Promote(t.Context(), name) == nil })
	g.awaitVoters("n1", "n2", "n3")
	if m.Describe().Held {
		t.Error("the promoted member still asks to stay a standby")
	}
}

// TestRemovingLeaderTransfersLeadership checks that Transfer moves leadership to the named member, and that a leader transfers leadership
// before it is removed.
func TestRemovingLeaderTransfersLeadership(t *testing.T) {
	g := newCluster(t, 3, nil)
	_, m := g.follower()
	name := m.identity.NodeID
	eventually(t, "the other leads", func() bool {
		if !m.Serving() {
			_ = g.leader().Transfer(t.Context(), name) // retried on failure
		}
		return m.Serving()
	})
	var notLeader *NotLeaderError
	eventually(t, "the leader redirects its own removal", func() bool {
		err := m.Remove(t.Context(), name)
		if err == nil {
			t.Fatal("the leader has removed itself")
		}
		return errors.As(err, &notLeader)
	})
	eventually(t, "the next leader removes it", func() bool { return g.leader().Remove(t.Context(), name) == nil })
	if v := g.voters(); len(v) != 2 || slices.Contains(v, name) {
		t.Errorf("voters %v", v)
	}
}

// TestWipedServerRejoinsAsNewMember checks that a wiped server rejoins as a new member with the same node ID and address, and that no
// server can take the node ID or address of a live member.
func TestWipedServerRejoinsAsNewMember(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, nil)
	i, m := g.follower()
	join := func(id, address string) (err error) {
		eventually(t, "a leader responds", func() bool {
			var notLeader *NotLeaderError
			err = g.leader().Join(t.Context(), id, address, task.SupportedLevel)
			return !lostLeadership(err) && !errors.As(err, &notLeader)
		})
		return err
	}
	if err := join(m.identity.NodeID+"~ffffffff", "127.0.0.1:1"); !errors.Is(err, ErrMemberExists) {
		t.Errorf("joining with a live member's node ID: got %v, want ErrMemberExists", err)
	}
	if err := join("x~1", m.network.Addr().String()); !errors.Is(err, ErrMemberExists) {
		t.Errorf("joining at a live member's address: got %v, want ErrMemberExists", err)
	}
	m.close(t)
	g.mustApply(enqueue("q", 3))
	g.configs[i].DataDir = t.TempDir()
	fresh := g.restart(i)
	if fresh.identity.Incarnation == m.identity.Incarnation {
		t.Fatal("the same incarnation")
	}
	eventually(t, "the leader sees that the old incarnation is down", func() bool { return g.leader().peerMonitor.status(identity.ServerID(m.identity)).err != nil })
	g.admit(fresh)
	eventually(t, "the new incarnation is a voter", func() bool {
		for _, s := range g.leader().Status().Members {
			if s.ServerID == string(identity.ServerID(m.identity)) {
				return false
			}
			if s.ServerID == string(identity.ServerID(fresh.identity)) && s.Voter {
				return true
			}
		}
		return false
	})
	g.converge()
}

// TestBootstrapMakesAllFoundersVoters checks that a new cluster starts with all its founders as voters.
func TestBootstrapMakesAllFoundersVoters(t *testing.T) {
	t.Parallel()
	g := &testCluster{t: t}
	var others []Founder
	for range 2 {
		m := g.add(false, nil)
		others = append(others, Founder{ServerID: string(identity.ServerID(m.identity)), Address: m.network.Addr().String()})
	}
	g.add(true, func(c *Config) { c.Founders = others })
	for _, m := range g.members {
		g.awaitReady(m)
	}
	if v := g.voters(); len(v) != 3 {
		t.Fatalf("voters %v", v)
	}
	g.mustApply(enqueue("q", 1))
	g.converge()
}

// TestRecoverFormsNewCluster recovers the only survivor of three as a new cluster with all its tasks. Old members must not be able to
// connect to it.
func TestRecoverFormsNewCluster(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, nil)
	g.mustApply(enqueue("q", 7))
	g.converge()
	i, m := g.follower()
	for _, other := range g.members {
		if other != m {
			other.close(t)
		}
	}
	m.close(t)
	dir := g.configs[i].DataDir
	refused := errors.New("no")
	if err := offline.Recover(dir, "", testLogger(t), func(offline.Recovery) error { return refused }); !errors.Is(err, refused) {
		t.Fatalf("not confirmed: %v", err)
	}
	var recovery offline.Recovery
	if err := offline.Recover(dir, "", testLogger(t), func(r offline.Recovery) error { recovery = r; return nil }); err != nil {
		t.Fatal(err)
	}
	if len(recovery.Members) != 3 || recovery.LiveTasks != 7 || recovery.NewClusterID == recovery.ClusterID || recovery.LastIndex == 0 {
		t.Errorf("got %+v", recovery)
	}
	g.configs[i].ClusterID = ""
	m = g.restart(i)
	g.awaitReady(m)
	propose(t, m.Node, enqueue("q", 1))
	if st := m.Status(); len(st.Members) != 1 || st.ClusterID != recovery.NewClusterID || !st.Serving {
		t.Errorf("status %+v", st)
	}
	if n := m.enqueued("q"); n != 8 {
		t.Errorf("got %d tasks, want 8", n)
	}
	old := (i + 1) % 3
	g.restart(old)
	other := g.members[old]
	if _, err := other.network.Dial(raft.ServerAddress(m.network.Addr().String()), testTimeout); !errors.Is(err, stream.ErrForeignCluster) {
		t.Errorf("an old member reaches the new cluster: got %v, want stream.ErrForeignCluster", err)
	}
	if err := offline.Recover(t.TempDir(), "", testLogger(t), func(offline.Recovery) error { return nil }); !errors.Is(err, offline.ErrRefused) {
		t.Errorf("recover nothing: got %v, want offline.ErrRefused", err)
	}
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
		if err := offline.Recover(dir, "", testLogger(t), func(offline.Recovery) error { return nil }); err != nil {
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
	t.Parallel()
	g := newCluster(t, 3, nil)
	kept := g.mustApply(enqueue("q", 1)).Items[0].ID
	worker := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
	session := uint64(g.mustApply(worker).Items[0].ID)
	eventually(t, "the feature level", func() bool { return g.leader().replica.level() >= task.LevelFeatures })
	g.converge()
	i, m := g.follower()
	m.close(t)
	lost := g.mustApply(enqueue("q", 1)).Items[0].ID
	stale := g.mustApply(&task.Lease{Session: session, Max: 1}).Leased[0]
	later := uint64(g.mustApply(worker).Items[0].ID)
	if stale.ID != kept {
		t.Fatalf("leased %+v", stale)
	}
	for _, other := range g.running() {
		other.close(t)
	}
	if err := offline.Recover(g.configs[i].DataDir, "", testLogger(t), func(offline.Recovery) error { return nil }); err != nil {
		t.Fatal(err)
	}
	g.configs[i].ClusterID = ""
	m = g.restart(i)
	g.awaitReady(m)
	if id := propose(t, m.Node, enqueue("q", 1)).Items[0].ID; id <= lost {
		t.Errorf("got task ID %v, want one above %v", id, lost)
	}
	if s := uint64(propose(t, m.Node, worker).Items[0].ID); s <= later {
		t.Errorf("got session %d, want one above %d", s, later)
	}
	fresh := propose(t, m.Node, &task.Lease{Session: session, Max: 1}).Leased
	if len(fresh) != 1 || fresh[0].ID != kept || fresh[0].Token <= stale.Token {
		t.Errorf("leased %+v, and %+v before", fresh, stale)
	}
	r := propose(t, m.Node, &task.Finish{Outcomes: []task.Outcome{{ID: stale.ID, Token: stale.Token}}})
	if r.Items[0].Code != task.StaleToken {
		t.Errorf("the outcome of a lease that was lost: %+v", r.Items[0])
	}
}

// withoutCheckpoint simulates a crash before the first checkpoint. It returns the config for a copy of a data directory whose 7 tasks are
// only in the log.
func withoutCheckpoint(t *testing.T) (c Config, last task.ID) {
	c = testConfig(t, t.TempDir())
	c.Checkpoints.Interval = time.Hour
	m := startReady(t, c)
	eventually(t, "the feature level", func() bool { return m.replica.level() >= task.LevelFeatures })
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
	if err := offline.Recover(c.DataDir, "", testLogger(t), func(r offline.Recovery) error { recovery = r; return nil }); err != nil {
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
