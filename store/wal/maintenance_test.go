package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

// writeOne appends one entry to the log.
func writeOne(l *Log) error {
	next := l.Last() + 1
	return l.Append(next, 1, func(_ int, b []byte) []byte { return append(b, text(next, byte(next))...) })
}

// TestAppendDoesNotWaitForMaintenance counts the disk operations of each append while segments are created and removed. An append must take
// one write and one sync, or three of each when it switches segments. It must never grow, create or remove a file.
func TestAppendDoesNotWaitForMaintenance(t *testing.T) {
	l, err := create(filepath.Join(t.TempDir(), "log"), 16<<10, 8<<10)
	must(t, err)
	steps := map[string]int{}
	l.ops.before = func(step string) { steps[step]++ }
	begun := uint64(1)
	for range 120 {
		clear(steps)
		must(t, writeOne(l))
		want := 1
		if l.active().number > begun {
			begun, want = l.active().number, 3
		}
		if last := l.Last(); last > 10 {
			must(t, l.DeleteFront(last-10))
		}
		if steps["write"] != want || steps["sync"] != want || len(steps) != 2 {
			t.Errorf("the write of entry %d in segment %d waited for %v, want %d writes and syncs", l.Last(), begun, steps, want)
		}
		must(t, l.finishMaintenance(true)) // simulate a disk that keeps up with the appends
	}
	if begun < 5 {
		t.Errorf("only %d segments were begun", begun)
	}
	must(t, l.Close())
}

// TestKillAtAnyStep copies the log's directory before each disk operation of the writer and of background maintenance, and opens the copy
// as if the process had been killed. All acknowledged entries must be present.
func TestKillAtAnyStep(t *testing.T) {
	suite.System(t)
	memory, _ := disktest.Small(t, 64<<20) // a kill loses no writes, synced or not
	dir, died := filepath.Join(memory, "log"), filepath.Join(memory, "died")
	l, err := create(dir, 8<<10, 4<<10)
	must(t, err)
	deleted, checks := uint64(0), 0
	check := func(acknowledged, until uint64) {
		checks++
		must(t, errors.Join(os.RemoveAll(died), os.CopyFS(died, os.DirFS(dir))))
		left, err := Open(died)
		must(t, err)
		if first, last := left.First(), left.Last(); last < acknowledged || last > until || first > deleted+1 {
			t.Errorf("there are entries %d to %d, want %d to %d", first, last, deleted+1, acknowledged)
		}
		must(t, left.closeFiles())
		if _, err := readBy(OpenReadOnly, died); err != nil {
			t.Error(err)
		}
	}
	must(t, writeOne(l))
	asks, goes := make(chan bool), make(chan bool)
	l.ops.before = func(string) { check(l.Last(), l.Last()+1) }
	l.backgroundOps.before = func(string) { asks <- true; <-goes }
	var waits bool
	step := func() { // lets background maintenance run one more disk operation
		if waits {
			goes <- true
		}
		select {
		case waits = <-asks:
		case c := <-l.maintenance:
			l.maintenance <- c
			waits = false
		}
	}
	for i := range 45 {
		must(t, writeOne(l))
		if last := l.Last(); i%4 == 0 && last > 8 {
			deleted = last - 8
			must(t, l.DeleteFront(deleted))
		}
		if l.maintenance != nil && len(l.maintenance) == 0 {
			step()
			check(l.Last(), l.Last())
		}
	}
	if l.active().number < 3 || checks < 80 {
		t.Errorf("there were %d checks in %d segments", checks, l.active().number)
	}
	for waits {
		step()
	}
	l.backgroundOps.before = nil
	must(t, l.Close())
}

// TestSegmentGrowsWhileNextIsLate blocks background maintenance. Appends must continue in the active segment, and switch to the next one
// once it is ready.
func TestSegmentGrowsWhileNextIsLate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l, err := create(dir, 16<<10, 8<<10)
	must(t, err)
	held := make(chan bool)
	l.backgroundOps.before = func(string) { <-held }
	for l.active().number == 1 && l.active().end < 2*l.targetSize {
		must(t, writeOne(l))
	}
	if l.active().number != 1 {
		t.Errorf("segment %d was begun", l.active().number)
	}
	close(held)
	must(t, l.finishMaintenance(true))
	for l.active().number == 1 {
		must(t, writeOne(l))
	}
	must(t, writeOne(l))
	last := l.Last()
	must(t, l.Close())
	if got, err := read(dir); err != nil || got != last {
		t.Errorf("the last entry is %d, %v; want %d", got, err, last)
	}
}

