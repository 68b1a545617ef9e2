package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// TestSnapshotAtBarrier takes a Raft snapshot whose index is that of a barrier. The state file must record that index, although the state
// machine never sees the entry.
func TestSnapshotAtBarrier(t *testing.T) {
	c := testConfig(t, t.TempDir())
	m := startReady(t, c)
	propose(t, m.Node, enqueue("q", 3))
	for range 3 {
		if err := m.raft.Barrier(0).Error(); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	last, _ := m.log.LastIndex()
	if p := m.store.Position(); p.Index != last || p.ConfigurationIndex != 1 {
		t.Fatalf("position %+v, want index %d", p, last)
	}
	first, _ := m.log.FirstIndex()
	if err := m.log.DeleteRange(first, last); err != nil { // simulate compaction of the whole log
		t.Fatal(err)
	}
	propose(t, m.Node, &task.Tick{})
	m.close(t)
	m = startReady(t, c)
	if got := m.liveTasks(); got != 3 {
		t.Fatalf("got %d tasks after the restart, want 3", got)
	}
	propose(t, m.Node, enqueue("q", 3))
}

// TestHistoryAcrossMemoryAndDisk pages through a history whose newest part isn't on disk yet.
func TestHistoryAcrossMemoryAndDisk(t *testing.T) {
	c := testConfig(t, t.TempDir())
	c.Checkpoints.Interval = time.Hour
	m := startReady(t, c)
	session := m.openSession(t, "q")
	finish := func(n int) {
		propose(t, m.Node, enqueue("q", n))
		f := &task.Finish{}
		for _, l := range propose(t, m.Node, &task.Lease{Session: session, Max: uint32(n)}).Leased {
			f.Outcomes = append(f.Outcomes, task.Outcome{ID: l.ID, Token: l.Token})
		}
		propose(t, m.Node, f)
	}
	check := func(v *View) error {
		for _, limit := range []int{1, 3, 7, 1000} {
			var up, down []task.Task
			for from := uint64(0); ; from = up[len(up)-1].HistorySequence + 1 {
				page, err := v.FinishedFrom(1, from, limit)
				if err != nil {
					return err
				}
				if len(page) == 0 {
					break
				}
				up = append(up, page...)
			}
			for before := uint64(0); ; before = down[len(down)-1].HistorySequence {
				page, err := v.FinishedBefore(1, before, limit)
				if err != nil {
					return err
				}
				if len(page) == 0 {
					break
				}
				down = append(down, page...)
			}
			if len(up) != 60 || len(down) != 60 {
				return fmt.Errorf("pages of %d: %d upwards, %d downwards", limit, len(up), len(down))
			}
			for i := range up {
				if up[i].ID != down[59-i].ID || up[i].HistorySequence != uint64(i+1) || !strings.HasPrefix(string(up[i].Payload), "payload ") {
					return fmt.Errorf("pages of %d: %+v at %d", limit, up[i], i)
				}
			}
		}
		return nil
	}
	finish(30)
	m.takeCheckpoint(t)
	finish(30)
	if err := m.Read(t.Context(), false, check); err != nil {
		t.Error(err)
	}
	m.takeCheckpoint(t)
	if err := m.Read(t.Context(), false, check); err != nil {
		t.Error(err)
	}
}

// TestLeaseReadsEvictedPayloads checks that leases include payloads that were evicted from memory.
func TestLeaseReadsEvictedPayloads(t *testing.T) {
	c := testConfig(t, t.TempDir())
	c.Checkpoints.PayloadBudget = 1
	m := startReady(t, c)
	ids := propose(t, m.Node, enqueue("q", 100)).Items
	m.takeCheckpoint(t)
	m.Inspect(func(x task.View) {
		if got, _ := x.Task(ids[99].ID); !got.PayloadOnDisk {
			t.Fatal("the payload is still in memory")
		}
	})
	session := m.openSession(t, "q")
	leased := propose(t, m.Node, &task.Lease{Session: session, Max: 100}).Leased
	if len(leased) != 100 {
		t.Fatalf("%d leases", len(leased))
	}
	for i, l := range leased {
		if l.PayloadOnDisk || string(l.Payload) != fmt.Sprintf("payload %d", i) {
			t.Fatalf("%d: %+v", i, l)
		}
	}
}

// TestCorruptPayloadIsNotDelivered checks that a payload with a bad checksum is not delivered, and that its lease is released without
// counting an attempt.
func TestCorruptPayloadIsNotDelivered(t *testing.T) {
	dir := t.TempDir()
	c := testConfig(t, dir)
	m := startReady(t, c)
	payload := bytes.Repeat([]byte("precious "), 4000) // large enough to have pages of its own
	e := &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Payload: payload, Priority: 5, MaxAttempts: 3}, {Queue: "q", Payload: []byte("fine"), Priority: 5}}}
	id := propose(t, m.Node, e).Items[0].ID
	session := m.openSession(t, "q")
	m.close(t)
	path := store.Dir(dir).State()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.LastIndex(b, []byte("precious precious"))
	b[at] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	m = startReady(t, c)
	leased := m.ReadPayloads(propose(t, m.Node, &task.Lease{Session: session, Max: 2}).Leased)
	if len(leased) != 1 || string(leased[0].Payload) != "fine" {
		t.Fatalf("delivered: %+v", leased)
	}
	eventually.True(t, "the lease is given back", func() bool {
		var x task.Task
		m.Inspect(func(s task.View) { x, _ = s.Task(id) })
		return x.State == task.Scheduled && x.Attempt == 0 && x.Failures == 0
	})
}

