package wal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestMissingActiveSegmentIsDetected leaves only the prepared segment of a log that crashed, which
// must not be taken for an empty log.
func TestMissingActiveSegmentIsDetected(t *testing.T) {
	for name, rolling := range map[string]bool{"prepared": false, "about to be used": true} {
		dir := t.TempDir()
		l, err := Create(dir)
		must(t, err)
		appendSmall(t, l, 3)
		must(t, l.waitForNextSegment())
		if rolling {
			must(t, l.prepared.writeHeader(&l.ops, l.next()))
		}
		must(t, l.closeFiles())
		must(t, os.Remove(filepath.Join(dir, segmentName(1))))
		if _, err := Open(dir); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %v, want ErrCorrupt", name, err)
		}
	}
}

// TestEmptySegmentAloneIsAnEmptyLog reaches the same files without damage, as every version can.
func TestEmptySegmentAloneIsAnEmptyLog(t *testing.T) {
	dir := t.TempDir()
	l, err := Create(dir)
	must(t, err)
	appendSmall(t, l, 3)
	must(t, errors.Join(l.DeleteBack(1), l.Seal(), l.closeFiles()))
	l, err = Open(dir)
	must(t, err)
	must(t, errors.Join(l.Trim(), l.closeFiles()))
	if _, err := os.Stat(filepath.Join(dir, segmentName(1))); err == nil {
		t.Fatal("the first segment still exists")
	}
	l, err = Open(dir)
	must(t, err)
	must(t, l.Close())
}

func TestSegmentTruncatedWhileOpenIsCorrupt(t *testing.T) {
	dir := t.TempDir()
	l, err := Create(dir)
	must(t, err)
	appendSmall(t, l, 3)
	must(t, os.Truncate(newest(t, dir), headerSize+smallRecord))
	if _, err := l.Read(3); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v, want ErrCorrupt", err)
	}
	must(t, l.closeFiles())
}
