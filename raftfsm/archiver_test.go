package raftfsm

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// testBucket is a directory bucket with fault injection.
type testBucket struct {
	bucket.Bucket
	mu     sync.Mutex // guards the fields below
	refuse error      // error for Put to return
	hang   chan struct{}
}

func newTestBucket(t testing.TB) *testBucket {
	t.Helper()
	b, err := bucket.Open(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return &testBucket{Bucket: b}
}

// fail makes Put return err. A nil error restores normal behavior.
func (s *testBucket) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = err
}

// stall makes Put ignore its context and block until the channel is closed.
func (s *testBucket) stall(until chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hang = until
}

func (s *testBucket) Put(ctx context.Context, name string, r io.Reader) (int64, error) {
	s.mu.Lock()
	refuse, hang := s.refuse, s.hang
	s.mu.Unlock()
	if refuse != nil {
		return 0, refuse
	}
	if hang != nil {
		<-hang
	}
	return s.Bucket.Put(ctx, name, r)
}

// config configures archiving to the bucket.
func (s *testBucket) config(c *Config) { c.Archive = &ArchiveConfig{Bucket: s} }

// configOften configures frequent archives and hash comparisons, for tests that run in real time or under constant load.
func (s *testBucket) configOften(c *Config) {
	c.Archive = &ArchiveConfig{Bucket: s, Every: 100 * time.Millisecond, NoteEvery: 200 * time.Millisecond}
	c.ChecksumInterval = 200 * time.Millisecond
}

// archived waits until the entries applied so far are archived.
func (s *testBucket) archived(g *testCluster) {
	g.t.Helper()
	at, _ := stateOf(g.leader().Node)
	eventually.True(g.t, "all entries are archived", func() bool {
		a, ok := g.leader().Archive()
		return ok && a.Active && a.Index >= at
	})
}

// line returns the only timeline in the bucket.
func (s *testBucket) line(t testing.TB) logarchive.Line {
	t.Helper()
	lines, err := logarchive.List(t.Context(), s.Bucket, "")
	if err != nil || len(lines) != 1 {
		t.Fatalf("%d timelines: %v", len(lines), err)
	}
	return lines[0]
}

// entries returns all archived log entries.
func (s *testBucket) entries(t testing.TB) (entries []logarchive.Entry) {
	t.Helper()
	l := s.line(t)
	chain := logarchive.NewChain(s.Bucket, l.Segments, logarchive.Link{Index: l.Fulls[0].Index}, archive.Keys{})
	for {
		next, _, err := chain.Next(t.Context())
		if errors.Is(err, io.EOF) {
			return entries
		}
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, next...)
	}
}

// replay replays the archives up to target.
func (s *testBucket) replay(t testing.TB, target logarchive.Target) (Replayed, error) {
	t.Helper()
	plan, err := logarchive.MakePlan(t.Context(), s.Bucket, logarchive.Request{Target: target}, archive.Keys{})
	if err != nil {
		return Replayed{}, err
	}
	return Replay(t.Context(), ReplayConfig{Plan: plan, Bucket: s.Bucket, Dir: filepath.Join(t.TempDir(), "replay"), Logger: testLogger(t), Bytes: 64 << 10})
}

// TestArchiveFollowsLog checks that applied entries are archived promptly, that all members learn the archive's position, and that small
// archives are merged.
func TestArchiveFollowsLog(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 3, func(c *Config) { compactEagerly(c); s.configOften(c) })
		for range 20 {
			g.mustApply(enqueue("q", 10))
		}
		s.archived(g)
		eventually.True(t, "all members know the archive's position", func() bool {
			for _, m := range g.running() {
				if a, ok := m.Archive(); !ok || a.Index < 20 {
					return false
				}
			}
			return true
		})
		r, err := s.replay(t, logarchive.Target{})
		if err != nil || r.LiveTasks != 200 {
			t.Errorf("%d tasks: %v", r.LiveTasks, err)
		}
		if l := s.line(t); len(l.Fulls) != 1 {
			t.Errorf("got %d full backups, want 1", len(l.Fulls))
		}
		s.archived(g)
		small := s.line(t).Segments[0].Name
		eventually.True(t, "the first small archive is merged", func() bool {
			g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Payload: make([]byte, 100<<10)}}})
			s.archived(g)
			return s.line(t).Segments[0].Name != small
		})
		if _, err := s.replay(t, logarchive.Target{}); err != nil {
			t.Errorf("after the merge: %v", err)
		}
	})
}

