package raftfsm

import (
	"bytes"
	"cmp"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// stateSample is the state's time and hash after an entry.
type stateSample struct {
	index uint64
	time  task.Time
	hash  uint64
}

// watchStates samples the leader's state until stop is closed.
func watchStates(g *testCluster, stop <-chan struct{}) (moments []stateSample) {
	seen := map[uint64]uint64{}
	for {
		select {
		case <-stop:
			return moments
		case <-time.After(5 * time.Millisecond):
		}
		for _, m := range g.running() {
			if !m.leadership.serving() {
				continue
			}
			m.replica.mu.Lock()
			x := stateSample{index: m.replica.position.Index, time: m.replica.machine.View().Now(), hash: m.replica.machine.Hash()}
			m.replica.mu.Unlock()
			if known, ok := seen[x.index]; ok && known != x.hash {
				g.t.Errorf("two members have different states after entry %d", x.index)
			} else if !ok {
				seen[x.index] = x.hash
				moments = append(moments, x)
			}
		}
	}
}

// recordHistory runs and archives a cluster under load, with leader changes. It returns samples of the cluster's state.
func recordHistory(t *testing.T, s *testBucket) []stateSample {
	t.Helper()
	s.fail(errors.New("not yet"))
	g := newCluster(t, 3, func(c *Config) { compactEagerly(c); s.configOften(c) })
	g.mustApply(enqueue("q", 1)) // give the first full backup some state
	s.fail(nil)
	s.archived(g)
	stop := make(chan struct{})
	var working, watching sync.WaitGroup
	var moments []stateSample
	for i := range 3 {
		working.Go(func() { runLoad(g, uint64(i+1), stop) })
	}
	watching.Go(func() { moments = watchStates(g, stop) })
	advance := func(entries uint64) {
		from := g.leader().Applied()
		eventually.True(t, "the cluster applies entries", func() bool { return g.leader().Applied() > from+entries })
	}
	advance(200)
	g.transfer(nil)
	advance(200)
	if _, err := g.leader().saveFull(t.Context()); err != nil {
		t.Fatal(err)
	}
	advance(200)
	old := g.leader()
	old.network.Close() // disconnect the leader
	g.successor(old)
	advance(200)
	close(stop)
	working.Wait()
	watching.Wait()
	g.mustApply(&task.Tick{})
	s.archived(g)
	s.fail(errors.New("no more"))
	g.stopAll()
	slices.SortFunc(moments, func(a, b stateSample) int { return cmp.Compare(a.index, b.index) })
	return moments
}

// TestReplayReproducesState checks that a replay to any sampled index reproduces the cluster's state at that index, across leader changes.
func TestReplayReproducesState(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		moments := recordHistory(t, s)
		first := s.line(t).Fulls[0].Index
		moments = slices.DeleteFunc(moments, func(m stateSample) bool { return m.index < first })
		if len(moments) < 20 {
			t.Fatalf("only %d states are known", len(moments))
		}
		r := rand.New(rand.NewPCG(3, 4))
		verified := false
		for _, i := range r.Perm(len(moments))[:12] {
			m := moments[i]
			got, err := s.replay(t, logarchive.Target{Index: m.index})
			if err != nil {
				t.Fatalf("index %d: %v", m.index, err)
			}
			verified = verified || got.Verified > 0
			if got.Hash != m.hash || got.Position.Index != m.index || got.StateTime.UnixMicro() != m.time {
				t.Errorf("after entry %d the state is %016x of %s, and was %016x", got.Position.Index, got.Hash, got.StateTime, m.hash)
			}
		}
		if !verified {
			t.Error("no hash of the members was compared")
		}
		checkReplayByTime(t, s, first)
	})
}

// checkReplayByTime replays to the time of an entry, a time between two entries, and targets outside the archive.
func checkReplayByTime(t *testing.T, s *testBucket, first uint64) {
	entries := s.entries(t)
	times := map[uint64]task.Time{} // state time by index
	var now task.Time
	for _, e := range entries {
		if h, err := task.ReadHeader(e.Data); err == nil && e.Type == raft.LogCommand {
			now = max(now, h.Time)
		}
		times[e.Index] = now
	}
	want := func(at task.Time) (index uint64) {
		for _, e := range entries {
			if times[e.Index] <= at {
				index = e.Index
			}
		}
		return index
	}
	r := rand.New(rand.NewPCG(5, 6))
	for range 6 {
		e := entries[len(entries)/8+r.IntN(len(entries)/2)]
		for _, at := range []task.Time{times[e.Index], times[e.Index] + 1} {
			got, err := s.replay(t, logarchive.Target{Time: time.UnixMicro(at)})
			if err != nil || got.Position.Index != want(at) {
				t.Errorf("time %d: entry %d, not %d: %v", at, got.Position.Index, want(at), err)
			}
		}
	}
	for _, target := range []logarchive.Target{
		{Time: time.UnixMicro(1)}, {Index: first - 1}, {Time: time.UnixMicro(now + 1)}, {Index: entries[len(entries)-1].Index + 1},
	} {
		if _, err := s.replay(t, target); !errors.Is(err, logarchive.ErrNotCovered) || !bytes.Contains([]byte(err.Error()), []byte("cover")) {
			t.Errorf("%s: %v", target, err)
		}
	}
}

