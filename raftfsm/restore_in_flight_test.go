package raftfsm

import (
	"errors"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// gate is a dispatcher that, once armed, blocks the applying goroutine after the next entry.
type gate struct {
	armed   atomic.Bool
	open    chan struct{}
	release func() // closes open
}

func newGate(t testing.TB) *gate {
	g := &gate{open: make(chan struct{})}
	g.release = sync.OnceFunc(func() { close(g.open) })
	t.Cleanup(g.release)
	return g
}

func (*gate) Companions([]task.Command) []Companion { return nil }

func (*gate) Leadership(bool) {}

func (g *gate) Applied(task.Effects) {
	if g.armed.Swap(false) {
		<-g.open
	}
}

// hasInFlight reports whether a member has a command of the same type as c in flight.
func (m *member) hasInFlight(c task.Command) bool {
	m.proposer.mu.Lock()
	defer m.proposer.mu.Unlock()
	for _, b := range m.proposer.inFlight {
		if slices.ContainsFunc(b.commands, func(x task.Command) bool { return reflect.TypeOf(x) == reflect.TypeOf(c) }) {
			return true
		}
	}
	return false
}

// finished returns the position of a finished task in a member's history.
func (m *member) finished(t *testing.T, id task.ID) (ref task.FinishedRef, there bool) {
	t.Helper()
	err := m.Read(t.Context(), true, func(v *View) error {
		x, ok, err := v.Task(id)
		ref, there = task.FinishedRef{ID: id, Queue: x.QueueNumber, Sequence: x.HistorySequence}, ok
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return ref, there
}

// restoreAheadOf restores a backup while commands are in flight after the restore entry, and checks that they fail.
func (g *testCluster) restoreAheadOf(b backup, commands []task.Command) {
	t := g.t
	t.Helper()
	l := g.leader()
	stop := newGate(t)
	defer stop.release()
	l.SetDispatcher(stop)
	var sent atomic.Int32
	g.onImage = func(*member) {
		if sent.Add(1) != 2 {
			return
		}
		stop.armed.Store(true)
		l.Submit([]task.Command{&task.Tick{}}, true, func([]task.Result, error) {})
		eventually.True(t, "an entry is applied", func() bool { return !stop.armed.Load() })
	}
	restored := make(chan error, 1)
	path := b.upload(t, l)
	go func() {
		_, err := l.Restore(t.Context(), OnlineRestore{Path: path})
		restored <- err
	}()
	eventually.True(t, "the restore is in flight", func() bool { return l.hasInFlight(&task.InstallImage{}) })
	done := make(chan error, len(commands))
	for _, c := range commands {
		l.Submit([]task.Command{c}, true, func(_ []task.Result, err error) { done <- err })
	}
	for _, c := range commands {
		eventually.True(t, "the command is in flight after the restore", func() bool { return l.hasInFlight(c) })
	}
	stop.release()
	for range commands {
		if err := take(t, done); !errors.Is(err, ErrRestored) {
			t.Errorf("command from before the restore: got %v, want ErrRestored", err)
		}
	}
	if err := take(t, restored); err != nil {
		t.Error(err)
	}
}

// TestRestoreInvalidatesCommandsInFlight checks that commands that are proposed before a restore but committed after it change nothing on
// any member, and fail with ErrRestored.
func TestRestoreInvalidatesCommandsInFlight(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 3, func(c *Config) { c.Proposals.InFlight = maxInFlight })
		ids := g.mustApply(enqueue("q", 5)).Items
		done, live := ids[0].ID, ids[4].ID
		g.mustApply(&task.Cancel{IDs: []task.ID{done}})
		l := g.leader()
		b := save(t, l)
		ref, there := l.finished(t, done)
		if !there {
			t.Fatal("the finished task isn't there")
		}
		g.mustApply(enqueue("q", 20))
		commands := []task.Command{
			&task.DeleteFinished{Refs: []task.FinishedRef{ref}}, &task.Cancel{IDs: []task.ID{live}}, enqueue("later", 3), &task.PurgeQueue{Queue: "q"},
		}
		g.restoreAheadOf(b, commands)
		g.awaitTimeline(1)
		g.converge()
		check := func() {
			t.Helper()
			for _, m := range g.running() {
				if _, there := m.finished(t, done); !there {
					t.Error("a finished task of the restored state is gone")
				}
				m.Inspect(func(x task.View) {
					if got, ok := x.Task(live); !ok || got.State != task.Pending {
						t.Errorf("a pending task of the restored state: %v %v", got.State, ok)
					}
					if _, ok := x.Queue("later"); ok || x.LiveTasks() != b.live {
						t.Errorf("%d live tasks, want %d", x.LiveTasks(), b.live)
					}
				})
			}
		}
		check()
		g.restartAll() // replay at startup must skip the entries too
		g.converge()
		check()
	})
}