// TestArchiveSurvivesDestinationOutage checks that a failing or hanging destination blocks neither enqueues nor a leadership transfer, and
// that the archive has no gap afterward.
func TestArchiveSurvivesDestinationOutage(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 3, func(c *Config) { compactEagerly(c); s.configOften(c); c.Archive.Timeout = 2 * time.Second })
		s.archived(g)
		failing := func() bool {
			a, _ := g.leader().Archive()
			return a.Problem != "" && a.Lag > 0
		}
		s.fail(errors.New("the bucket is on fire"))
		for range 300 {
			g.mustApply(enqueue("q", 2))
		}
		eventually.True(t, "the status reports the failure", failing)
		s.fail(nil)
		s.archived(g)
		hang := make(chan struct{})
		release := sync.OnceFunc(func() { close(hang) })
		defer release()
		s.stall(hang)
		g.mustApply(enqueue("q", 1))
		eventually.True(t, "the status reports the timeout", failing)
		g.transfer(nil)
		for range 300 {
			g.mustApply(enqueue("q", 2))
		}
		s.stall(nil)
		release()
		s.archived(g)
		g.converge()
		s.archived(g)
		if l := s.line(t); len(l.Fulls) != 1 {
			t.Errorf("%d full backups, though the log was kept", len(l.Fulls))
		}
		r, err := s.replay(t, logarchive.Target{})
		if err != nil || r.LiveTasks != 1201 {
			t.Errorf("%d tasks: %v", r.LiveTasks, err)
		}
	})
}

// TestArchiveLagOutlivesLeader checks that the lag does not restart under a leader that cannot read the destination.
func TestArchiveLagOutlivesLeader(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 3, s.config)
		g.mustApply(enqueue("q", 1))
		s.archived(g)
		eventually.True(t, "all members know the archive's position", func() bool {
			return !slices.ContainsFunc(g.running(), func(m *member) bool { a, _ := m.Archive(); return a.Index == 0 })
		})
		pass(0)
		dir := strings.TrimPrefix(s.String(), "file://")
		if err := errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		g.mustApply(enqueue("q", 1))
		failing := func() bool { a, _ := g.leader().Archive(); return a.Active && a.Problem != "" }
		eventually.True(t, "archiving fails", failing)
		failed := time.Now()
		pass(time.Second)
		g.transfer(nil)
		eventually.True(t, "archiving fails on the next leader", failing)
		want := time.Since(failed) - time.Second/2
		if a, _ := g.leader().Archive(); a.Lag < want {
			t.Errorf("got a lag of %v, want at least %v", a.Lag, want)
		}
	})
}

// TestArchiveRestartsAfterGap checks that the log is compacted once it exceeds ArchiveBytes. The archive must then report the gap and
// restart with a full backup.
func TestArchiveRestartsAfterGap(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, func(c *Config) {
			compactEagerly(c)
			s.config(c)
			c.Raft.ArchiveBytes = 64 << 10
		})
		g.mustApply(enqueue("q", 1))
		s.archived(g)
		n := g.leader().Node
		end, _ := n.Archive()
		pass(pinLinger) // the full backup pins the log
		s.fail(errors.New("the bucket is on fire"))
		eventually.True(t, "the log is compacted", func() bool {
			fill(t, n, 50)
			return firstIndex(t, n) > end.Index+1
		})
		s.fail(nil)
		fill(t, n, 10)
		s.archived(g)
		if l := s.line(t); len(l.Fulls) != 2 || counterValue(n.leadership.archiver.metrics.gaps) != 1 {
			t.Errorf("%d full backups, %v gaps", len(l.Fulls), counterValue(n.leadership.archiver.metrics.gaps))
		}
		spans, err := logarchive.Spans(t.Context(), s.Bucket, "", archive.Keys{})
		if err != nil || len(spans) != 2 || spans[1].Missing == 0 {
			t.Fatalf("%+v: %v", spans, err)
		}
		if _, err := s.replay(t, logarchive.Target{Index: spans[0].To.Index + 1}); !errors.Is(err, logarchive.ErrNotCovered) {
			t.Errorf("a target in the gap: got %v, want logarchive.ErrNotCovered", err)
		}
		if _, err := s.replay(t, logarchive.Target{}); err != nil {
			t.Error(err)
		}
	})
}