// TestOpenRejectsCorruptLog checks that a log entry with a bad checksum makes Open return store.ErrCorrupt.
func TestOpenRejectsCorruptLog(t *testing.T) {
	for kind, file := range map[store.LogKind]string{store.LogBolt: "raft.db", store.LogWAL: "raft-log/0000000000000001.wal"} {
		t.Run(string(kind), func(t *testing.T) {
			dir := t.TempDir()
			c := testConfig(t, dir)
			c.Checkpoints.Interval = time.Hour
			c.LogKind = kind
			m := startReady(t, c)
			propose(t, m.Node, &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Payload: bytes.Repeat([]byte("precious "), 4000)}}})
			propose(t, m.Node, enqueue("q", 1))
			copied := filepath.Join(t.TempDir(), "copy")
			if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			m.close(t)
			path := filepath.Join(copied, file)
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			b[bytes.LastIndex(b, []byte("precious precious"))] ^= 1
			if err := errors.Join(os.Remove(store.Dir(copied).State()), os.WriteFile(path, b, 0o600)); err != nil {
				t.Fatal(err)
			}
			report, err := store.CheckDir(t.Context(), copied, store.CheckOptions{})
			blamed, _, _ := strings.Cut(file, "/")
			if n := len(report.Findings); err != nil || n == 0 || report.Findings[n-1].File != blamed {
				t.Errorf("got the findings %v and %v, want one in %s", report.Findings, err, blamed)
			}
			c.DataDir = copied
			if _, err := Open(c); !errors.Is(err, store.ErrCorrupt) {
				t.Fatalf("got %v, want store.ErrCorrupt", err)
			}
		})
	}
}

// TestOpenRejectsMissingStateFile checks that Open fails if there is a gap between the state file's position and the start of the log.
func TestOpenRejectsMissingStateFile(t *testing.T) {
	dir := t.TempDir()
	c := testConfig(t, dir)
	c.Raft.TrailingBytes = 1
	c.Checkpoints.Interval = 10 * time.Millisecond
	m := startReady(t, c)
	eventually.True(t, "a compacted log", func() bool {
		propose(t, m.Node, enqueue("q", 1))
		first, _ := m.log.FirstIndex()
		return first > 1
	})
	m.close(t)
	if err := os.Remove(store.Dir(dir).State()); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c); !errors.Is(err, store.ErrCorrupt) {
		t.Fatalf("got %v, want store.ErrCorrupt", err)
	}
}

