package raftfsm

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
)

// copyDataDir copies a stopped member's data directory, as a disk snapshot would.
func copyDataDir(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// awaitArchived waits until a member has archived all applied entries.
func awaitArchived(t *testing.T, m *member) (index, hash uint64) {
	t.Helper()
	eventually.True(t, "all entries are archived", func() bool {
		index, hash = stateOf(m.Node)
		a, _ := m.Archive()
		return a.Active && a.Problem == "" && a.Index >= index
	})
	return index, hash
}

// closeArchiving stops a member and waits for its pending request to the archive destination.
func closeArchiving(t *testing.T, m *member) {
	t.Helper()
	m.close(t)
	eventually.True(t, "no archive request is pending", func() bool { return len(m.leadership.archiver.calls.busy) == 0 })
}

func refusesHistory(m *member) func() bool {
	return func() bool {
		a, _ := m.Archive()
		return a.OtherHistory
	}
}

// objects returns the name and modification time of each object with the prefix.
func (s *testBucket) objects(t *testing.T, prefix string) (list []string) {
	t.Helper()
	all, err := s.List(t.Context(), prefix)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range all {
		list = append(list, o.Name+o.Modified.String())
	}
	return list
}

// TestArchiveRejectsDivergedCopy checks that a cluster started from a copied data directory cannot write to the original's archive, even
// after its log has passed the archive's end with the same indexes and terms. With a new cluster ID, the copy gets a separate archive.
func TestArchiveRejectsDivergedCopy(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		c := testConfig(t, t.TempDir())
		s.configOften(&c)
		m := startReady(t, c)
		propose(t, m.Node, enqueue("base", 3))
		awaitArchived(t, m)
		closeArchiving(t, m)
		copied := c
		copied.DataDir = copyDataDir(t, c.DataDir)
		m = startReady(t, c)
		for range 5 {
			propose(t, m.Node, enqueue("old", 1))
		}
		index, hash := awaitArchived(t, m)
		closeArchiving(t, m)

		m = startReady(t, copied)
		before := s.objects(t, "") // the copy has not reached the original's last index yet
		eventually.True(t, "the copy passes its original's end", func() bool {
			propose(t, m.Node, enqueue("new", 1))
			return m.Applied() > index+5
		})
		eventually.True(t, "the archive is rejected", refusesHistory(m))
		if err := m.SameHistory(t.Context(), s, archive.Keys{}); !errors.Is(err, ErrOtherHistory) {
			t.Errorf("scheduled backups: got %v, want ErrOtherHistory", err)
		}
		line := s.line(t)
		newest, err := line.Newest(t.Context(), s, archive.Keys{})
		if err != nil || len(newest) != 2 {
			t.Fatalf("%+v, %v", newest, err)
		}
		for _, before := range newest { // older versions write no epoch, so the entries must be compared
			before.Epoch = nil
			err := m.leadership.archiver.lineage.verify(t.Context(), before)
			if want := before.Kind == archive.Log; errors.Is(err, ErrOtherHistory) != want {
				t.Errorf("%s without its epoch: %v", before.Name(), err)
			}
		}
		closeArchiving(t, m)
		if after := s.objects(t, ""); strings.Join(after, "\n") != strings.Join(before, "\n") {
			t.Errorf("the copy has changed the archive: %v, before %v", after, before)
		}
		if r, err := s.replay(t, logarchive.Target{Index: index}); err != nil || r.Hash != hash {
			t.Errorf("the original's state is %016x, replayed %016x: %v", hash, r.Hash, err)
		}

		yes := func(offline.Renaming) error { return nil }
		r, err := offline.ChangeClusterID(copied.DataDir, "", copied.Logger, yes)
		if err != nil || r.ClusterID == r.OldClusterID {
			t.Fatalf("%+v: %v", r, err)
		}
		if again, err := offline.ChangeClusterID(copied.DataDir, r.ClusterID, copied.Logger, func(offline.Renaming) error { return errors.New("unexpected call of confirm") }); err != nil || again.ClusterID != r.ClusterID {
			t.Errorf("called once more: %+v, %v", again, err)
		}
		m = startReady(t, copied)
		awaitArchived(t, m)
		closeArchiving(t, m)
		plan, err := logarchive.MakePlan(t.Context(), s, logarchive.Request{ClusterID: r.ClusterID}, archive.Keys{})
		if err != nil || plan.Manifest.Hash == "" {
			t.Fatal(err)
		}
		if after := s.objects(t, r.OldClusterID); strings.Join(after, "\n") != strings.Join(before, "\n") {
			t.Errorf("the renamed copy has changed the original's archive: %v, before %v", after, before)
		}
		m = startReady(t, c)
		awaitArchived(t, m) // the original can still archive
		closeArchiving(t, m)
	})
}