// TestArchiveRejectsOtherHistory checks that nothing is written to a destination that has another history with the same cluster ID.
func TestArchiveRejectsOtherHistory(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, s.config)
		for range 50 {
			g.mustApply(enqueue("q", 1))
		}
		s.archived(g)
		before := s.line(t)
		h := newCluster(t, 1, s.config) // same cluster ID, like a copied data directory
		eventually.True(t, "the archive is rejected", func() bool {
			a, _ := h.leader().Archive()
			return a.Problem != ""
		})
		if after := s.line(t); len(after.Fulls) != len(before.Fulls) {
			t.Error("a full backup of another history was added")
		}
	})
}

// runLoad enqueues, leases, finishes and cancels tasks and changes queue modes until stop is closed.
func runLoad(g *testCluster, seed uint64, stop <-chan struct{}) {
	r := rand.New(rand.NewPCG(seed, seed))
	for {
		select {
		case <-stop:
			return
		default:
		}
		ctx, cancel := context.WithTimeout(g.t.Context(), time.Second)
		for _, m := range g.running() {
			if m.leadership.serving() {
				workOnce(ctx, m.Node, r)
			}
		}
		cancel()
		time.Sleep(time.Millisecond)
	}
}

// workOnce runs one worker session from open to close. It ignores errors.
func workOnce(ctx context.Context, n *Node, r *rand.Rand) {
	queue := fmt.Sprintf("q%d", r.IntN(3))
	opened, err := n.Propose(ctx, &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: queue, Weight: 1}}})
	if err != nil || len(opened.Items) == 0 {
		return
	}
	session := uint64(opened.Items[0].ID)
	for range 5 {
		made, err := n.Propose(ctx, enqueue(queue, 1+r.IntN(8)))
		if err != nil || len(made.Items) == 0 {
			return
		}
		leased, err := n.Propose(ctx, &task.Lease{Session: session, Max: uint32(1 + r.IntN(6))})
		if err != nil {
			return
		}
		f := &task.Finish{}
		for i, l := range leased.Leased {
			o := task.Outcome{ID: l.ID, Token: l.Token, Data: []byte("done")}
			if i%3 == 1 {
				o.Kind, o.Delay = task.OutcomeFail, task.Duration(r.IntN(1000))
			}
			f.Outcomes = append(f.Outcomes, o)
		}
		_, _ = n.Propose(ctx, f)
		_, _ = n.Propose(ctx, &task.Cancel{IDs: []task.ID{made.Items[0].ID}})
		_, _ = n.Propose(ctx, &task.SetQueueMode{Queue: queue, Mode: task.QueueMode(r.IntN(2))})
	}
	_, _ = n.Propose(ctx, &task.CloseSession{Session: session})
}

// TestArchiveReplacesDamagedSegment checks that the entries of a damaged or unreadable last archive are archived again, so that there is no
// gap.
func TestArchiveReplacesDamagedSegment(t *testing.T) {
	for name, spoil := range map[string]func(b bucket.Bucket, object string) error{
		"damaged": func(b bucket.Bucket, object string) error {
			_, err := b.Put(t.Context(), object, strings.NewReader("rowlock archive 1\nno more"))
			return err
		},
		"unreadable": func(b bucket.Bucket, object string) error { // a symlink loop is unreadable even for root
			path := filepath.Join(b.String(), filepath.FromSlash(object))
			return errors.Join(os.Remove(path), os.Symlink(filepath.Base(path), path))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateArchive(t, func(t *testing.T, s *testBucket) {
				g := newCluster(t, 1, s.config)
				s.archived(g) // after the first full backup, entries go into log archives
				g.mustApply(enqueue("q", 1))
				s.archived(g)
				g.leader().close(t)
				l := s.line(t)
				if err := spoil(s.Bucket, l.Segments[len(l.Segments)-1].Name); err != nil {
					t.Fatal(err)
				}
				g.restart(g.members[0])
				g.mustApply(enqueue("q", 1))
				s.archived(g)
				if l := s.line(t); len(l.Fulls) != 1 {
					t.Errorf("%d full backups: there is a gap", len(l.Fulls))
				}
				if r, err := s.replay(t, logarchive.Target{}); err != nil || r.LiveTasks != 2 {
					t.Errorf("%d tasks: %v", r.LiveTasks, err)
				}
			})
		})
	}
}

