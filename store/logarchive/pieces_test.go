package logarchive

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/store/archive"
)

// TestPiecesAreMergedOnce checks that merging bounds both the objects and the rewritten entries, and keeps the chain readable.
func TestPiecesAreMergedOnce(t *testing.T) {
	t.Parallel()
	s, random := newTestBucket(t), rand.New(rand.NewPCG(1, 2))
	start := s.full("c", archive.Timeline0, 1)
	shipper := &Shipper{To: s, Log: func(_ context.Context, behind Link, _ int, take func(Entry) error) error {
		size := 10
		if behind.Index > MaxPieces+10 {
			size = []int{10, 100 << 10, 400 << 10, smallBytes}[random.IntN(4)]
		}
		return take(entry(behind.Index+1, 1, strings.Repeat("x", size)))
	}}
	var p Pieces
	end, writes := start, map[uint64]int{}
	for range MaxPieces + 40 {
		b, err := p.Collect(t.Context(), shipper, end)
		if err != nil {
			t.Fatal(err)
		}
		o, err := shipper.Put(t.Context(), b, archive.Manifest{ClusterID: "c", Timeline: archive.Timeline0})
		if err == nil {
			err = Discard(t.Context(), s, p.Written(b, o.Manifest.Name().String()))
		}
		if err != nil {
			t.Fatal(err)
		}
		for i := o.Manifest.FirstIndex; i <= o.Manifest.Index; i++ {
			if writes[i]++; writes[i] > 2 {
				t.Fatalf("entry %d was written %d times, want at most twice", i, writes[i])
			}
		}
		end = LinkOf(o.Manifest)
	}
	if got, err := s.read(start); err != nil || len(got) != MaxPieces+40 {
		t.Errorf("got %d entries and %v, want %d", len(got), err, MaxPieces+40)
	}
	if objects, err := s.List(t.Context(), "c/log/"); err != nil || len(objects) > 40 {
		t.Errorf("got %d archives and %v, want at most 40", len(objects), err)
	}
}

// hide replaces an object with a symbolic link to itself, which even root cannot read.
func (s *testBucket) hide(n archive.Name) {
	s.t.Helper()
	n.ClusterID, n.Timeline = "c", archive.Timeline0
	path := filepath.Join(s.String(), n.String())
	if err := os.Remove(path); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Symlink(filepath.Base(path), path); err != nil {
		s.t.Fatal(err)
	}
}

func TestPlanSkipsUnreadableBackup(t *testing.T) {
	for hidden, from := range map[uint64]uint64{10: 20, 20: 10} {
		s := newTestBucket(t)
		s.log(s.log(s.full("c", archive.Timeline0, 10), 20, 1, ""), 30, 1, "")
		s.full("c", archive.Timeline0, 20)
		s.hide(archive.Name{Kind: archive.Full, Index: hidden})
		for _, target := range []Target{{}, {Time: at(25)}} {
			p, err := MakePlan(t.Context(), s, Request{Target: target}, archive.Keys{})
			if err != nil || p.Full.Index != from || p.Covers.To.Index != 30 || (p.Skipped != nil) != (hidden > from) {
				t.Errorf("without backup %d, to %s: got %+v and %v, want a plan from %d", hidden, target, p, err, from)
			}
		}
	}
}

func TestSoundBisectsLongRun(t *testing.T) {
	s := newTestBucket(t)
	end := s.full("c", archive.Timeline0, 1)
	for i := uint64(2); i <= 70; i++ {
		if end = s.log(end, i, 1, ""); i > 5 {
			s.hide(archive.Name{Kind: archive.Log, First: i, Index: i})
		}
	}
	lines, err := List(t.Context(), s, "c")
	if err != nil {
		t.Fatal(err)
	}
	sound, spoilt, err := lines[0].Sound(t.Context(), s, archive.Keys{})
	if reach, _ := sound.Reach(1); err != nil || reach != 5 || len(spoilt) != probesInTurn+1 {
		t.Errorf("got the end %d after %d failed reads and %v, want 5 after %d", reach, len(spoilt), err, probesInTurn+1)
	}
}
