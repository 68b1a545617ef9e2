package raftfsm

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// loadBackup verifies the checksums of a backup's image and loads its state.
func loadBackup(t *testing.T, b *Backup) (*task.Machine, store.Position) {
	t.Helper()
	dir := t.TempDir()
	f, err := os.Create(store.Dir(dir).State())
	if err == nil {
		var n int64
		if n, err = io.Copy(f, b); err == nil && n != b.Size() {
			t.Fatalf("an image of %d bytes has %d", b.Size(), n)
		}
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := store.PrepareImage(f.Name()); err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(store.Options{Dir: dir, Logger: testLogger(t), Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	m, at, err := s.Load()
	if err != nil {
		t.Fatal(err)
	}
	return m, at
}

// TestBackupUnderLoad takes backups on all members while tasks are enqueued. Each backup must match its recorded index and hash, and get a
// verdict.
func TestBackupUnderLoad(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) { c.Checkpoints.Interval = 3 * time.Millisecond })
		ctx, stop := context.WithCancel(t.Context())
		var load sync.WaitGroup
		load.Go(func() {
			for ctx.Err() == nil {
				g.mustApply(enqueue("mail", 5))
				time.Sleep(5 * time.Millisecond)
			}
		})
		defer load.Wait()
		defer stop()
		var before uint64
		for round := range 3 {
			for _, m := range g.running() {
				b, err := m.Backup(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				machine, at := loadBackup(t, b)
				if at.Index != b.Index || at.Term != b.Term || machine.Hash() != b.Hash {
					t.Errorf("%s: the image is at %d with hash %x, the backup at %d with %x", b.NodeID, at.Index, machine.Hash(), b.Index, b.Hash)
				}
				if machine.View().LiveTasks() != b.LiveTasks || machine.View().QueueCount() != b.Queues || machine.View().Now() != b.StateTime || b.ClusterID == "" {
					t.Errorf("%s: %+v", b.NodeID, b)
				}
				wait, cancel := context.WithTimeout(t.Context(), testTimeout)
				verdict, err := m.AwaitVerdict(wait, b)
				cancel()
				if err != nil || verdict.Index < b.Index {
					t.Fatalf("%s: verdict %+v on %d: %v", b.NodeID, verdict, b.Index, err)
				}
				b.Close()
				if round > 0 && b.Index <= before {
					t.Errorf("a backup at %d comes after one at %d", b.Index, before)
				}
			}
			before = g.leader().Applied() - 1
			g.mustApply(enqueue("mail", 1))
		}
	})
}

// TestBackupOfSingleMember checks that the only voter confirms its own backup, even if the state is already checkpointed.
func TestBackupOfSingleMember(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()))
	propose(t, m.Node, enqueue("mail", 10))
	for range 2 {
		b, err := m.Backup(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		machine, _ := loadBackup(t, b)
		if machine.Hash() != b.Hash || machine.View().LiveTasks() != 10 {
			t.Errorf("%d tasks, hash %x, not %x", machine.View().LiveTasks(), machine.Hash(), b.Hash)
		}
		verdict, err := m.AwaitVerdict(t.Context(), b)
		if err != nil || verdict != (Checksum{Index: b.Index, Hash: b.Hash}) {
			t.Errorf("verdict %+v, %v", verdict, err)
		}
		b.Close()
	}
	m.close(t)
	if _, err := m.Backup(t.Context()); !errors.Is(err, ErrStopped) {
		t.Errorf("of a stopped member: got %v, want ErrStopped", err)
	}
}

// TestBackupWithoutMajority checks that a member without a quorum can make a backup, but gets no verdict.
func TestBackupWithoutMajority(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("mail", 1))
		g.converge()
		last := g.running()[0]
		for _, m := range g.running()[1:] {
			m.close(t)
		}
		b, err := last.Backup(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if m, _ := loadBackup(t, b); m.View().LiveTasks() != 1 {
			t.Errorf("%d tasks", m.View().LiveTasks())
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if v, err := last.AwaitVerdict(ctx, b); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("verdict %+v, %v", v, err)
		}
	})
}

// TestBackupRequiresSpace checks that a backup fails before writing anything if the disk has no space for the copy.
func TestBackupRequiresSpace(t *testing.T) {
	c := testConfig(t, t.TempDir())
	// Proposals keep the room that Open gave them.
	m := startReady(t, c, func(n *Node) { n.space = disk.NewRoom(c.DataDir, 1<<62, time.Now) })
	propose(t, m.Node, enqueue("mail", 1))
	if _, err := m.Backup(t.Context()); !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("backup: got %v, want store.ErrNoSpace", err)
	}
	if left, err := os.ReadDir(store.Dir(c.DataDir).Incoming()); err != nil || len(left) != 0 {
		t.Errorf("leftover files: %v, %v", left, err)
	}
}

// TestTriggeredHashCheckIsImmediate checks that a requested check does not wait for the interval, and publishes its verdict immediately.
func TestTriggeredHashCheckIsImmediate(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, voters := range []int{1, 3} {
			x := newCheckerTest(t, voters)
			x.interval = time.Hour
			ctx, cancel := context.WithCancel(t.Context())
			var runs sync.WaitGroup
			runs.Go(func() { x.run(ctx) })
			x.trigger()
			verdict, err := x.own.awaitAgreed(t.Context(), 2)
			if err != nil || verdict != (Checksum{Index: 2, Hash: 102}) {
				t.Errorf("%d voters: %+v, %v", voters, verdict, err)
			}
			eventually.True(t, "the verdict is published", func() bool { return x.own.last() == 3 })
			cancel()
			runs.Wait()
			if len(x.verdicts) != 2 || x.verdicts[1] != (task.Checksum{Agreed: 2, Hash: 102}) {
				t.Errorf("%d voters: proposed %+v", voters, x.verdicts)
			}
		}
	})
}

// TestBackupIncludesAcknowledgedWrites checks that a follower's backup includes every task that was acknowledged before the call, even if
// the follower had not applied it yet.
func TestBackupIncludesAcknowledgedWrites(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		follower := g.follower()
		for n := range uint64(10) {
			g.mustApply(enqueue("q", 1))
			b, err := follower.Backup(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := b.Close(); err != nil {
				t.Error(err)
			}
			if b.LiveTasks <= n {
				t.Errorf("a backup of a follower has %d tasks, of %d that were acknowledged", b.LiveTasks, n+1)
			}
		}
	})
}

// TestBackupOfIdleCluster checks that a follower counts as caught up if the last entries are internal Raft entries, which it never applies.
func TestBackupOfIdleCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) { c.ChecksumInterval = time.Hour })
		g.mustApply(enqueue("q", 1))
		g.converge()
		l := g.leader()
		if err := errors.Join(l.raft.Barrier(testTimeout).Error(), l.raft.Snapshot().Error()); err != nil { // its position is now an internal entry
			t.Fatal(err)
		}
		for _, m := range g.running() {
			if err := m.catchUpWithLeader(t.Context()); err != nil {
				t.Errorf("%s: %v", m.identity.NodeID, err)
			}
		}
	})
}