// TestConcurrentCopyWithdrawsItsArchives runs a copy and its original against an archive that ends within their shared history. The cluster
// that detects the other cluster's history must remove its own archives, leaving only those of the other cluster.
func TestConcurrentCopyWithdrawsItsArchives(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		c := testConfig(t, t.TempDir())
		s.configOften(&c)
		c.Archive.RecheckEvery = time.Second // replaces an archive of the shared history that the other cluster has withdrawn
		m := startReady(t, c)
		propose(t, m.Node, enqueue("base", 3))
		awaitArchived(t, m)
		closeArchiving(t, m)
		copied := c
		copied.DataDir = copyDataDir(t, c.DataDir)
		copied.Network, copied.RaftAddr = newHost(t)
		refused, other := startReady(t, c), startReady(t, copied)
		eventually.True(t, "one cluster detects the other history", func() bool {
			propose(t, refused.Node, enqueue("old", 1))
			propose(t, other.Node, enqueue("new", 1))
			if refusesHistory(other)() {
				refused, other = other, refused
			}
			return refusesHistory(refused)()
		})
		closeArchiving(t, refused)
		propose(t, other.Node, enqueue("q", 1))
		index, hash := stateOf(other.Node)
		eventually.True(t, "the archive is the other's", func() bool { // the other cluster may have withdrawn its own archives too
			r, err := s.replay(t, logarchive.Target{Index: index})
			return err == nil && r.Hash == hash
		})
		for _, segment := range s.line(t).Segments {
			before, err := logarchive.ReadManifest(t.Context(), s, segment.Name, archive.Keys{})
			if err == nil {
				err = other.leadership.archiver.lineage.verify(t.Context(), before)
			}
			if err != nil && !errors.Is(err, bucket.ErrNotFound) { // a missing archive was merged into a later one
				t.Errorf("%s: %v", segment.Name, err)
			}
		}
		closeArchiving(t, other)
	})
}

// TestOverwrittenArchiveIsDetected covers a copy whose archive has the same indexes, and so the same name, as one in the middle of the
// original's chain. The original must not go on extending a chain that cannot be replayed.
func TestOverwrittenArchiveIsDetected(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, s.config)
		s.archived(g)
		g.restartAll() // only a leader that resumes a chain looks for a second writer
		for range 2 {
			g.mustApply(enqueue("q", 1))
			s.archived(g)
		}
		segments := s.line(t).Segments
		lost := segments[len(segments)-2]
		entries := slices.DeleteFunc(s.entries(t), func(e logarchive.Entry) bool { return e.Index < lost.First || e.Index > lost.Last })
		entries[len(entries)-1].Data = []byte("of the copy")
		putLog(t, s, logarchive.Link{Index: lost.First - 1}, entries)
		if got := s.line(t).Segments; len(got) != len(segments) {
			t.Fatalf("got the archives %v, want the same names as %v", got, segments)
		}
		if pass(2*g.leader().config.Archive.NoteEvery + time.Second); !refusesHistory(g.leader())() {
			t.Error("the leader has not noticed the other history")
		}
	})
}

// TestRefusedCopyArchivesNothingWhenItStops removes the original's archives after the copy has seen them, as happens when both clusters
// withdraw. If the stopping copy filled the gap, the original could never archive again.
func TestRefusedCopyArchivesNothingWhenItStops(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		c := testConfig(t, t.TempDir())
		s.configOften(&c)
		m := startReady(t, c)
		propose(t, m.Node, enqueue("base", 3))
		awaitArchived(t, m)
		closeArchiving(t, m)
		shared, copied := s.line(t), c
		copied.DataDir = copyDataDir(t, c.DataDir)
		m = startReady(t, c)
		for range 5 { // advance the log, so that the two clusters' archive names differ
			propose(t, m.Node, enqueue("old", 1))
		}
		awaitArchived(t, m)
		closeArchiving(t, m)

		var running atomic.Pointer[member]
		theirs := s.line(t).Segments[len(shared.Segments):]
		withdraw := func() {
			for _, segment := range theirs {
				_ = s.Remove(t.Context(), segment.Name) // the comparison below detects a failure
			}
		}
		s.configOften(&copied)
		copied.Archive.Bucket = listHook{s, func() {
			if m := running.Load(); m != nil {
				if a, _ := m.Archive(); !a.Active {
					withdraw()
				}
			}
		}}
		m = startReady(t, copied)
		propose(t, m.Node, enqueue("new", 1))
		eventually.True(t, "the archive is rejected", refusesHistory(m))
		running.Store(m)
		closeArchiving(t, m)
		withdraw()
		if got := s.line(t).Segments; len(got) != len(shared.Segments) {
			t.Errorf("got the archives %v, want %v", got, shared.Segments)
		}
	})
}

// listHook is a bucket that runs a callback before each List.
type listHook struct {
	bucket.Bucket
	before func()
}

func (h listHook) List(ctx context.Context, prefix string) ([]bucket.Info, error) {
	h.before()
	return h.Bucket.List(ctx, prefix)
}

// TestEpochIdentifiesOtherHistory checks that the epoch alone identifies an archive of another history, even a full backup in another
// timeline.
func TestEpochIdentifiesOtherHistory(t *testing.T) {
	c := testConfig(t, t.TempDir())
	m := startReady(t, c)
	propose(t, m.Node, enqueue("q", 1))
	m.close(t)
	m = startReady(t, c) // the epochs must survive a restart
	propose(t, m.Node, enqueue("q", 1))
	b, err := m.Backup(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ours := b.Manifest("test")
	if err := b.Close(); err != nil || ours.Epoch == nil {
		t.Fatalf("%+v: %v", ours, err)
	}
	none := &lineage{&appliedLog{log: m.log, applied: m.appliedLog.applied}, m.replica.at}
	other := ours
	other.Epoch = &archive.Epoch{Term: ours.Epoch.Term, FirstIndex: ours.Epoch.FirstIndex, SHA256: strings.Repeat("0", len(ours.Epoch.SHA256))}
	other.Timeline = "0000000000000007"
	if err := none.verify(t.Context(), ours); err != nil {
		t.Errorf("own archive: %v", err)
	}
	if err := none.verify(t.Context(), other); !errors.Is(err, ErrOtherHistory) {
		t.Errorf("archive of another history: got %v, want ErrOtherHistory", err)
	}
	p := m.replica.at()
	if e := epochIn(ours); p.Epochs.Judge(ours.Index, e, ours.Index) != store.Ours || len(p.Epochs) != 2 || p.Epochs[0].First == 0 {
		t.Errorf("epoch %+v is not in %+v", e, p.Epochs)
	}

}