// TestArchiveRestartsAfterFullBackupIsRemoved checks that the archiver notices a missing full backup, writes a new one and counts the gap.
func TestArchiveRestartsAfterFullBackupIsRemoved(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, func(c *Config) {
			compactEagerly(c)
			s.config(c)
			c.Archive.RecheckEvery = time.Second
		})
		g.mustApply(enqueue("q", 10))
		s.archived(g)
		if _, err := s.replay(t, logarchive.Target{}); err != nil {
			t.Fatal(err)
		}
		for _, f := range s.line(t).Fulls {
			if err := s.Remove(t.Context(), f.Name); err != nil {
				t.Fatal(err)
			}
		}
		g.mustApply(enqueue("q", 10))
		eventually.True(t, "there is a full backup again", func() bool {
			lines, err := logarchive.List(t.Context(), s.Bucket, "")
			return err == nil && len(lines) == 1 && len(lines[0].Fulls) > 0
		})
		g.mustApply(enqueue("q", 10))
		s.archived(g)
		if r, err := s.replay(t, logarchive.Target{}); err != nil || r.LiveTasks != 30 {
			t.Errorf("%d tasks: %v", r.LiveTasks, err)
		}
		if n := counterValue(g.leader().leadership.archiver.metrics.gaps); n < 1 {
			t.Errorf("%v gaps are counted", n)
		}
	})
}

// TestDeposedLeaderKeepsSuccessorsArchives checks that a deposed leader does not mistake its successor's archives for another history.
func TestDeposedLeaderKeepsSuccessorsArchives(t *testing.T) {
	m := startReady(t, testConfig(t, t.TempDir()))
	ahead := archive.Manifest{Kind: archive.Log, Index: m.Applied() + 1000, Term: 2}
	a := &archiver{lineage: &lineage{m.appliedLog, m.replica.at}, awaitReadIndex: m.awaitReadIndex}
	if err := a.verifyAsLeader(t.Context(), ahead); !errors.Is(err, ErrOtherHistory) {
		t.Errorf("the leader: got %v, want ErrOtherHistory", err)
	}
	a.awaitReadIndex = func(context.Context) error { return &NotLeaderError{} }
	if err := a.verifyAsLeader(t.Context(), ahead); err == nil || errors.Is(err, ErrOtherHistory) {
		t.Errorf("deposed leader: got %v, want a leadership error", err)
	}
}

// replayLine replays a timeline to its end.
func (s *testBucket) replayLine(t *testing.T, timeline string) Replayed {
	t.Helper()
	plan, err := logarchive.MakePlan(t.Context(), s.Bucket, logarchive.Request{Timeline: timeline}, archive.Keys{})
	if err != nil {
		t.Fatal(err)
	}
	r, err := Replay(t.Context(), ReplayConfig{Plan: plan, Bucket: s.Bucket, Dir: filepath.Join(t.TempDir(), "replay"), Logger: testLogger(t)})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestArchiveAcrossRestore checks that a restore first archives the state that it replaces, that a suspended cluster archives nothing, and
// that a resumed cluster starts the new timeline with a full backup.
func TestArchiveAcrossRestore(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 3, func(c *Config) {
			s.config(c)
			c.Archive.Every, c.Archive.NoteEvery = time.Hour, time.Hour // disable periodic archiving
		})
		eventually.True(t, "a full backup", func() bool {
			a, _ := g.leader().Archive()
			return a.Active && a.Index > 0
		})
		g.mustApply(enqueue("q", 50))
		b := save(t, g.leader())
		g.mustApply(enqueue("q", 30))
		g.restore(b, OnlineRestore{Hash: &b.hash, Why: "a test"})
		g.awaitTimeline(1)
		for range 3 {
			g.mustApply(enqueue("q", 10))
		}
		if r := s.replayLine(t, archive.Timeline0); r.LiveTasks != 80 {
			t.Errorf("got %d archived tasks in the old timeline, want 80", r.LiveTasks)
		}
		if l := s.line(t); l.Timeline != archive.Timeline0 {
			t.Errorf("the suspended cluster archives timeline %s", l.Timeline)
		}
		g.mustApply(&task.ResumeCluster{})
		eventually.True(t, "the new timeline begins", func() bool {
			lines, err := logarchive.List(t.Context(), s.Bucket, "")
			return err == nil && len(lines) == 2 && len(lines[1].Fulls) == 1
		})
		if r := s.replayLine(t, logarchive.TimelineName(1)); r.LiveTasks != 80 {
			t.Errorf("got %d archived tasks in the new timeline, want 80", r.LiveTasks)
		}
	})
}

