package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// testCluster is a cluster whose members run in this process and connect over loopback.
type testCluster struct {
	t       testing.TB
	configs []Config
	elector elector

	mu      sync.Mutex // guards members
	members []*member

	unreachable atomic.Bool      // if set, Discoverer requests other than SetStandby fail
	onImage     func(to *member) // called after a member has received an image; may be nil
}

// Describe implements Discoverer by calling the member directly.
func (g *testCluster) Describe(_ context.Context, address string) (Description, error) {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		return m.Describe(), nil
	}
	return Description{}, errors.New("the member does not respond")
}

func (g *testCluster) SetStandby(_ context.Context, address string, standby bool) error {
	if m := g.at(address); m != nil {
		return m.Node.SetStandby(standby)
	}
	return errors.New("the member does not respond")
}

func (g *testCluster) SendImage(ctx context.Context, address string, a ImageAnnouncement, image io.Reader) error {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		if err := m.TakeImage(ctx, a, image); err != nil {
			return err
		}
		if g.onImage != nil {
			g.onImage(m)
		}
		return nil
	}
	return errors.New("the member does not respond")
}

func (g *testCluster) ReadIndex(ctx context.Context, address string) (uint64, error) {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		return m.Node.ReadIndex(ctx)
	}
	return 0, errors.New("the member does not respond")
}

func (g *testCluster) Judge(_ context.Context, address string) error {
	if m := g.at(address); m != nil && !g.unreachable.Load() {
		return m.Node.Judge()
	}
	return errors.New("the member does not respond")
}

func (g *testCluster) at(address string) *member {
	for _, m := range g.running() {
		if m.network.Addr().String() == address {
			return m
		}
	}
	return nil
}

// running returns the members that have not stopped.
func (g *testCluster) running() []*member {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []*member
	for _, m := range g.members {
		select {
		case <-m.done:
		default:
			out = append(out, m)
		}
	}
	return out
}

// newCluster starts a cluster of n voters. If change is not nil, it modifies each member's config.
func newCluster(t testing.TB, n int, change func(c *Config)) *testCluster {
	t.Helper()
	g := &testCluster{t: t}
	for i := range n {
		g.add(i == 0, change)
	}
	for i := 1; i < n; i++ {
		g.join(i, true)
	}
	for _, m := range g.members {
		g.awaitReady(m)
	}
	return g
}

// add starts another member, without adding it to the Raft configuration.
func (g *testCluster) add(bootstrap bool, change func(c *Config)) *member {
	g.t.Helper()
	c := testConfig(g.t, g.t.TempDir())
	c.NodeID = fmt.Sprintf("n%d", len(g.members)+1)
	c.ClusterID = "test"
	c.Bootstrap = bootstrap
	c.RaftAddr = freeAddr(g.t)
	stableLeader(&c)
	if change != nil {
		change(&c)
	}
	m := start(g.t, c)
	c.Bootstrap = false
	g.configs = append(g.configs, c)
	g.mu.Lock()
	g.members = append(g.members, m)
	g.mu.Unlock()
	m.SetDiscoverer(g)
	return m
}

func (g *testCluster) join(i int, voter bool) {
	g.t.Helper()
	m := g.members[i]
	err := g.onLeader("the member joins", func(l *member) error {
		add := l.raft.AddNonvoter
		if voter {
			add = l.raft.AddVoter
		}
		return add(identity.ServerID(m.identity), raft.ServerAddress(m.network.Addr().String()), 0, testTimeout).Error()
	})
	if err != nil {
		g.t.Fatal(err)
	}
}

// leader waits until a running member serves as leader, and returns it. A deposed leader may still appear to serve, so the member with the
// highest term is chosen.
func (g *testCluster) leader() *member {
	g.t.Helper()
	var l *member
	eventually(g.t, "a leader", func() bool {
		l = g.elector.poll(g.running())
		return l != nil && l.leadership.serving()
	})
	return l
}

