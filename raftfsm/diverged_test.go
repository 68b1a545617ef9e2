package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// newHashingCluster returns a cluster whose members compare their state hashes frequently. A quarter of the interval is still
// enough for idle followers to apply an entry.
func newHashingCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	g := newCluster(t, n, func(c *Config) {
		c.ChecksumInterval, c.MaxVoters = 500*time.Millisecond, n
	})
	g.mustApply(enqueue("q", 10))
	g.converge()
	return g
}

// corrupt changes a member's state without a log entry.
func corrupt(t *testing.T, m *member, attempts uint16) {
	t.Helper()
	c := &task.SetQueue{Queue: "q", Fields: task.FieldMaxAttempts, Settings: task.QueueSettings{MaxAttempts: attempts}}
	r := m.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, _, err := r.machine.Apply(r.position.Term, task.AppendCommand(task.AppendHeader(nil, task.Header{}), c), false); err != nil {
		t.Fatal(err)
	}
}

// mismatches returns the total number of hash mismatches that the running members have counted.
func (g *testCluster) mismatches() (n float64) {
	for _, m := range g.running() {
		n += counterValue(m.metrics.mismatches)
	}
	return n
}

// awaitHashes waits until all running members have computed n more hashes. It enqueues tasks, because an idle state is not hashed.
func (g *testCluster) awaitHashes(n int) {
	g.t.Helper()
	for range n {
		before := g.leader().replica.checksums.last()
		g.mustApply(enqueue("q", 1))
		eventually.True(g.t, "all members have a new hash", func() bool {
			for _, m := range g.running() {
				if m.replica.checksums.last() <= before {
					return false
				}
			}
			return true
		})
	}
}

// expectDiverged waits until a member stops with ErrDiverged, and checks that Open then rejects its data directory.
func (g *testCluster) expectDiverged(m *member) {
	g.t.Helper()
	g.mustApply(enqueue("q", 1)) // an idle state is not compared
	if wait(g.t, m.done); !errors.Is(m.err, ErrDiverged) {
		g.t.Fatalf("run: %v", m.err)
	}
	if n := counterValue(m.metrics.mismatches); n < 1 {
		g.t.Errorf("got %v mismatches, want at least 1", n)
	}
	m.awaitUnlocked(g.t)
	if n, err := Open(m.config); !errors.Is(err, ErrDiverged) {
		if err == nil {
			n.fatal.fail("end the test", err)
			_ = n.Run(g.t.Context())
		}
		g.t.Fatalf("reopening the directory: %v", err)
	}
}

// TestEqualStatesNeverMismatch checks that all members compute the same hashes under load, including one that restarts and replays the log.
func TestEqualStatesNeverMismatch(t *testing.T) {
	simulate(t, func(t *testing.T) {
		x := newHashingCluster(t, 3)
		session := x.leader().openSession(t, "q")
		stop := make(chan struct{})
		var load sync.WaitGroup
		for range 2 {
			load.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					x.mustApply(enqueue("q", 3))
					for _, l := range x.mustApply(&task.Lease{Session: session, Max: 2}).Leased {
						x.mustApply(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token}}})
					}
					time.Sleep(50 * time.Millisecond)
				}
			})
		}
		seen := map[uint64]uint64{}
		common := 0
		compare := func() {
			for _, m := range x.running() {
				for _, c := range m.Checksums() {
					hash, known := seen[c.Index]
					if known && hash != c.Hash {
						t.Fatalf("after entry %d hashes %x and %x", c.Index, hash, c.Hash)
					}
					if known {
						common++
					}
					seen[c.Index] = c.Hash
				}
			}
		}
		x.awaitHashes(5)
		compare()
		m := x.follower()
		m.close(t)
		x.awaitHashes(5)
		compare()
		wait(t, x.restart(m).Ready())
		x.awaitHashes(5)
		close(stop)
		load.Wait()
		x.converge()
		compare()
		if common < 10 || x.mismatches() != 0 {
			t.Errorf("got %d equal hashes and %v mismatches, want at least 10 and 0", common, x.mismatches())
		}
	})
}

