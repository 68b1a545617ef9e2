package wal

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

const (
	blockSize = 4096
	// smallRecord is the size on disk of the smallest Raft entry.
	smallRecord = 64
)

// appendSmall appends n entries, one per batch.
func appendSmall(t *testing.T, l *Log, n int) {
	t.Helper()
	for range n {
		must(t, l.Append(l.Last()+1, 1, func(_ int, b []byte) []byte { return append(b, "thirty-two bytes of entry data.."...) }))
	}
}

func zeroSecondBlock(t *testing.T, dir string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, segmentName(1)), os.O_RDWR, 0)
	must(t, err)
	_, err = f.WriteAt(make([]byte, blockSize), blockSize)
	must(t, errors.Join(err, f.Close()))
}

func TestDamagedLastBlockAfterCleanClose(t *testing.T) {
	dir := t.TempDir()
	l, err := Create(dir)
	must(t, err)
	appendSmall(t, l, 100)
	must(t, l.Close())
	zeroSecondBlock(t, dir)
	for range 2 { // a failed Open must not erase the evidence
		if _, err := Open(dir); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("Open: %v, want ErrCorrupt", err)
		}
	}
	l, err = OpenReadOnly(dir)
	if !errors.Is(err, ErrCorrupt) || l.Last() != 63 {
		t.Fatalf("OpenReadOnly: %v, want ErrCorrupt and the 63 entries before the damage", err)
	}
	must(t, l.Close())
}

// TestDamagedLastBlockAfterCrash verifies the bound in docs/GUARANTEES.md: exactly the appends that overlap the block are lost.
func TestDamagedLastBlockAfterCrash(t *testing.T) {
	const written = (2*blockSize - headerSize) / smallRecord
	dir := t.TempDir()
	l, err := Create(dir)
	must(t, err)
	appendSmall(t, l, written)
	must(t, l.closeFiles())
	zeroSecondBlock(t, dir)
	l, err = Open(dir)
	must(t, err)
	if lost := written - l.Last(); lost != blockSize/smallRecord {
		t.Errorf("lost %d appends, want %d", lost, blockSize/smallRecord)
	}
	must(t, l.Close())
}

// TestOpenWithoutCurrentEndMarker covers logs last written by a version without markers, and damage to the marker itself.
func TestOpenWithoutCurrentEndMarker(t *testing.T) {
	for name, change := range map[string]func(path string) error{
		"missing": os.Remove,
		"stale": func(path string) error {
			return os.WriteFile(path, endMarker{1, headerSize + smallRecord}.encode(), 0o600)
		},
		"damaged": func(path string) error { return os.WriteFile(path, []byte("twenty damaged bytes"), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l, err := Create(dir)
			must(t, err)
			appendSmall(t, l, 70)
			must(t, l.Close())
			must(t, change(filepath.Join(dir, endMarkerName)))
			if l, err = Open(dir); err != nil || l.Last() != 70 {
				t.Fatalf("Open: %v, want all entries", err)
			}
			must(t, l.Close())
			zeroSecondBlock(t, dir)
			if _, err := Open(dir); !errors.Is(err, ErrCorrupt) {
				t.Errorf("Close did not renew the marker: Open returned %v", err)
			}
		})
	}
}

func TestEndMarkerRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		m := endMarker{r.Uint64(), r.Int64()}
		b := m.encode()
		if got := decodeEndMarker(b); got != m {
			t.Fatalf("decoded %v, want %v", got, m)
		}
		b[r.IntN(len(b))] ^= 1 << r.IntN(8)
		if got := decodeEndMarker(b); got != (endMarker{}) {
			t.Fatalf("decoded %v from a damaged marker", got)
		}
	}
}