// awaitReady waits until a member is ready, which may take an election.
func (g *testCluster) awaitReady(m *member) {
	g.t.Helper()
	eventually(g.t, "the member is ready", func() bool {
		select {
		case <-m.Ready():
			return true
		default:
			g.elector.poll(g.running())
			return false
		}
	})
}

// restart starts a stopped member again.
func (g *testCluster) restart(i int) *member {
	g.t.Helper()
	g.members[i].awaitUnlocked(g.t)
	m := start(g.t, g.configs[i])
	m.SetDiscoverer(g)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members[i] = m
	return m
}

// converge waits until all running members have applied the same entries, and compares their state hashes.
func (g *testCluster) converge() {
	g.t.Helper()
	eventually(g.t, "all members have applied the same entries", func() bool {
		g.mustApply(&task.Tick{})
		index, want := stateOf(g.leader().Node)
		for _, m := range g.running() {
			eventually(g.t, "the member has applied all entries", func() bool { return m.replica.at().Index >= index })
			at, hash := stateOf(m.Node)
			if at != index {
				return false
			}
			if hash != want {
				g.t.Errorf("the state of member %s differs from the leader's", m.identity.NodeID)
			}
		}
		return true
	})
}

// mustApply proposes a command to the current leader until it succeeds. The command is applied only once.
func (g *testCluster) mustApply(c task.Command) task.Result {
	g.t.Helper()
	c = once(c)
	var r task.Result
	var patience time.Duration // an isolated leader may never respond
	eventually(g.t, "the command is applied", func() bool {
		patience = min(patience+2*time.Second, stableLeaderTimeout)
		ctx, cancel := context.WithTimeout(g.t.Context(), patience)
		defer cancel()
		var err error
		r, err = g.leader().Propose(ctx, c)
		return err == nil
	})
	return r
}

func TestClusterReplicates(t *testing.T) {
	g := newCluster(t, 3, nil)
	ids := g.mustApply(enqueue("q", 500)).Items
	g.converge()
	l := g.leader()
	for _, m := range g.members {
		err := m.Read(t.Context(), false, func(*View) error { return nil })
		var notLeader *NotLeaderError
		if m != l && (!errors.As(err, &notLeader) || notLeader.Leader != l.Status().Address || notLeader.LeaderID != l.Status().ServerID) {
			t.Errorf("a follower reads: %v", err)
		}
		err = m.Read(t.Context(), true, func(v *View) error {
			if x, ok, err := v.Task(ids[499].ID); err != nil || !ok || string(x.Payload) != "payload 499" {
				t.Errorf("%+v %v %v", x, ok, err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		if m != l {
			if _, err := m.Propose(t.Context(), enqueue("q", 1)); !errors.As(err, &notLeader) {
				t.Errorf("a follower proposes: %v", err)
			}
		}
	}
	if err := l.Read(t.Context(), false, func(*View) error { return nil }); err != nil {
		t.Error(err)
	}
}

// TestFailoverLosesAndDuplicatesNothing stops one leader gracefully and disconnects the next. No acknowledged task may be lost, and a retry
// after an unknown outcome must not create a duplicate.
func TestFailoverLosesAndDuplicatesNothing(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, electionTimers)
	producer := uint64(g.mustApply(&task.OpenProducer{Name: "p"}).Items[0].ID)
	var sequence, acked atomic.Uint64
	var wg sync.WaitGroup
	stop := make(chan struct{})
	var mu sync.Mutex
	ids := map[task.ID]uint64{}
	for range 4 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				s := sequence.Add(1)
				e := enqueue("q", 2)
				e.Producer, e.Sequence = producer, s
				r := g.mustApply(e)
				mu.Lock()
				for _, item := range r.Items {
					if item.Code != task.OK {
						t.Errorf("sequence %d: %v", s, item.Code)
					}
					if other, taken := ids[item.ID]; taken {
						t.Errorf("task %s is of sequences %d and %d", item.ID, other, s)
					}
					ids[item.ID] = s
				}
				mu.Unlock()
				acked.Add(2)
			}
		})
	}
	for _, kill := range []bool{false, true} {
		before := acked.Load()
		eventually(t, "some progress", func() bool { return acked.Load() > before+50 })
		old := g.leader()
		if kill {
			old.network.Close() // disconnect the leader
			eventually(t, "a leader without a majority steps down", func() bool { return old.raft.State() != raft.Leader })
		} else {
			old.close(t)
		}
		before = acked.Load()
		eventually(t, "progress under another leader", func() bool { return acked.Load() > before+50 })
		if kill {
			break
		}
		for i, m := range g.members {
			if m == old {
				g.restart(i)
			}
		}
	}
	close(stop)
	wg.Wait()
	if n := g.leader().enqueued("q"); n != acked.Load() || uint64(len(ids)) != n {
		t.Errorf("%d tasks, %d acknowledged, %d IDs", n, acked.Load(), len(ids))
	}
}

