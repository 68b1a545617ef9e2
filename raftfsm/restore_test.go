package raftfsm

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// backup is a copy of a state file, with its hash and number of live tasks.
type backup struct {
	path string
	hash uint64
	live uint64
}

// save copies a member's state file, as a backup does.
func save(t *testing.T, m *member) (b backup) {
	t.Helper()
	eventually.True(t, "the state file is up to date", func() bool {
		m.takeCheckpoint(t)
		v, err := m.store.View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		b.path = filepath.Join(t.TempDir(), "backup.db")
		f, err := os.Create(b.path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := v.WriteTo(f); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		m.Inspect(func(x task.View) { b.live = x.LiveTasks() })
		var index uint64
		index, b.hash = stateOf(m.Node)
		return index == v.Position().Index
	})
	return b
}

// upload stores the backup on a member with ReceiveImage, and returns its path.
func (b backup) upload(t testing.TB, m *member) string {
	t.Helper()
	content, err := os.ReadFile(b.path)
	if err != nil {
		t.Fatal(err)
	}
	path, err := m.ReceiveImage(sha256.Sum256(content), uint64(len(content)), bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// restore restores a backup into the cluster.
func (g *testCluster) restore(b backup, r OnlineRestore) RestoreSummary {
	g.t.Helper()
	r.Path = b.upload(g.t, g.leader())
	done, err := g.leader().Restore(g.t.Context(), r)
	if err != nil {
		g.t.Fatal(err)
	}
	return done
}

// leased opens a session and leases a task to it.
func (g *testCluster) leased() (session uint64, l task.Leased) {
	g.t.Helper()
	session = g.leader().openSession(g.t, "q")
	r := g.mustApply(&task.Lease{Session: session, Max: 1})
	if len(r.Leased) != 1 {
		g.t.Fatalf("nothing to lease: %+v", r)
	}
	return session, r.Leased[0]
}

func (g *testCluster) suspended(m *member) (is bool, timeline uint64) {
	m.Inspect(func(x task.View) {
		_, is = x.Suspended()
		timeline = x.Timeline().ID
	})
	return is, timeline
}

// awaitTimeline waits until all running members are in a timeline.
func (g *testCluster) awaitTimeline(id uint64) {
	g.t.Helper()
	eventually.True(g.t, "all members are in the timeline", func() bool {
		for _, m := range g.running() {
			if _, at := g.suspended(m); at != id {
				return false
			}
		}
		return true
	})
}

// TestRestoreOnline restores a backup into a running cluster. All members must have the restored state, earlier leases and sessions must be
// invalid, and dispatch must continue once the cluster is resumed.
func TestRestoreOnline(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) { c.ChecksumInterval = 20 * time.Millisecond })
		kept := g.mustApply(enqueue("q", 5)).Items
		session, lease := g.leased()
		b := save(t, g.leader())
		later := g.mustApply(enqueue("q", 300)).Items
		cluster := g.leader().Status().ClusterID

		done := g.restore(b, OnlineRestore{Hash: &b.hash, Why: "a test"})
		if done.Timeline.ID != 1 || done.LiveTasks != b.live || done.ClusterID != cluster || done.Hash != b.hash {
			t.Errorf("restored %+v", done)
		}
		g.awaitTimeline(1)
		g.converge()
		for _, m := range g.running() {
			if is, _ := g.suspended(m); !is {
				t.Error("a member isn't suspended")
			}
			m.Inspect(func(x task.View) {
				if n := x.LiveTasks(); n != b.live {
					t.Errorf("%d live tasks, want %d", n, b.live)
				}
				if _, ok := x.Task(later[299].ID); ok {
					t.Error("a task from after the backup exists")
				}
			})
			if entries, err := os.ReadDir(filepath.Join(m.config.DataDir, "images")); err == nil && len(entries) > 0 {
				t.Errorf("an image is left: %v", entries)
			}
		}
		if r := g.mustApply(&task.Finish{Outcomes: []task.Outcome{{ID: lease.ID, Token: lease.Token}}}); r.Items[0].Code != task.StaleToken {
			t.Errorf("outcome from before the restore: got %+v, want StaleToken", r)
		}
		if r := g.mustApply(&task.Lease{Session: session, Max: 1}); r.Code != task.UnknownSession {
			t.Errorf("session from before the restore: got %+v, want UnknownSession", r)
		}
		if r := g.mustApply(enqueue("q", 1)); r.Items[0].ID <= later[299].ID {
			t.Errorf("task ID %v was given out before", r.Items[0].ID)
		}
		next := g.leader().openSession(g.t, "q")
		if r := g.mustApply(&task.Lease{Session: next, Max: 1}); len(r.Leased) != 0 {
			t.Errorf("leased while suspended: %+v", r)
		}
		g.mustApply(&task.ResumeCluster{})
		if r := g.mustApply(&task.Lease{Session: next, Max: 1}); len(r.Leased) != 1 || r.Leased[0].Token <= lease.Token || r.Leased[0].ID != kept[0].ID {
			t.Errorf("leased after it was resumed: %+v", r)
		}
		g.restartAll() // the restore must survive restarts
		g.awaitTimeline(1)
		g.converge()
	})
}