// fillDisk fills the file system of dir until only leave bytes are free.
func fillDisk(t *testing.T, dir string, leave uint64) (remove func()) {
	t.Helper()
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "ballast")
	err := os.WriteFile(path, make([]byte, fs.Bavail*uint64(fs.Bsize)-leave), 0o600)
	if err != nil && !errors.Is(err, syscall.ENOSPC) { // other writers may take some of the space
		t.Fatal(err)
	}
	return func() { _ = os.Remove(path) }
}

// TestRecoversFromFullDisk fills the disk of a running node. On a nearly full disk, new tasks are refused but completions succeed. On a
// full disk, the node waits, and it resumes when space is freed.
func TestRecoversFromFullDisk(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 96<<20)
	simulate(t, func(t *testing.T) {
		c := testConfig(t, filepath.Join(dir, "data"))
		c.MinFree = 24 << 20
		c.Checkpoints.Interval = 20 * time.Millisecond
		m := startReady(t, c)
		session := m.openSession(t, "q")
		propose(t, m.Node, enqueue("q", 1000))
		complete := func(n uint32) {
			t.Helper()
			f := &task.Finish{}
			for _, l := range propose(t, m.Node, &task.Lease{Session: session, Max: n}).Leased {
				f.Outcomes = append(f.Outcomes, task.Outcome{ID: l.ID, Token: l.Token})
			}
			propose(t, m.Node, f)
		}

		remove := fillDisk(t, dir, 16<<20)
		eventually.True(t, "new tasks are refused", func() bool {
			_, err := m.Propose(t.Context(), enqueue("q", 1))
			return errors.Is(err, ErrNoSpace)
		})
		complete(100)
		remove()
		eventually.True(t, "new tasks are accepted", func() bool {
			_, err := m.Propose(t.Context(), enqueue("q", 1))
			return err == nil
		})

		remove = fillDisk(t, dir, 0)
		// Each command uses a little space, until a write blocks.
		var sent, executed atomic.Int32
		eventually.True(t, "the node says that it is degraded", func() bool {
			sent.Add(1)
			m.Submit([]task.Command{&task.OpenProducer{Name: strings.Repeat("n", 200)}}, true, func(_ []task.Result, err error) {
				if err != nil {
					t.Errorf("command that waited for space: %v", err)
				}
				executed.Add(1)
			})
			return (m.checkpoints.degraded() != "" || m.log.full.Load()) && m.Status().Degraded != ""
		})
		if err := m.Read(t.Context(), false, func(v *View) error { return nil }); err != nil {
			t.Errorf("read on a full disk: %v", err)
		}
		remove()
		eventually.True(t, "the waiting commands are applied", func() bool { return executed.Load() == sent.Load() })
		eventually.True(t, "the node recovers", func() bool { return m.Status().Degraded == "" })
		complete(100)
		m.restartWithSameState(t, c)
	})
}

// TestFailedWriteStopsNode checks that the node stops after a failed write, because the state of the disk is then unknown.
func TestFailedWriteStopsNode(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()))
	if err := m.log.LogStore.Close(); err != nil { // the next write fails
		t.Fatal(err)
	}
	_, err := m.Propose(t.Context(), enqueue("q", 1))
	if _, other := errors.AsType[*NotLeaderError](err); !other && !errors.Is(err, ErrUnknownOutcome) && !errors.Is(err, ErrStopped) { // an earlier write may have failed and already stopped the node
		t.Errorf("propose: %v", err)
	}
	wait(t, m.done)
	if m.err == nil {
		t.Fatal("run returned without an error")
	}
}

// TestUnreadableEntryStopsNode checks that an entry that this version cannot decode stops the node, and that no later entry is applied.
func TestUnreadableEntryStopsNode(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()))
	propose(t, m.Node, enqueue("q", 1))
	hash := hashOf(m.Node)
	later := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1}), enqueue("q", 1))
	futures := []raft.ApplyFuture{m.raft.Apply([]byte{99, 1, 2, 3}, 0), m.raft.Apply(later, 0)}
	wait(t, m.done)
	if m.err == nil || !strings.Contains(m.err.Error(), "apply entry") {
		t.Fatalf("run: %v", m.err)
	}
	_ = futures
	if hashOf(m.Node) != hash {
		t.Error("the state has changed")
	}
}