// TestDivergedFollowerStops checks that a diverged follower stops and cannot restart, while the others continue. With an empty data
// directory, it rejoins as a new member.
func TestDivergedFollowerStops(t *testing.T) {
	simulate(t, func(t *testing.T) {
		x := newHashingCluster(t, 3)
		m := x.follower()
		corrupt(t, m, 7)
		x.expectDiverged(m)
		x.awaitHashes(3)
		x.converge()

		files, err := filepath.Glob(filepath.Join(m.config.DataDir, "*"))
		if err != nil || len(files) == 0 {
			t.Fatal(files, err)
		}
		for _, f := range files {
			if err := os.RemoveAll(f); err != nil {
				t.Fatal(err)
			}
		}
		x.remove(m.identity.NodeID)
		x.join(x.restart(m), true)
		x.awaitHashes(3)
		x.converge()
		if n := len(x.running()); n != 3 {
			t.Errorf("got %d members run, want 3", n)
		}
	})
}

// TestDivergedStandbyStops checks that a standby also stops if it diverges.
func TestDivergedStandbyStops(t *testing.T) {
	simulate(t, func(t *testing.T) {
		x := newHashingCluster(t, 2)
		m := x.add(false, nil)
		x.join(m, false)
		x.awaitHashes(1)
		corrupt(t, m, 7)
		x.expectDiverged(m)
		if x.suffrage(m.id) != raft.Nonvoter || len(x.running()) != 2 {
			t.Errorf("the member is a %v; %d voters run", x.suffrage(m.id), len(x.running()))
		}
	})
}

// TestDivergedLeaderStops checks that a diverged leader stops, and that the other members continue under a new leader.
func TestDivergedLeaderStops(t *testing.T) {
	simulate(t, func(t *testing.T) {
		x := newHashingCluster(t, 3)
		m := x.leader()
		corrupt(t, m, 7)
		x.expectDiverged(m)
		x.awaitHashes(3)
		x.converge()
		if n := len(x.running()); n != 2 {
			t.Errorf("got %d members run, want 2", n)
		}
	})
}

// TestMismatchWithoutMajorityStopsNoMember checks that if every member has a different state, the mismatches are counted but no member
// stops.
func TestMismatchWithoutMajorityStopsNoMember(t *testing.T) {
	simulate(t, func(t *testing.T) {
		x := newHashingCluster(t, 3)
		x.unreachable.Store(true)
		x.awaitHashes(2) // let the reports in flight arrive
		for i, m := range x.members {
			corrupt(t, m, uint16(7+i))
		}
		x.awaitHashes(2)
		x.unreachable.Store(false)
		eventually.True(t, "several mismatches are counted", func() bool {
			x.mustApply(enqueue("q", 1))
			return x.mismatches() > 2
		})
		x.awaitHashes(3)
		for _, m := range x.members {
			if err := m.fatal.get(); err != nil {
				t.Errorf("%s stopped: %v", m.identity.NodeID, err)
			}
		}
	})
}

// TestDivergedStateIsNotArchived checks that a full backup is discarded if the comparison that it asks for finds its state to be wrong.
func TestDivergedStateIsNotArchived(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		errStored := errors.New("the backup was stored")
		s.fail(errStored)
		g := newCluster(t, 3, func(c *Config) {
			if c.NodeID != "n1" { // only the leader archives by itself
				s.config(c)
			}
			c.ChecksumInterval = time.Hour
		})
		g.mustApply(enqueue("q", 1))
		g.converge()
		m := g.follower()
		corrupt(t, m, 3)
		if _, err := m.saveFull(t.Context()); errors.Is(err, errStored) || !errors.Is(err, ErrDiverged) {
			t.Errorf("got %v, want ErrDiverged", err)
		}
		wait(t, m.done)
	})
}