// TestRestoreSurvivesMemberChanges checks that a leader that restarts after a restore keeps the restored state, and that a new member
// receives it as a snapshot.
func TestRestoreSurvivesMemberChanges(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 5))
		b := save(t, g.leader())
		g.mustApply(enqueue("q", 50))
		g.restore(b, OnlineRestore{})
		g.mustApply(enqueue("q", 1))
		old := g.leader()
		old.close(t)
		g.mustApply(enqueue("q", 1))
		g.restart(old)
		g.awaitTimeline(1)
		g.converge()
		fresh := g.add(false, nil)
		g.join(fresh, true)
		wait(t, fresh.Ready())
		g.awaitTimeline(1)
		g.converge()

		g.restore(b, OnlineRestore{})
		g.awaitTimeline(2)
		g.converge()
	})
}

// TestRefusedRestoreChangesNothing checks that a dry run, or a restore that cannot succeed on all members, changes no member.
func TestRefusedRestoreChangesNothing(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 5))
		b := save(t, g.leader())
		l := g.leader()
		follower := g.follower()
		restore := func(m *member, change func(r *OnlineRestore)) error {
			r := OnlineRestore{Path: b.upload(t, m)}
			change(&r)
			_, err := m.Restore(t.Context(), r)
			if _, there := os.Stat(r.Path); there == nil {
				t.Error("the uploaded file is left")
			}
			return err
		}
		wrong := b.hash + 1
		if err := restore(l, func(r *OnlineRestore) { r.Hash = &wrong }); !errors.Is(err, ErrBadBackup) || !errors.Is(err, store.ErrHash) {
			t.Errorf("wrong hash: %v", err)
		}
		if err := restore(l, func(r *OnlineRestore) { flip(t, r.Path) }); !errors.Is(err, ErrBadBackup) || !errors.Is(err, store.ErrCorrupt) {
			t.Errorf("a damaged backup: %v", err)
		}
		if err := restore(l, func(r *OnlineRestore) { r.DryRun = true }); err != nil {
			t.Errorf("a dry run: %v", err)
		}
		err := restore(follower, func(*OnlineRestore) {})
		if _, ok := errors.AsType[*NotLeaderError](err); !ok {
			t.Errorf("a follower: %v", err)
		}
		g.unreachable.Store(true)
		if err := restore(l, func(*OnlineRestore) {}); !errors.Is(err, ErrRefused) {
			t.Errorf("members that can't be reached: got %v, want ErrRefused", err)
		}
		g.unreachable.Store(false)
		g.awaitTimeline(0)
		g.converge()
	})
}

// flip flips a bit in a task's payload.
func flip(t *testing.T, path string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(content, []byte("payload 3"))
	if at < 0 {
		t.Fatal("the payload isn't in the file")
	}
	content[at] ^= 4
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestInterruptedRestoreEntryIsReapplied checks that a member that stops between a restore entry and the swap of its state file applies the
// entry again after a restart. No checkpoint may record the old state at that entry's index.
func TestInterruptedRestoreEntryIsReapplied(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 5))
		b := save(t, g.leader())
		g.mustApply(enqueue("q", 50))
		var m *member // the first follower to receive the file, which then loses it
		var once sync.Once
		aside := filepath.Join(t.TempDir(), "aside")
		g.onImage = func(to *member) {
			once.Do(func() {
				m = to
				if err := os.Rename(filepath.Join(m.config.DataDir, "images"), aside); err != nil {
					t.Error(err)
				}
			})
		}
		g.restore(b, OnlineRestore{})
		wait(t, m.done)
		if !errors.Is(m.err, ErrNoImage) {
			t.Fatalf("run: %v", m.err)
		}
		if err := os.Rename(aside, filepath.Join(m.config.DataDir, "images")); err != nil {
			t.Fatal(err)
		}
		g.restart(m)
		g.awaitTimeline(1)
		g.converge()
	})
}

// leadershipRecorder is a dispatcher that records the calls of Leadership.
type leadershipRecorder struct {
	mu    sync.Mutex // guards calls
	calls []bool
}

func (*leadershipRecorder) Companions([]task.Command) []Companion { return nil }

func (*leadershipRecorder) Applied(task.Effects) {}

func (r *leadershipRecorder) Leadership(leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, leads)
}

func (r *leadershipRecorder) all() []bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.calls)
}

// TestRestoreRebuildsLeaderState checks that a restore restarts the dispatcher and the session keeper.
func TestRestoreRebuildsLeaderState(t *testing.T) {
	g := newCluster(t, 1, nil)
	g.mustApply(enqueue("q", 5))
	b := save(t, g.leader())
	l := g.leader()
	var d leadershipRecorder
	l.SetDispatcher(&d)
	worker, _ := g.leased()
	if err := l.Sessions().Renew(worker); err != nil {
		t.Fatal(err)
	}
	g.restore(b, OnlineRestore{})
	if got := d.all(); !slices.Equal(got, []bool{true, false, true}) {
		t.Errorf("got Leadership calls %v, want [true false true]", got)
	}
	if err := l.Sessions().Renew(worker); !errors.Is(err, session.ErrUnknown) {
		t.Errorf("renewing a session from before the restore: got %v, want session.ErrUnknown", err)
	}
}

