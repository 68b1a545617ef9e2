package wal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// TestOpenSyncsUnsyncedSeal simulates a kill between the write and the sync of a seal, reopens the log, and cuts the power after the next
// append. The seal and the entry after it must both survive.
func TestOpenSyncsUnsyncedSeal(t *testing.T) {
	suite.System(t)
	disk := disktest.New(t, 64<<20)
	dir := filepath.Join(disk.Dir, "log")
	l, err := create(dir, 8<<10, 4<<10)
	must(t, err)
	next := uint64(1)
	write := func(l *Log) {
		must(t, l.Append(next, 1, func(_ int, b []byte) []byte { return append(b, text(next, byte(next))...) }))
		next++
	}
	for l.active().end < l.targetSize/2 {
		write(l)
	}
	// Do what roll does, except for the last fsync.
	must(t, l.waitForNextSegment())
	must(t, l.prepared.writeHeader(&l.ops, l.next()))
	w := &batch{}
	w.record(kindSeal, l.next(), nil)
	w.finish(l.active())
	must(t, errors.Join(l.ops.write(l.active(), w.bytes, l.active().end), l.closeFiles()))

	l, err = Open(dir)
	must(t, err)
	write(l)
	must(t, l.closeFiles())
	disk.CutPower(t)
	disk.Remount(t)
	if last, err := read(dir); err != nil || last != next-1 {
		t.Errorf("the last entry is %d, %v; want %d", last, err, next-1)
	}
}

// TestCrashWhileRemovingSegments opens a log whose process crashed after removing the first of two obsolete segments.
func TestCrashWhileRemovingSegments(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l, err := create(dir, 8<<10, 4<<10)
	must(t, err)
	next := uint64(1)
	write := func() {
		must(t, l.Append(next, 1, func(_ int, b []byte) []byte { return append(b, text(next, byte(next))...) }))
		next++
	}
	for l.active().number == 1 {
		write()
	}
	second := next - 1
	for range 3 {
		write()
	}
	must(t, errors.Join(l.DeleteBack(second), l.waitForNextSegment(), l.roll()))
	for next = second; next < second+3; { // these go in the third segment
		write()
	}
	must(t, l.closeFiles())
	must(t, os.Rename(filepath.Join(dir, segmentName(1)), filepath.Join(dir, spareName))) // the first step after DeleteFront(second-1)
	if last, err := read(dir); err != nil || last != next-1 {
		t.Errorf("the last entry is %d, %v; want %d", last, err, next-1)
	}
}

// TestTwoTornAppendsDoNotCombine tears an append, and then tears the next one, which has different entries of the same sizes. The remains
// of the first must not complete the second.
func TestTwoTornAppendsDoNotCombine(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l, err := create(dir, 64<<10, 64<<10)
	must(t, err)
	write := func(l *Log, from uint64, text string) {
		must(t, l.Append(from, 2, func(_ int, b []byte) []byte { return append(b, bytes.Repeat([]byte(text), 5000)...) }))
	}
	write(l, 1, "a")
	path, begin := filepath.Join(dir, segmentName(1)), l.active().end
	half := begin + (l.active().end-headerSize)/2 // offset of the second entry of the next append
	contents := func() []byte { b, err := os.ReadFile(path); must(t, err); return b }
	before := contents()
	write(l, 3, "b")
	must(t, l.closeFiles())
	must(t, os.WriteFile(path, append(before[:half:half], contents()[half:]...), 0o600)) // only the second half reached the disk

	l, err = Open(dir)
	must(t, err)
	if l.Last() != 2 {
		t.Fatalf("the last entry is %d, want 2", l.Last())
	}
	before = contents()
	write(l, 3, "c")
	must(t, l.closeFiles())
	must(t, os.WriteFile(path, append(contents()[:half:half], before[half:]...), 0o600)) // only the first half reached the disk

	l, err = Open(dir)
	must(t, err)
	if l.Last() != 2 {
		b, err := l.Read(4)
		t.Errorf("the last entry is %d, %.1q, %v; want 2", l.Last(), b, err)
	}
	must(t, l.Close())
}