// TestFullDisk fills the disk before the next segment is prepared. Appends must succeed while they fit in the active segment, then fail
// without changing the log, and resume when there is space.
func TestFullDisk(t *testing.T) {
	suite.System(t)
	const size = 8 << 20
	dir, resize := disktest.Small(t, size)
	path := filepath.Join(dir, "log")
	l, err := create(path, 256<<10, 64<<10)
	must(t, err)
	for l.active().number < 3 {
		must(t, errors.Join(writeOne(l), l.finishMaintenance(true)))
	}
	must(t, l.Trim())
	free, _, err := disk.Space(dir)
	must(t, err)
	resize(size - int(free))
	room := l.active().size
	for err == nil {
		if err = writeOne(l); err == nil {
			err = l.finishMaintenance(true)
		}
	}
	if !errors.Is(err, disk.ErrNoSpace) || l.active().size != room || l.active().fits(8<<10) {
		t.Errorf("of %d bytes %d are written: %v", room, l.active().end, err)
	}
	last := l.Last()
	resize(size)
	for l.active().number == 3 {
		must(t, errors.Join(writeOne(l), l.finishMaintenance(true)))
	}
	if l.Last() <= last {
		t.Errorf("the last entry is %d, and was %d", l.Last(), last)
	}
	last = l.Last()
	must(t, l.Close())
	if got, err := read(path); err != nil || got != last {
		t.Errorf("the last entry is %d, %v; want %d", got, err, last)
	}
}

// TestFullDirectory fills the disk until the log's directory cannot hold another directory entry. Appends must succeed while they fit in
// the active segment, and resume once the spare file can be renamed to become the next segment.
func TestFullDirectory(t *testing.T) {
	suite.System(t)
	dir := filepath.Join(disktest.New(t, 8<<20).Dir, "log")
	l, err := create(dir, 16<<10, 8<<10)
	must(t, err)
	for l.prepared != nil || !l.hasSpare { // until the next segment only needs a rename of the spare file
		must(t, writeOne(l))
		if last := l.Last(); last > 10 {
			must(t, l.DeleteFront(last-10))
		}
		must(t, l.finishMaintenance(true))
	}
	ballast := filepath.Join(dir, "ballast")
	f, err := os.Create(ballast)
	must(t, err)
	for err == nil {
		_, err = f.Write(make([]byte, 1<<10))
	}
	must(t, f.Close())
	var names []string
	for _, form := range []string{"%020d", "%05d"} { // the lengths of a segment's name and of the spare file's
		for err = nil; err == nil; {
			names = append(names, filepath.Join(dir, fmt.Sprintf(form, len(names))))
			err = os.Link(ballast, names[len(names)-1])
		}
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	number, last := l.active().number, l.Last()
	for err = nil; err == nil; {
		if err = writeOne(l); err == nil {
			err = l.finishMaintenance(true)
		}
	}
	if !errors.Is(err, disk.ErrNoSpace) || l.Last() == last || l.active().number != number {
		t.Errorf("entries %d to %d were written, in segments %d to %d: %v", last+1, l.Last(), number, l.active().number, err)
	}
	for _, name := range append(names, ballast) {
		_ = os.Remove(name)
	}
	for l.active().number == number {
		must(t, errors.Join(writeOne(l), l.finishMaintenance(true)))
	}
	last = l.Last()
	must(t, l.Close())
	if got, err := read(dir); err != nil || got != last {
		t.Errorf("the last entry is %d, %v; want %d", got, err, last)
	}
}

// TestFailedRemovalLeavesNoGap makes the removal of the first of two obsolete segments fail. The second must not be removed, and both files
// must be closed.
func TestFailedRemovalLeavesNoGap(t *testing.T) {
	c := &segmentMaintenance{ops: &fileOps{}, dir: t.TempDir()}
	for _, number := range []uint64{1, 2} {
		s := &segment{path: filepath.Join(c.dir, segmentName(number))}
		f, err := os.Create(s.path)
		must(t, err)
		s.file, c.obsolete = f, append(c.obsolete, s)
	}
	must(t, os.Remove(c.obsolete[0].path))
	c.run()
	if _, err := os.Stat(c.obsolete[1].path); c.err == nil || err != nil {
		t.Errorf("maintenance returned %v, want an error; stat of the second segment returned %v, want nil", c.err, err)
	}
	for _, s := range c.obsolete {
		if err := s.file.Close(); !errors.Is(err, os.ErrClosed) {
			t.Errorf("%s was left open", s.path)
		}
	}
}
