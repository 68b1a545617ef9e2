package raftfsm

import (
	"errors"
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// TestEntryIsNotAppliedBeforeLeaderWritesIt freezes the leader's disk. An entry must still reach the followers, but no member may apply it
// until the leader's disk recovers, although a majority has it.
func TestEntryIsNotAppliedBeforeLeaderWritesIt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var d testDisk
		g := newCluster(t, 3, d.configure("n1"))
		leader := g.leader()
		g.converge()
		before := leader.raft.LastIndex()
		applied := leader.replica.at().Index
		thaw := d.freeze(t)
		done := make(chan error, 1)
		go func() {
			_, err := leader.Propose(t.Context(), enqueue("q", 1))
			done <- err
		}()
		pass(hangTimeout / 2) // followers learn the commit index from later requests
		sent, _, _ := leader.transport.lastAccepted(g.members[1].id)
		if min(g.members[1].raft.LastIndex(), g.members[2].raft.LastIndex(), leader.raft.CommitIndex()) <= before || time.Since(sent) > hangTimeout/2-time.Millisecond {
			t.Fatal("the entry is not replicated and committed, or no request has followed it")
		}
		for _, m := range g.members {
			if at := m.replica.at().Index; at > applied {
				t.Errorf("%s applied entry %d before the leader wrote it", m.identity.NodeID, at)
			}
		}
		if len(done) > 0 {
			t.Fatalf("the proposal returned before the leader wrote it: %v", <-done)
		}
		thaw()
		if err := take(t, done); err != nil {
			t.Error(err)
		}
		g.converge()
		for _, m := range g.members {
			if at := m.replica.at().Index; at <= applied {
				t.Errorf("%s has not applied the entry", m.identity.NodeID)
			}
		}
	})
}

// TestTailOnFullDisk checks that entries that a leader cannot write for lack of space remain readable for replication, but are neither
// acknowledged to another leader nor advertised as committed. They must be written once space is freed.
func TestTailOnFullDisk(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 64<<20)
	simulate(t, func(t *testing.T) {
		data := filepath.Join(dir, "data")
		m := startReady(t, testConfig(t, data))
		m.close(t)
		editLog(t, data, func(log *store.LogStore) {
			l := newRaftLog(log, newFatal(), func() bool { return false })
			l.leads = func() bool { return true }
			last, err := l.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			entry := func(i uint64) *raft.Log {
				return &raft.Log{Index: last + i, Term: 9, Type: raft.LogCommand, Data: make([]byte, 1<<20)}
			}
			remove := fillDisk(t, dir, 0)
			taken := uint64(0)
			for err == nil { // the file may have spare space
				taken++
				err = l.StoreLog(entry(taken))
				eventually.True(t, "the entry is written or the disk is full", func() bool { return l.tail.lastUnwritten() == 0 || l.full.Load() })
			}
			taken--
			if !errors.Is(err, store.ErrNoSpace) {
				t.Fatalf("append after unwritten entries: got %v, want store.ErrNoSpace", err)
			}
			var read raft.Log
			if end, err := l.LastIndex(); err != nil || end != last+taken || l.GetLog(end, &read) != nil || read.Term != 9 {
				t.Errorf("the log ends at %d with %+v, %v; want %d", end, read.Term, err, last+taken)
			}
			if sure := l.tail.clampToWritten(math.MaxUint64 - 1); sure >= last+taken {
				t.Errorf("commit index %d covers an unwritten entry", sure)
			}
			r := &receiver{self: "n1", log: l, replica: &replica{}}
			request := &raft.AppendEntriesRequest{Term: 10, PrevLogEntry: last + taken, PrevLogTerm: 9}
			*targetField(request) = encodeTarget("n1")
			if _, err := r.intercept(request); !errors.Is(err, store.ErrNoSpace) {
				t.Errorf("AppendEntries with unwritten entries: got %v, want store.ErrNoSpace", err)
			}
			if err := l.DeleteRange(last+taken, last+taken); !errors.Is(err, store.ErrNoSpace) {
				t.Errorf("deleting an unwritten entry: got %v, want store.ErrNoSpace", err)
			}
			remove()
			if err := l.tail.waitWritten(math.MaxUint64, true); err != nil {
				t.Fatal(err)
			}
			for i := range taken {
				if err := log.GetLog(last+i+1, &read); err != nil || read.Term != 9 {
					t.Errorf("entry %d of %d: %+v, %v", i+1, taken, read.Term, err)
				}
			}
			if err := l.DeleteRange(last+1, last+taken); err != nil {
				t.Fatal(err)
			}
			if err := l.GetLog(last+1, &read); !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("a deleted entry is read: got %v, want raft.ErrLogNotFound", err)
			}
		})
	})
}

// TestBusyLeaderHandlesAppendEntries checks that a leader whose tail is never empty still handles an incoming AppendEntries request, such
// as one from a deposed leader.
func TestBusyLeaderHandlesAppendEntries(t *testing.T) {
	t.Parallel()
	l := newRaftLog(nil, newFatal(), func() bool { return false })
	index, answered := uint64(0), make(chan struct{})
	take := func() {
		index++
		l.tail.tryAppend([]*raft.Log{{Index: index, Type: raft.LogCommand}})
	}
	l.tail.write = func([]*raft.Log) error {
		select {
		case <-answered:
		default:
			take()
		}
		return nil
	}
	take()
	go func() {
		defer close(answered)
		r := &receiver{self: "n1", log: l, replica: &replica{}}
		request := &raft.AppendEntriesRequest{}
		*targetField(request) = encodeTarget("n1")
		if _, err := r.intercept(request); err != nil {
			t.Error(err)
		}
	}()
	wait(t, answered)
}

// BenchmarkGroupCommit measures the commit latency for a single caller in a cluster of three.
func BenchmarkGroupCommit(b *testing.B) {
	g := newCluster(b, 3, nil)
	leader := g.leader()
	b.ResetTimer()
	for b.Loop() {
		if _, err := leader.Propose(b.Context(), &task.Tick{}); err != nil {
			b.Fatal(err)
		}
	}
}