// TestDisconnectedLeaderReportsUnknownOutcome disconnects the leader while it has a proposal in flight.
func TestDisconnectedLeaderReportsUnknownOutcome(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, electionTimers)
	var l *member
	var notLeader *NotLeaderError
	eventually(t, "a proposal reaches the disconnected leader", func() bool {
		l = g.leader()
		l.network.Close()
		_, err := l.Propose(t.Context(), enqueue("q", 1))
		if errors.As(err, &notLeader) { // the leader stepped down before the proposal because the test was delayed
			l.close(t)
			g.restart(slices.Index(g.members, l))
			return false
		}
		if !errors.Is(err, ErrUnknownOutcome) {
			t.Fatalf("got %v, want ErrUnknownOutcome", err)
		}
		return true
	})
	eventually(t, "the old leader returns a NotLeaderError", func() bool {
		_, err := l.Propose(t.Context(), enqueue("q", 1))
		return errors.As(err, &notLeader)
	})
}

// TestSessionsSurviveLeaderChanges checks that a renewed session stays open across leadership transfers, and that a silent one expires.
func TestSessionsSurviveLeaderChanges(t *testing.T) {
	t.Parallel() // the test mostly waits
	g := newCluster(t, 3, func(c *Config) {
		electionTimers(c)               // each new leader extends the sessions by the leader lease
		c.SessionTTL = 15 * time.Second // a busy machine may delay renewals
	})
	open := func() uint64 {
		return uint64(g.mustApply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}).Items[0].ID)
	}
	alive, silent := open(), open()
	renewing := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-renewing:
				return
			case <-tick.C:
				for _, m := range g.members {
					if err := m.Sessions().Renew(alive); errors.Is(err, session.ErrUnknown) && m.leadership.serving() {
						t.Error("the session of a living worker is gone")
					}
				}
			}
		}
	})
	for range 2 {
		g.handOver()
	}
	isOpen := func(id uint64) (ok bool) {
		g.leader().Machine(func(m *task.Machine) { _, ok = m.Session(id) })
		return ok
	}
	eventually(t, "the silent worker's session expires", func() bool { return !isOpen(silent) })
	if !isOpen(alive) {
		t.Error("the living worker's session expired")
	}
	close(renewing)
	wg.Wait()
}

