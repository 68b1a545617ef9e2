package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// TestBackupIsPaced checks that reading a backup waits for the pacer, and fails when the context is cancelled.
func TestBackupIsPaced(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()), slowPacer)
	fillSmall(t, m)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b, err := m.Backup(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	piece := make([]byte, 1<<20)
	n, err := b.Read(piece)
	if err != nil || n == 0 || int64(n) == b.Size() {
		t.Fatalf("the first piece: %d bytes of %d, %v", n, b.Size(), err)
	}
	cancel() // the next read would wait for days
	if n, err := b.Read(piece); !errors.Is(err, context.Canceled) {
		t.Errorf("the second piece: %d bytes, %v", n, err)
	}
}

// TestCheckIsPaced checks that the state copy for Check waits for the pacer.
func TestCheckIsPaced(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()), slowPacer)
	for range 20 { // the pacer is charged per megabyte
		fillSmall(t, m)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() {
		_, err := m.Check(ctx, func(string) {})
		done <- err
	}()
	eventually.True(t, "the wait begins", func() bool {
		if len(done) > 0 {
			t.Fatalf("Check returned without waiting: %v", <-done)
		}
		return m.pacer.Waited() > 0
	})
	cancel()
	if err := take(t, done); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}

// TestArchiveFullBackupIsPaced checks that the archiver's full backup waits for the pacer.
func TestArchiveFullBackupIsPaced(t *testing.T) {
	to, err := bucket.Open(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	reached := make(chan struct{})
	m := startReady(t, testConfig(t, t.TempDir()), slowPacer, func(n *Node) { // Open would also start an archiver
		n.config.Archive = &ArchiveConfig{Bucket: &watchedBucket{Bucket: to, reached: reached}}
	})
	fillSmall(t, m)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	go func() {
		<-reached // the upload has begun, so only the pacer delays the rest
		cancel()
	}()
	if _, err := m.saveFull(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("saveFull: got %v, want context.Canceled", err)
	}
	if list, err := to.List(t.Context(), ""); err != nil || len(list) != 0 {
		t.Errorf("leftover files: %v, %v", list, err)
	}
}

// TestBackupOfBusyMember checks that a backup completes and is valid while the log is written continuously.
func TestBackupOfBusyMember(t *testing.T) {
	c := testConfig(t, t.TempDir())
	c.BackupRate = disk.MinBackupRate
	m := startReady(t, c)
	fillSmall(t, m)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			_, _ = m.Propose(context.Background(), enqueue("mail", 5)) // only generates load
		}
	}()
	b, err := m.Backup(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	machine, _ := loadBackup(t, b)
	stop()
	<-done
	if machine.Hash() != b.Hash {
		t.Errorf("the image has the hash %x, the backup %x", machine.Hash(), b.Hash)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
}

func TestBackupRateConfig(t *testing.T) {
	for _, bad := range []int64{1, disk.MinBackupRate - 1} {
		c := testConfig(t, t.TempDir())
		c.BackupRate = bad
		if _, err := c.withDefaults(); err == nil {
			t.Errorf("%d bytes a second were accepted", bad)
		}
	}
	c, err := testConfig(t, t.TempDir()).withDefaults()
	if err != nil || c.BackupRate != disk.DefaultBackupRate {
		t.Errorf("default %d, %v", c.BackupRate, err)
	}
	c.BackupRate = -1
	if c, err = c.withDefaults(); err != nil || c.BackupRate != -1 {
		t.Errorf("no bound: %d, %v", c.BackupRate, err)
	}
}

// slowPacer gives a node a pacer that permits the first chunk and almost nothing after it. A small state fits in the first chunk of the
// on-disk copy, so only reading the backup blocks.
func slowPacer(n *Node) { n.pacer = disk.NewPacer(1, nil) }

// fillSmall adds about 300 KB to the state.
func fillSmall(t *testing.T, m *member) {
	t.Helper()
	e := &task.Enqueue{}
	for range 100 {
		e.Tasks = append(e.Tasks, task.NewTask{Queue: "full", Payload: make([]byte, 3000)})
	}
	propose(t, m.Node, e)
}

// watchedBucket closes reached when an upload begins.
type watchedBucket struct {
	bucket.Bucket
	reached chan struct{}
}

func (w *watchedBucket) Put(ctx context.Context, name string, from io.Reader) (int64, error) {
	first := make([]byte, 1)
	_, err := io.ReadFull(from, first)
	close(w.reached)
	if err != nil {
		return 0, err
	}
	return w.Bucket.Put(ctx, name, io.MultiReader(bytes.NewReader(first), from))
}
