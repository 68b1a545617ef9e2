package raftfsm

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// fullStore is a state file on a full disk.
type fullStore struct {
	hasSpace bool
	tries    int
}

func (s *fullStore) Commit(*task.Checkpoint, store.Position) error {
	s.tries++
	if s.hasSpace {
		return nil
	}
	return store.ErrNoSpace
}

func (s *fullStore) Position() store.Position   { return store.Position{} }
func (s *fullStore) View() (*store.View, error) { return nil, store.ErrClosed }

// TestCheckpointBacksOffOnFullDisk checks that checkpoints back off on a full disk however much changes, and resume as soon as space is
// freed.
func TestCheckpointBacksOffOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fullStore{}
		free := uint64(0)
		c := newCheckpointer(CheckpointConfig{Interval: time.Second, Bytes: 1, HardBytes: 1}, newReplica(task.NewMachine(), store.Position{Index: 7, Term: 1}, &checksums{}, 0), nil)
		c.store, c.metrics, c.logger, c.fatal = disk, newMetrics(nil), testLogger(t), newFatal()
		c.compact = func(store.Position) {}
		c.free = func() (uint64, bool) { return free, true }
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			c.run(ctx)
		}()
		note := func(d time.Duration) {
			for range d / (10 * time.Millisecond) {
				synctest.Sleep(10 * time.Millisecond)
				c.setDirty(1 << 20)
			}
			synctest.Wait()
		}
		note(time.Minute)
		if disk.tries < 2 || disk.tries > 10 {
			t.Errorf("%d tries in a minute", disk.tries)
		}
		disk.hasSpace, free, disk.tries = true, 1<<30, 0
		note(20 * time.Millisecond)
		if disk.tries == 0 || c.degraded() != "" {
			t.Errorf("with free space: %d attempts, %q", disk.tries, c.degraded())
		}
		cancel()
		<-done
	})
}

// TestSmallCheckpointIsDeferred checks that small changes are written only every tenth interval.
func TestSmallCheckpointIsDeferred(t *testing.T) {
	c := newCheckpointer(CheckpointConfig{Interval: time.Second, Bytes: 32 * smallDivisor, HardBytes: 64 * smallDivisor}, nil, nil)
	for _, x := range []struct {
		dirty    int64
		passed   int
		deferred bool
	}{{0, 1, true}, {31, 9, true}, {31, 10, false}, {32, 1, false}} {
		c.dirty.Store(x.dirty)
		if c.deferSmall(x.passed) != x.deferred {
			t.Errorf("deferSmall with %d bytes after %d intervals = %t, want the opposite", x.dirty, x.passed, !x.deferred)
		}
	}
}

// TestCheckpointPreparesBeforeFreezing checks that changes are encoded in steps before the freeze, which blocks the application of entries.
func TestCheckpointPreparesBeforeFreezing(t *testing.T) {
	r := newReplica(task.NewMachine(), store.Position{}, &checksums{}, 0)
	c := newCheckpointer(CheckpointConfig{}, r, nil)
	c.store, c.metrics, c.logger, c.fatal = &fullStore{hasSpace: true}, newMetrics(nil), testLogger(t), newFatal()
	c.compact = func(store.Position) {}
	enqueue := &task.Enqueue{Tasks: make([]task.NewTask, 3*prepareStep)}
	for i := range enqueue.Tasks {
		enqueue.Tasks[i] = task.NewTask{Queue: "q", Kind: "k", UniqueKey: strconv.Itoa(i)}
	}
	entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1}), enqueue)
	if _, err := r.apply(&raft.Log{Index: 1, Term: 1, Data: entry}, false); err != nil {
		t.Fatal(err)
	}
	little := false
	if err := c.takeAndRun(func(m *task.Machine, _ store.Position) { little = m.Prepare(prepareStep) }, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if !little {
		t.Errorf("more than %d records were left to be frozen", 2*prepareStep)
	}
}

// TestLateDirtySizeDoesNotBlockApply covers a checkpoint that begins between an entry and its call of setDirty. The size then includes
// bytes that are already written, and the next entry would wait for a checkpoint that has nothing to write.
func TestLateDirtySizeDoesNotBlockApply(t *testing.T) {
	g := newCluster(t, 1, nil)
	m := g.leader()
	c := m.checkpoints
	m.takeCheckpoint(t)
	c.setDirty(c.config.HardBytes)
	m.takeCheckpoint(t)
	if dirty := c.dirty.Load(); dirty >= int64(c.config.HardBytes) {
		t.Fatalf("%d bytes count as unwritten after a checkpoint", dirty)
	}
	g.mustApply(enqueue("q", 1))
}