// TestInstallSnapshot adds a member after the log has been compacted. It must receive the state file and then the remaining entries.
func TestInstallSnapshot(t *testing.T) {
	g := newCluster(t, 1, func(c *Config) {
		c.Raft.TrailingLogs = minTrailing
		c.Checkpoints.Interval = 20 * time.Millisecond
	})
	l := g.leader()
	var last task.ID
	fill := func(n int) {
		for range n {
			last = g.mustApply(enqueue("q", 3)).Items[2].ID
		}
	}
	fill(400)
	first := uint64(0)
	eventually(t, "a compacted log", func() bool {
		fill(1)
		var err error
		first, err = l.log.FirstIndex()
		return err == nil && first > 100
	})
	m := g.add(false, nil)
	g.join(1, true)
	fill(50)
	g.converge()
	if n := m.store.Position().Index; n < first-1 {
		t.Fatalf("the new member's state file is at %d, and the log begins at %d", n, first)
	}
	check := func() {
		t.Helper()
		err := g.members[1].Read(t.Context(), true, func(v *View) error {
			x, ok, err := v.Task(last)
			if err != nil || !ok || string(x.Payload) != "payload 2" {
				t.Errorf("%+v %v %v", x, ok, err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
	check()
	checkEvents(t, g)
	m.close(t)
	g.restart(1)
	g.converge()
	check()
	checkEvents(t, g)
}

// checkEvents checks that all members report the same events, and that each member reports a position before its retained events as lost.
func checkEvents(t *testing.T, g *testCluster) {
	t.Helper()
	events := func(m *member, after task.Position) (out []task.Event) {
		m.Machine(func(x *task.Machine) {
			var err error
			if out, _, err = x.Events(&task.EventFilter{}, after, 1<<20, 1<<20); err != nil {
				t.Errorf("member %s: events after %v: %v", m.identity.NodeID, after, err)
			}
		})
		return out
	}
	var since task.Position
	for _, m := range g.running() {
		var own task.Position
		m.Machine(func(x *task.Machine) { own = task.EndOf(x.EventsSince()) })
		if since.Before(own) {
			since = own
		}
		if before := own; own.Index > 0 {
			before.Index--
			m.Machine(func(x *task.Machine) {
				if _, _, err := x.Events(&task.EventFilter{}, before, 1, 1); !errors.Is(err, task.ErrPositionLost) {
					t.Errorf("member %s: events after %v: got %v, want task.ErrPositionLost", m.identity.NodeID, before, err)
				}
			})
		}
	}
	want := events(g.leader(), since)
	for _, m := range g.running() {
		if got := events(m, since); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("member %s has %d events after %v, want the leader's %d", m.identity.NodeID, len(got), since, len(want))
		}
	}
}

// TestConflictingLogIsDroppedAtStartup checks that a log that conflicts with the state file is dropped at startup. The member would
// otherwise be sent snapshots forever (raft#697).
func TestConflictingLogIsDroppedAtStartup(t *testing.T) {
	g := newCluster(t, 3, nil)
	g.mustApply(enqueue("q", 100))
	g.converge()
	l := g.leader()
	i := 0
	for g.members[i] == l {
		i++
	}
	m := g.members[i]
	m.close(t)
	// Replace the entries from the state's position onward with uncommitted entries of another term.
	p := m.store.Position()
	editLog(t, g.configs[i].DataDir, func(log *store.LogStore) {
		last, _ := log.LastIndex()
		if err := log.DeleteRange(p.Index, last); err != nil {
			t.Fatal(err)
		}
		for k := range uint64(3) {
			if err := log.StoreLog(&raft.Log{Index: p.Index + k, Term: p.Term + 7, Type: raft.LogNoop}); err != nil {
				t.Fatal(err)
			}
		}
	})
	m = g.restart(i)
	g.awaitReady(m)
	if first, _ := m.log.FirstIndex(); first != 0 && first <= p.Index {
		t.Errorf("the log still begins at %d", first)
	}
	for range 20 {
		g.mustApply(enqueue("q", 1))
	}
	g.converge()
}

// editLog changes the log of a stopped member.
func editLog(t *testing.T, dir string, fn func(log *store.LogStore)) {
	t.Helper()
	o := store.Options{Dir: dir, Logger: testLogger(t), Now: time.Now}
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	log, err := store.OpenLog(o)
	if err != nil {
		t.Fatal(err)
	}
	fn(log)
	if err := errors.Join(log.Close(), s.Close()); err != nil {
		t.Fatal(err)
	}
}

// clusterWithStaleMember returns a cluster with one stopped member that needs a snapshot. That member's log has uncommitted entries of an
// old term. beyond is the number of those entries that lie past the snapshot's index.
func clusterWithStaleMember(t *testing.T, beyond int) (g *testCluster, stopped int) {
	t.Helper()
	g = newCluster(t, 3, func(c *Config) {
		c.Raft.TrailingLogs = minTrailing
		c.Checkpoints.Interval = 10 * time.Millisecond
		c.ChecksumInterval = time.Hour // only the test proposes entries
	})
	g.mustApply(enqueue("q", 10))
	g.converge()
	for g.members[stopped] == g.leader() {
		stopped++
	}
	m := g.members[stopped]
	m.close(t)
	old := m.store.Position().Term
	for _, next := range g.running() {
		if l := g.leader(); next != l {
			_ = l.raft.LeadershipTransferToServer(identity.ServerID(next.identity), raft.ServerAddress(next.network.Addr().String())).Error()
			break
		}
	}
	eventually(t, "a leader of another term", func() bool {
		l := g.leader()
		if l.raft.CurrentTerm() == old {
			_ = l.raft.LeadershipTransfer().Error() // retried on failure
		}
		return l.leadership.serving() && l.raft.CurrentTerm() > old
	})
	for range 300 {
		g.mustApply(enqueue("q", 1))
	}
	l := g.leader()
	var junkFrom uint64
	eventually(t, "the log is compacted and the state file is up to date", func() bool {
		first, _ := l.log.FirstIndex()
		return first > 100 && l.store.Position().Index == l.replica.at().Index
	})
	end := l.store.Position().Index + uint64(beyond)
	editLog(t, g.configs[stopped].DataDir, func(log *store.LogStore) {
		last, _ := log.LastIndex()
		junkFrom = last + 1
		for i := junkFrom; i <= end; i++ {
			if err := log.StoreLog(&raft.Log{Index: i, Term: old, Type: raft.LogNoop}); err != nil {
				t.Fatal(err)
			}
		}
	})
	if first, _ := l.log.FirstIndex(); first <= junkFrom {
		t.Fatalf("the leader's log begins at %d, which the member at %d can follow", first, junkFrom)
	}
	return g, stopped
}

// counterValue returns the value of a counter.
func counterValue(c prometheus.Counter) float64 {
	var x dto.Metric
	if err := c.Write(&x); err != nil {
		return -1
	}
	return x.GetCounter().GetValue()
}

// TestSnapshotOverConflictingLog installs a snapshot on a member whose log has an entry of another term at the snapshot's index, and more
// entries after it. The leader must not send snapshots forever (raft#697).
func TestSnapshotOverConflictingLog(t *testing.T) {
	t.Parallel()
	g, i := clusterWithStaleMember(t, 50)
	m := g.restart(i)
	g.awaitReady(m)
	g.mustApply(enqueue("q", 1))
	g.converge()
	if n := counterValue(m.metrics.installs); n < 1 || n > 5 { // leader changes can cause a few installs; the bug causes thousands
		t.Errorf("the state was installed %v times", n)
	}
}

// TestSnapshotOverConflictingLastEntry is like TestSnapshotOverConflictingLog, but the conflicting entry is the last one, whose term raft
// caches. The member must stop, and recover after a restart.
func TestSnapshotOverConflictingLastEntry(t *testing.T) {
	t.Parallel()
	for range 5 {
		g, i := clusterWithStaleMember(t, 0)
		m := g.restart(i)
		select {
		case <-m.Ready(): // the snapshot was newer than expected, so there was no conflict
			for _, m := range g.running() {
				m.close(t)
			}
			continue
		case <-m.done:
		case <-time.After(testTimeout):
			t.Fatal("the member neither stopped nor caught up")
		}
		if !errors.Is(m.err, ErrRestart) {
			t.Fatalf("run: %v", m.err)
		}
		m = g.restart(i)
		g.awaitReady(m)
		g.mustApply(enqueue("q", 1))
		g.converge()
		return
	}
	t.Error("nothing was in conflict")
}