// TestSubmitSeenRejectsOldTimeline checks that a command that is based on the state before a restore is rejected afterward.
func TestSubmitSeenRejectsOldTimeline(t *testing.T) {
	g := newCluster(t, 1, nil)
	g.mustApply(enqueue("q", 5))
	l := g.leader()
	b := save(t, l)
	before := l.Timeline()
	g.restore(b, OnlineRestore{})
	ask := func(timeline uint64) error {
		done := make(chan error, 1)
		l.SubmitSeen(timeline, []task.Command{&task.PurgeQueue{Queue: "q"}}, false, func(_ []task.Result, err error) { done <- err })
		return take(t, done)
	}
	if err := ask(before); !errors.Is(err, ErrRestored) {
		t.Errorf("old timeline: got %v, want ErrRestored", err)
	}
	if n := l.enqueued("q"); n != 5 {
		t.Errorf("%d tasks were enqueued, want 5", n)
	}
	if err := ask(l.Timeline()); err != nil {
		t.Errorf("new timeline: %v", err)
	}
}

// TestReplaySkipsEntryFromOldTimeline checks that a replay skips an entry from before a restore, as the members did.
func TestReplaySkipsEntryFromOldTimeline(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, s.config)
		g.mustApply(enqueue("q", 5))
		l := g.leader()
		b := save(t, l)
		g.restore(b, OnlineRestore{})
		g.mustApply(&task.ResumeCluster{})
		name := logarchive.TimelineName(1)
		archived := func(what string, enough func(line logarchive.Line) bool) {
			t.Helper()
			eventually.True(t, what, func() bool {
				lines, err := logarchive.List(t.Context(), s.Bucket, "")
				return err == nil && slices.ContainsFunc(lines, func(line logarchive.Line) bool { return line.Timeline == name && enough(line) })
			})
		}
		archived("a full backup of the timeline", func(line logarchive.Line) bool { return len(line.Fulls) > 0 })
		outlived := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: l.config.Now().UnixMicro()}), enqueue("q", 3))
		f := l.raft.Apply(outlived, 0)
		if err := f.Error(); err != nil {
			t.Fatal(err)
		}
		g.mustApply(enqueue("q", 1))
		archived("all entries are archived", func(line logarchive.Line) bool {
			return len(line.Segments) > 0 && line.Segments[len(line.Segments)-1].Last > f.Index()
		})
		if r := s.replayLine(t, name); r.LiveTasks != b.live+1 {
			t.Errorf("%d live tasks, want %d", r.LiveTasks, b.live+1)
		}
	})
}

// TestRecoverAfterRestore checks that the entries that Recover appends take effect in a restored timeline.
func TestRecoverAfterRestore(t *testing.T) {
	g := newCluster(t, 1, nil)
	g.mustApply(enqueue("q", 5))
	l := g.leader()
	b := save(t, l)
	g.restore(b, OnlineRestore{})
	last := g.mustApply(enqueue("q", 1)).Items[0].ID
	l.close(t)
	if err := offline.Recover(t.Context(), l.config.DataDir, "", testLogger(t), func(offline.Recovery) error { return nil }); err != nil {
		t.Fatal(err)
	}
	m := g.restart(l, anyCluster)
	wait(t, m.Ready())
	if id := g.mustApply(enqueue("q", 1)).Items[0].ID; id < last+task.SpareIDs {
		t.Errorf("got task ID %v, want at least SpareIDs above %v", id, last)
	}
	if m.Timeline() != 1 {
		t.Errorf("timeline %d, want 1", m.Timeline())
	}
}