// TestReplayDetectsHashMismatch checks that a replay fails if its state differs from a verdict in the log.
func TestReplayDetectsHashMismatch(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 3, s.configOften)
		s.archived(g)
		for range 50 {
			g.mustApply(enqueue("q", 1))
		}
		changed, _ := stateOf(g.leader().Node)
		eventually.True(t, "a verdict in the archives on a later state", func() bool {
			g.mustApply(enqueue("q", 1))
			s.archived(g)
			r, err := s.replay(t, logarchive.Target{})
			if err != nil {
				t.Fatal(err)
			}
			return r.Verified > changed
		})
		g.stopAll() // stop all writes to the archive
		entries := s.entries(t)
		for i, e := range entries { // add a task to one entry
			if e.Type == raft.LogCommand && e.Index >= changed {
				entries[i].Data = task.AppendCommand(slices.Clone(e.Data), enqueue("other", 1))
				break
			}
		}
		l := s.line(t)
		if err := os.RemoveAll(filepath.Join(s.String(), l.ClusterID, archive.Log)); err != nil {
			t.Fatal(err)
		}
		for _, f := range l.Fulls[1:] { // a later full backup would let the replay skip the changed entry
			if err := s.Remove(t.Context(), f.Name); err != nil {
				t.Fatal(err)
			}
		}
		putLog(t, s, logarchive.Link{Index: l.Fulls[0].Index}, entries)
		if _, err := s.replay(t, logarchive.Target{}); !errors.Is(err, ErrReplay) {
			t.Errorf("Replay: got %v, want ErrReplay", err)
		}
	})
}

// putLog writes an archive of entries that follows base.
func putLog(t *testing.T, s *testBucket, base logarchive.Link, entries []logarchive.Entry) {
	t.Helper()
	b, err := logarchive.NewBatch(base, archive.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if err := b.Add(e); err != nil {
			t.Fatal(err)
		}
	}
	object, m, err := b.Seal(archive.Manifest{ClusterID: "test", Timeline: archive.Timeline0, Created: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Bucket.Put(t.Context(), m.Name().String(), bytes.NewReader(object)); err != nil {
		t.Fatal(err)
	}
}

// TestReplayWithFlippedBits flips bits in the archives. Each replay must either fail or produce the correct state.
func TestReplayWithFlippedBits(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, s.configOften)
		for range 60 {
			g.mustApply(enqueue("q", 3))
			pass(5 * time.Millisecond)
		}
		s.archived(g)
		g.leader().close(t)
		want, err := s.replay(t, logarchive.Target{})
		if err != nil {
			t.Fatal(err)
		}
		line := s.line(t)
		names := []string{line.Fulls[0].Name}
		for _, g := range line.Segments {
			names = append(names, g.Name)
		}
		r := rand.New(rand.NewPCG(7, 8))
		refused, rounds := 0, 400
		if !suite.Long() {
			rounds = 60
		}
		for i := range rounds {
			path := filepath.Join(s.String(), filepath.FromSlash(names[i%len(names)]))
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			bad := slices.Clone(data)
			bit := r.IntN(8 * len(bad))
			bad[bit/8] ^= 1 << (bit % 8)
			if err := os.WriteFile(path, bad, 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := s.replay(t, logarchive.Target{Index: want.Position.Index})
			if err != nil {
				refused++
			} else if got.Hash != want.Hash {
				t.Fatalf("bit %d of %s gives another state", bit, names[i%len(names)])
			}
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if refused < rounds*9/10 {
			t.Errorf("%d of %d are refused", refused, rounds)
		}
	})
}

// TestReplayRequiresEmptyDirectory checks that Replay rejects a directory that has files.
func TestReplayRequiresEmptyDirectory(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "x"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Replay(t.Context(), ReplayConfig{Dir: dir, Logger: testLogger(t)}); !errors.Is(err, store.ErrNotEmpty) {
		t.Error(err)
	}
}

func TestReplayWarnsIfAWrongClockEndsIt(t *testing.T) {
	end := time.Now().Add(-time.Hour)
	for next, want := range map[time.Duration]bool{-time.Minute: false, 30 * 24 * time.Hour: true} {
		var log bytes.Buffer
		p := &replayer{config: ReplayConfig{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		p.config.Plan.Covers.To.Time = end
		p.warnOfJump(logarchive.Entry{Index: 7, Data: task.AppendHeader(nil, task.Header{Time: end.Add(next).UnixMicro()})})
		if got := bytes.Contains(log.Bytes(), []byte("next_index=7")); got != want {
			t.Errorf("an entry %s after the archive's end: got the log %q, want a warning: %v", next, &log, want)
		}
	}
}