func TestStopCompletesArchive(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 3, func(c *Config) { s.config(c); c.Archive.Every = time.Hour })
		eventually.True(t, "the first attempt has ended", func() bool { a, _ := g.leader().Archive(); return !a.Success.IsZero() })
		g.mustApply(enqueue("q", 100))
		g.converge()
		g.follower().close(t)
		if r, err := s.replay(t, logarchive.Target{}); err != nil || r.LiveTasks != 100 {
			t.Errorf("after a follower's stop: got %d tasks and %v, want 100", r.LiveTasks, err)
		}
		g.mustApply(enqueue("q", 1))
		g.leader().close(t) // its archive overlaps the follower's
		if r, err := s.replay(t, logarchive.Target{}); err != nil || r.LiveTasks != 101 {
			t.Errorf("after the leader's stop: got %d tasks and %v, want 101", r.LiveTasks, err)
		}
	})
}

func TestArchiveSkipsForeignFiles(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		signed := archive.Options{Signer: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
		g := newCluster(t, 1, func(c *Config) { s.config(c); c.Archive.Options = signed })
		s.archived(g)
		g.leader().close(t)
		own := s.line(t).ClusterID
		for i, foreign := range []struct {
			cluster string
			options archive.Options
		}{{own, archive.Options{}}, {"other", signed}} {
			var b strings.Builder
			m, err := writeArchive(&b, strings.NewReader("state"), foreign.options, archive.Manifest{
				Kind: archive.Full, ClusterID: foreign.cluster, Timeline: archive.Timeline0, Index: 1e6 + uint64(i), Hash: archive.HashText(1),
			})
			if err != nil {
				t.Fatal(err)
			}
			m.ClusterID = own
			s.Put(t.Context(), m.Name().String(), strings.NewReader(b.String()))
		}
		g.restart(g.members[0])
		g.mustApply(enqueue("q", 1))
		applied := g.leader().Applied()
		eventually.True(t, "the original chain continues", func() bool {
			l := s.line(t)
			reach, _ := l.Reach(l.Fulls[0].Index)
			return reach >= applied && len(l.Fulls) == 3
		})
	})
}

// crashArchive is the environment variable that names the child process's archive directory.
const crashArchive = "ROWLOCK_TEST_CRASH_ARCHIVE"

// archiveUntilKilled configures archiving in the child process if crashArchive is set.
func archiveUntilKilled(c *Config) error {
	to := os.Getenv(crashArchive)
	if to == "" {
		return nil
	}
	b, err := bucket.Open(context.Background(), to)
	if err != nil {
		return err
	}
	(&testBucket{Bucket: b}).configOften(c)
	return nil
}

// TestArchiveSurvivesKill kills an archiving process at random times. The chain must have no gap, and must replay to the cluster's state.
func TestArchiveSurvivesKill(t *testing.T) {
	dir, to := t.TempDir(), t.TempDir()
	t.Setenv(crashArchive, to)
	b, err := bucket.Open(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	s := &testBucket{Bucket: b}
	acked := map[task.ID]bool{}
	rounds := 12
	if !suite.Long() {
		rounds = 5
	}
	for round := range rounds {
		killRound(t, dir, time.Duration(30+rand.IntN(600))*time.Millisecond, acked)
		c := testConfig(t, dir)
		s.configOften(&c)
		m := startReady(t, c)
		verifyAcked(t, m.Node, acked)
		archived := func(index uint64) func() bool {
			return func() bool {
				a, _ := m.Archive()
				return a.Active && a.Index >= index
			}
		}
		eventually.True(t, "there is a full backup", archived(1)) // a process that was killed early has written none
		index, hash := stateOf(m.Node)
		eventually.True(t, "all entries are archived", archived(index))
		m.close(t)
		r, err := s.replay(t, logarchive.Target{Index: index})
		if err != nil || r.Hash != hash {
			t.Fatalf("round %d: after entry %d the replayed state is %016x, the cluster's %016x: %v", round, index, r.Hash, hash, err)
		}
	}
	line := s.line(t)
	if len(line.Fulls) != 1 {
		t.Errorf("%d full backups: there were gaps", len(line.Fulls))
	}
	for _, e := range s.entries(t) {
		if h, err := task.ReadHeader(e.Data); err == nil && h.Time == 0 {
			t.Errorf("entry %d has no time", e.Index)
		}
	}
}
