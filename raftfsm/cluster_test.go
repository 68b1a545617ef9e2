package raftfsm

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

func TestClusterReplicates(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		ids := g.mustApply(enqueue("q", 500)).Items
		g.converge()
		l := g.leader()
		for _, m := range g.members {
			err := m.Read(t.Context(), false, func(*View) error { return nil })
			notLeader, ok := errors.AsType[*NotLeaderError](err)
			if m != l && (!ok || notLeader.Leader != l.Status().Address || notLeader.LeaderID != l.Status().ServerID) {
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
				_, err := m.Propose(t.Context(), enqueue("q", 1))
				if _, ok := errors.AsType[*NotLeaderError](err); !ok {
					t.Errorf("a follower proposes: %v", err)
				}
			}
		}
		if err := l.Read(t.Context(), false, func(*View) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// TestFailoverLosesAndDuplicatesNothing stops one leader gracefully and disconnects the next. No acknowledged task may be lost, and a retry
// after an unknown outcome must not create a duplicate.
func TestFailoverLosesAndDuplicatesNothing(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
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
					r := g.retry(e)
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
					time.Sleep(5 * time.Millisecond)
				}
			})
		}
		progress := func() {
			before := acked.Load()
			eventually.True(t, "some progress", func() bool { return acked.Load() > before+50 })
		}
		progress()
		old := g.leader()
		old.close(t)
		progress()
		g.restart(old)
		progress()
		old = g.leader()
		old.network.Close() // disconnect the leader
		eventually.True(t, "a leader without a majority steps down", func() bool { return old.raft.State() != raft.Leader })
		progress()
		close(stop)
		wg.Wait()
		if n := g.leader().enqueued("q"); n != acked.Load() || uint64(len(ids)) != n {
			t.Errorf("%d tasks, %d acknowledged, %d IDs", n, acked.Load(), len(ids))
		}
	})
}

// TestDisconnectedLeaderReportsUnknownOutcome disconnects the leader while it has a proposal in flight.
func TestDisconnectedLeaderReportsUnknownOutcome(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		l := g.leader()
		l.network.Close()
		if _, err := l.Propose(t.Context(), enqueue("q", 1)); !errors.Is(err, ErrUnknownOutcome) {
			t.Fatalf("got %v, want ErrUnknownOutcome", err)
		}
		_, err := l.Propose(t.Context(), enqueue("q", 1))
		if _, ok := errors.AsType[*NotLeaderError](err); !ok {
			t.Errorf("the next proposal: got %v, want a NotLeaderError", err)
		}
	})
}

// TestSessionsSurviveLeaderChanges checks that a renewed session stays open across leadership transfers, and that a silent one expires.
func TestSessionsSurviveLeaderChanges(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) { c.SessionTTL = 0 })
		l := g.leader()
		alive, silent, ttl := l.openSession(t, "q"), l.openSession(t, "q"), l.config.SessionTTL
		isOpen := func(id uint64) (ok bool) {
			l.Inspect(func(state task.View) { _, ok = state.Session(id) })
			return ok
		}
		for second := range ttl*5/4/time.Second + 3 { // a new leader adds its lease and up to a quarter of the TTL
			if second < 2 {
				l = g.transfer(nil)
			}
			if err := l.Sessions().Renew(alive); err != nil {
				t.Fatalf("the session of a living worker: %v", err)
			}
			if second < ttl/time.Second-1 && !isOpen(silent) {
				t.Fatalf("the silent worker's session expired after %d s", second)
			}
			pass(time.Second)
		}
		if isOpen(silent) || !isOpen(alive) {
			t.Errorf("the silent worker's session is open: %t, the living worker's: %t", isOpen(silent), isOpen(alive))
		}
	})
}

// TestInstallSnapshot adds a member after the log has been compacted. It must receive the state file and then the remaining entries.
func TestInstallSnapshot(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 1, func(c *Config) {
			c.Raft.TrailingBytes = 1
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
		eventually.True(t, "a compacted log", func() bool {
			fill(1)
			var err error
			first, err = l.log.FirstIndex()
			return err == nil && first > 100
		})
		m := g.add(false, nil)
		g.join(m, true)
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
		g.restart(m)
		g.converge()
		check()
		checkEvents(t, g)
	})
}

// checkEvents checks that all members report the same events, and that each member reports a position before its retained events as lost.
func checkEvents(t *testing.T, g *testCluster) {
	t.Helper()
	events := func(m *member, after task.Position) (out []task.Event) {
		m.Inspect(func(x task.View) {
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
		m.Inspect(func(x task.View) { own = x.OldestEvents() })
		if since.Before(own) {
			since = own
		}
		if before := own; own.Index > 0 {
			before.Index--
			m.Inspect(func(x task.View) {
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
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 100))
		g.converge()
		m := g.follower()
		m.close(t)
		// Replace the entries from the state's position onward with uncommitted entries of another term.
		p := m.store.Position()
		editLog(t, m.config.DataDir, func(log *store.LogStore) {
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
		m = g.restart(m)
		wait(t, m.Ready())
		if first, _ := m.log.FirstIndex(); first != 0 && first <= p.Index {
			t.Errorf("the log still begins at %d", first)
		}
		for range 20 {
			g.mustApply(enqueue("q", 1))
		}
		g.converge()
	})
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
func clusterWithStaleMember(t *testing.T, beyond int) (g *testCluster, m *member) {
	t.Helper()
	g = newCluster(t, 3, func(c *Config) {
		c.Raft.TrailingBytes = 1
		c.Checkpoints.Interval = 10 * time.Millisecond
		c.ChecksumInterval = time.Hour // only the test proposes entries
	})
	g.mustApply(enqueue("q", 10))
	g.converge()
	_, m, next := g.roles()
	m.close(t)
	old := m.store.Position().Term
	g.transfer(next)
	for range 300 {
		g.mustApply(enqueue("q", 1))
	}
	l := g.leader()
	var junkFrom uint64
	eventually.True(t, "the log is compacted and the state file is up to date", func() bool {
		first, _ := l.log.FirstIndex()
		return first > 100 && l.store.Position().Index == l.replica.at().Index
	})
	end := l.store.Position().Index + uint64(beyond)
	editLog(t, m.config.DataDir, func(log *store.LogStore) {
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
	return g, m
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
	simulate(t, func(t *testing.T) {
		g, m := clusterWithStaleMember(t, 50)
		m = g.restart(m)
		wait(t, m.Ready())
		g.mustApply(enqueue("q", 1))
		g.converge()
		if n := counterValue(m.metrics.installs); n != 1 {
			t.Errorf("the state was installed %v times", n)
		}
	})
}

// TestSnapshotOverConflictingLastEntry is like TestSnapshotOverConflictingLog, but the conflicting entry is the last one, whose term raft
// caches. The member must stop, and recover after a restart.
func TestSnapshotOverConflictingLastEntry(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g, m := clusterWithStaleMember(t, 0)
		m = g.restart(m)
		if wait(t, m.done); !errors.Is(m.err, ErrRestart) {
			t.Fatalf("run: %v", m.err)
		}
		wait(t, g.restart(m).Ready())
		g.mustApply(enqueue("q", 1))
		g.converge()
	})
}