// TestStaleLeaderCannotReplaceImage checks that a deposed leader's image does not replace one that a later leader has distributed.
func TestStaleLeaderCannotReplaceImage(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		f := g.follower()
		give := func(content string, term uint64) ([sha256.Size]byte, error) {
			sum := sha256.Sum256([]byte(content))
			a := ImageAnnouncement{Term: term, SHA256: sum, Size: uint64(len(content))}
			return sum, f.TakeImage(t.Context(), a, bytes.NewReader([]byte(content)))
		}
		term := f.raft.CurrentTerm()
		late, err := give("of the later leader", term)
		if err != nil {
			t.Fatal(err)
		}
		early, err := give("of the earlier leader", term-1)
		if !errors.Is(err, ErrRefused) {
			t.Errorf("an earlier leader's: got %v, want ErrRefused", err)
		}
		if _, err := f.store.KeptImage(late); err != nil {
			t.Errorf("the later leader's is gone: %v", err)
		}
		if _, err := f.store.KeptImage(early); !errors.Is(err, store.ErrNoImage) {
			t.Errorf("the earlier leader's is kept: got %v, want store.ErrNoImage", err)
		}
		if err := f.dropImages(term - 1); !errors.Is(err, ErrRefused) {
			t.Errorf("dropImages in an old term: got %v, want ErrRefused", err)
		}
		if _, err := f.store.KeptImage(late); err != nil {
			t.Errorf("the later leader's is gone: %v", err)
		}
	})
}

// TestRestoreFailsAfterTermChange checks that a restore fails if the leader loses and regains leadership while distributing the file. A
// member that joined in between does not have the file.
func TestRestoreFailsAfterTermChange(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 5))
		b := save(t, g.leader())
		l := g.leader()
		other := g.follower()
		fresh := g.add(false, nil)
		var sent atomic.Int32
		g.onImage = func(*member) {
			if sent.Add(1) == 2 {
				g.transfer(other)
				g.join(fresh, true)
				g.transfer(l)
			}
		}
		if _, err := l.Restore(t.Context(), OnlineRestore{Path: b.upload(t, l)}); !errors.Is(err, ErrRefused) {
			t.Errorf("restore: %v", err)
		}
		wait(t, fresh.Ready())
		g.awaitTimeline(0)
		g.converge()
		if n := len(g.running()); n != 4 {
			t.Errorf("%d members run, want 4", n)
		}
	})
}

// TestCancelledRestoreChangesNothing cancels a restore before its entry is proposed.
func TestCancelledRestoreChangesNothing(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 5))
		b := save(t, g.leader())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var sent atomic.Int32
		g.onImage = func(*member) {
			if sent.Add(1) == 2 {
				cancel()
			}
		}
		if _, err := g.leader().Restore(ctx, OnlineRestore{Path: b.upload(t, g.leader())}); !errors.Is(err, context.Canceled) {
			t.Errorf("restore: got %v, want context.Canceled", err)
		}
		g.mustApply(enqueue("q", 1))
		g.awaitTimeline(0)
		g.converge()
	})
}

// TestLogBeforeRestoreIsDroppedAtStartup simulates a crash between a restore and the deletion of the earlier entries, which startup must
// then delete. A lagging member needs a snapshot instead of those entries, because the file that the restore entry names no longer exists.
func TestLogBeforeRestoreIsDroppedAtStartup(t *testing.T) {
	g := newCluster(t, 1, nil)
	g.mustApply(enqueue("q", 5))
	l := g.leader()
	b := save(t, l)
	g.restore(b, OnlineRestore{})
	at := firstIndex(t, l.Node)
	l.close(t)
	editLog(t, l.config.DataDir, func(log *store.LogStore) {
		last, err := log.LastIndex()
		var entries []*raft.Log
		for i := uint64(1); i <= last; i++ {
			e := &raft.Log{Index: i, Term: 1, Type: raft.LogNoop}
			if i >= at {
				err = errors.Join(err, log.GetLog(i, e))
			}
			entries = append(entries, e)
		}
		if err := errors.Join(err, log.DeleteRange(at, last), log.StoreLogs(entries)); err != nil {
			t.Fatal(err)
		}
	})
	// The state file is at the restore entry.
	p := store.Position{Index: at, Term: 0}
	editLog(t, l.config.DataDir, func(log *store.LogStore) {
		var e raft.Log
		if err := log.GetLog(at, &e); err != nil {
			t.Fatal(err)
		}
		p.Term = e.Term
		if dropped, err := log.Reconcile(p); err != nil || dropped {
			t.Errorf("reconcile: %v %v", dropped, err)
		}
		if first, err := log.FirstIndex(); err != nil || first != at {
			t.Errorf("the log begins at %d, want %d: %v", first, at, err)
		}
	})
}
