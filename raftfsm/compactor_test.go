package raftfsm

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// compactEagerly configures a member to compact its log as early as possible.
func compactEagerly(c *Config) {
	c.Raft.TrailingBytes = 1
	c.Checkpoints.Interval = 5 * time.Millisecond
}

// fill proposes the given number of entries sequentially.
func fill(t *testing.T, n *Node, entries int) {
	t.Helper()
	for range entries {
		propose(t, n, enqueue("q", 4))
	}
	eventually.True(t, "the applied index catches up", func() bool { return n.Applied() >= n.replica.at().Index })
}

// firstIndex returns the index of the oldest entry in a member's log.
func firstIndex(t *testing.T, n *Node) uint64 {
	t.Helper()
	first, err := n.log.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	return first
}

// TestShortAbsenceNeedsNoSnapshot checks that the size of the entries that a member has missed decides whether it needs a snapshot, and
// not their number.
func TestShortAbsenceNeedsNoSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		entries, payload int
		snapshots        float64
	}{
		"many small entries": {entries: 2400, payload: 4, snapshots: 0},
		"a few large ones":   {entries: 200, payload: 8 << 10, snapshots: 1},
	} {
		t.Run(name, func(t *testing.T) {
			keepOneMiB := func(c *Config) { c.Raft.TrailingBytes = 1 << 20 }
			simulateCluster(t, 3, keepOneMiB, func(t *testing.T, g *testCluster) {
				g.converge()
				follower := g.follower()
				follower.close(t)
				for range c.entries {
					propose(t, g.leader().Node, enqueue("q", c.payload))
				}
				pass(15 * time.Second) // for a checkpoint, after which the leader compacts its log

				returned := g.restart(follower)
				g.converge()
				if got := counterValue(returned.metrics.installs); got != c.snapshots {
					t.Errorf("the member installed %v snapshots, want %v", got, c.snapshots)
				}
			})
		})
	}
}

// TestCompactionWaitsForArchive checks that entries are kept until they are archived, and are compacted afterward.
func TestCompactionWaitsForArchive(t *testing.T) {
	simulateCluster(t, 1, compactEagerly, func(t *testing.T, g *testCluster) {
		n := g.leader().Node
		g.mustApply(&task.NoteArchived{Index: n.Applied()})
		archived := n.Applied()
		fill(t, n, 600)
		eventually.True(t, "all entries are checkpointed", func() bool { return n.store.Position().Index >= n.Applied()-1 })
		var seen uint64
		end := n.Applied()
		last, err := n.ReadLog(archived, 1<<30, func(e LogEntry) error {
			if e.Index != archived+seen+1 {
				t.Fatalf("got entry %d after %d entries", e.Index, seen)
			}
			seen++
			return nil
		})
		if err != nil || last < end || seen < 600 {
			t.Fatalf("read up to %d: %v", last, err)
		}
		g.mustApply(&task.NoteArchived{Index: last})
		eventually.True(t, "the archived entries are compacted", func() bool {
			fill(t, n, 1)
			return firstIndex(t, n) > archived+1
		})
		if _, err := n.ReadLog(archived, 1<<30, func(LogEntry) error { return nil }); !errors.Is(err, ErrLogGap) {
			t.Errorf("reading compacted entries: got %v, want ErrLogGap", err)
		}
		if _, err := n.appliedLog.term(archived); !errors.Is(err, ErrLogGap) {
			t.Errorf("term of a compacted entry: got %v, want ErrLogGap", err)
		}
	})
}

// TestLogIsKeptAfterAnOlderArchivePosition checks a log that begins after the last known position of the archive, as after a snapshot.
// The archive may have advanced since, and may need any of the entries.
func TestLogIsKeptAfterAnOlderArchivePosition(t *testing.T) {
	simulateCluster(t, 1, compactEagerly, func(t *testing.T, g *testCluster) {
		n := g.leader().Node
		fill(t, n, 600)
		pass(time.Second)
		g.mustApply(&task.NoteArchived{Index: 1})
		want := firstIndex(t, n)
		fill(t, n, 600)
		pass(time.Second)
		if got := firstIndex(t, n); got != want || want < 100 {
			t.Errorf("the log begins at %d, want %d, which must be far beyond the archive's position", got, want)
		}
	})
}

// TestUnarchivedLogIsBounded checks that the log does not grow without limit if archiving stops.
func TestUnarchivedLogIsBounded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 1, func(c *Config) {
			compactEagerly(c)
			c.Raft.ArchiveBytes = 64 << 10
		})
		n := g.leader().Node
		archived := n.Applied()
		g.mustApply(&task.NoteArchived{Index: archived})
		fill(t, n, 100)
		if first := firstIndex(t, n); first > archived+1 {
			t.Fatalf("the log begins at %d, want all entries after %d", first, archived)
		}
		eventually.True(t, "the bound is kept", func() bool {
			fill(t, n, 50)
			return firstIndex(t, n) > archived+1
		})
		eventually.True(t, "the log is short again", func() bool {
			fill(t, n, 1)
			return n.log.Entries() < 4*minTrailing
		})
	})
}

// TestReadLogRejectsPlaceholder checks that the placeholder written for an installed snapshot is reported as a gap, not returned as an
// entry.
func TestReadLogRejectsPlaceholder(t *testing.T) {
	g := newCluster(t, 1, compactEagerly)
	n := g.leader().Node
	fill(t, n, 10)
	at := n.replica.at()
	p := at
	p.Index--
	p.Term++ // as if the log's entry had never been committed
	if err := n.log.reconcileSnapshot(p); err != nil {
		t.Fatal(err)
	}
	_, err := n.ReadLog(p.Index-1, 1<<20, func(e LogEntry) error {
		t.Errorf("the placeholder at %d was returned as an applied entry", e.Index)
		return nil
	})
	if !errors.Is(err, ErrLogGap) {
		t.Errorf("reading the placeholder: got %v, want ErrLogGap", err)
	}
}

// TestReadLogOnFollowersIncludesNoops checks that every member can read the whole log, and does not mistake a leader's no-ops for
// placeholders.
func TestReadLogOnFollowersIncludesNoops(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		for range 2 {
			g.mustApply(enqueue("q", 3))
			g.transfer(nil)
		}
		g.converge()
		for _, m := range g.running() {
			noops, end := 0, m.Applied()
			last, err := m.ReadLog(0, 1<<20, func(e LogEntry) error {
				if e.Type == raft.LogNoop {
					noops++
				}
				return nil
			})
			if err != nil || last < end || noops < 3 {
				t.Errorf("member %s has %d entries and %d noops: %v", m.identity.NodeID, last, noops, err)
			}
		}
	})
}
