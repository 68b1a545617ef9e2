package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

// text returns the contents of version v of an entry.
func text(index uint64, v byte) []byte {
	return append(fmt.Appendf(nil, "entry %d ", index), bytes.Repeat([]byte{v}, int(v)*20)...)
}

// model is a simple in-memory model of a log.
type model struct {
	first    uint64
	versions []byte
}

func (m *model) next() uint64 { return m.first + uint64(len(m.versions)) }

func (m *model) compare(l *Log) error {
	first, last := l.First(), l.Last()
	if len(m.versions) == 0 {
		if first != 0 || last != 0 {
			return fmt.Errorf("there are entries %d to %d, want none", first, last)
		}
		return nil
	}
	if first != m.first || last != m.next()-1 {
		return fmt.Errorf("there are entries %d to %d, want %d to %d", first, last, m.first, m.next()-1)
	}
	for i, v := range m.versions {
		index := m.first + uint64(i)
		got, err := l.Read(index)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, text(index, v)) {
			return fmt.Errorf("entry %d is %.20q…, want version %d", index, got, v)
		}
	}
	return nil
}

// change draws a random change and applies it to both m and l.
func (m *model) change(t *rapid.T, l *Log) error {
	kind := rapid.SampledFrom([]string{"append", "append", "append", "append", "replace", "front", "front", "back", "clear", "seal"}).Draw(t, "change")
	switch n := len(m.versions); {
	case kind == "seal":
		return l.Seal()
	case kind == "append" || n == 0:
		if n == 0 {
			m.first = rapid.Uint64Range(1, 500).Draw(t, "first")
		}
		return m.write(t, l, m.next())
	case kind == "replace":
		return m.write(t, l, rapid.Uint64Range(m.first, m.next()-1).Draw(t, "at"))
	case kind == "front" && n > 1:
		to := rapid.Uint64Range(m.first, m.next()-2).Draw(t, "to")
		m.versions, m.first = m.versions[to+1-m.first:], to+1
		return l.DeleteFront(to)
	case kind == "back" && n > 1:
		from := rapid.Uint64Range(m.first+1, m.next()-1).Draw(t, "from")
		m.versions = m.versions[:from-m.first]
		return l.DeleteBack(from)
	case kind == "clear" && rapid.IntRange(0, 4).Draw(t, "really") == 0:
		m.versions = nil
		return l.DeleteBack(l.First())
	}
	return nil
}

func (m *model) write(t *rapid.T, l *Log, from uint64) error {
	versions := rapid.SliceOfN(rapid.Byte(), 1, 4).Draw(t, "versions")
	for i, v := range versions {
		if at := from - m.first + uint64(i); at < uint64(len(m.versions)) {
			m.versions[at] = v
		} else {
			m.versions = append(m.versions, v)
		}
	}
	return l.Append(from, len(versions), func(i int, b []byte) []byte { return append(b, text(from+uint64(i), versions[i])...) })
}

// inDir runs fn with a directory that doesn't exist yet.
func inDir(t *rapid.T, fn func(dir string) error) {
	parent, err := os.MkdirTemp("", "rowlock-wal")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(parent)
	if err := fn(filepath.Join(parent, "log")); err != nil {
		t.Fatal(err)
	}
}

// TestModel changes and reopens a log at random, and compares it with the model after each step. The segments are small, so that many are
// created and removed.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		inDir(t, func(dir string) error {
			l, err := create(dir, 20<<10, 4<<10)
			if err != nil {
				return err
			}
			m := &model{}
			for range rapid.IntRange(1, 60).Draw(t, "changes") {
				l.targetSize, l.growStep = 20<<10, 4<<10
				if rapid.IntRange(0, 9).Draw(t, "open") == 0 {
					if err := l.Close(); err != nil {
						return err
					}
					if l, err = Open(dir); err != nil {
						return err
					}
				} else if err := m.change(t, l); err != nil {
					return err
				}
				if err := m.compare(l); err != nil {
					return err
				}
			}
			if err := l.Close(); err != nil {
				return err
			}
			if l, err = Open(dir); err != nil {
				return err
			}
			return errors.Join(m.compare(l), l.Close())
		})
	})
}

// TestDeleteBackOfTheLastBatch deletes exactly the entries of the last append.
func TestDeleteBackOfTheLastBatch(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l, err := create(dir, 20<<10, 4<<10)
	must(t, err)
	for index := uint64(1); index <= 2; index++ {
		must(t, l.Append(index, 1, func(_ int, b []byte) []byte { return append(b, text(index, 0)...) }))
	}
	must(t, l.DeleteBack(2))
	want := &model{first: 1, versions: []byte{0}}
	must(t, errors.Join(want.compare(l), l.Close()))
	l, err = Open(dir)
	must(t, err)
	must(t, errors.Join(want.compare(l), l.Close()))
}

// filled creates a log with several segments, and returns the last index of each batch. It does not close the log cleanly.
func filled(t testing.TB, dir string) (ends []uint64) {
	t.Helper()
	l, err := create(dir, 8<<10, 4<<10)
	must(t, err)
	next := uint64(1)
	for i := range 40 {
		n := 1 + i%3
		must(t, l.Append(next, n, func(i int, b []byte) []byte { return append(b, text(next+uint64(i), byte(next+uint64(i)))...) }))
		next += uint64(n)
		ends = append(ends, next-1)
		must(t, l.finishMaintenance(true)) // make the number of segments independent of timing
	}
	must(t, errors.Join(l.Trim(), l.closeFiles()))
	return ends
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// read opens a log, verifies all its entries, and returns the last index.
func read(dir string) (last uint64, err error) { return readBy(Open, dir) }

func readBy(open func(string) (*Log, error), dir string) (last uint64, err error) {
	l, err := open(dir)
	if l != nil {
		defer func() { err = errors.Join(err, l.Close()) }()
	}
	if err != nil {
		return 0, err
	}
	last = l.Last()
	for i := l.First(); i <= last; i++ {
		got, err := l.Read(i)
		if err != nil {
			return last, err
		}
		if !bytes.Equal(got, text(i, byte(i))) {
			return last, fmt.Errorf("entry %d is %.20q…", i, got)
		}
	}
	return last, nil
}

// newest returns the path of the newest segment.
func newest(t testing.TB, dir string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	must(t, err)
	return names[len(names)-1]
}

// TestTornAppendIsDropped tears the last append at many offsets, with and without the data after the tear. The log must end before that
// append, and accept new ones.
func TestTornAppendIsDropped(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	ends := filled(t, dir)
	whole, before := ends[len(ends)-1], ends[len(ends)-2]
	path := newest(t, dir)
	good, err := os.ReadFile(path)
	must(t, err)
	l, err := OpenReadOnly(dir)
	must(t, err)
	from, to := l.active().lastBatch, l.active().end
	must(t, l.Close())
	for at := from; at < to; at += 24 {
		for _, end := range []int64{at + 8, to} { // lose one word, or everything from it on
			torn := bytes.Clone(good)
			clear(torn[at:end])
			must(t, os.WriteFile(path, torn, 0o600))
			must(t, os.RemoveAll(filepath.Join(dir, endMarkerName))) // written by the previous iteration
			last, err := read(dir)
			if err != nil || last != before && !bytes.Equal(torn, good) {
				t.Fatalf("torn from %d to %d: the last entry is %d, %v; want %d", at, end, last, err, before)
			}
			if last == whole {
				continue
			}
			l, err := Open(dir)
			must(t, err)
			must(t, l.Append(last+1, 1, func(_ int, b []byte) []byte { return append(b, text(last+1, byte(last+1))...) }))
			must(t, l.Close())
			if last, err := read(dir); err != nil || last != before+1 {
				t.Fatalf("torn from %d to %d, and written to: the last entry is %d, %v", at, end, last, err)
			}
		}
	}
}

// TestFlippedBitsAreDetected flips bits throughout the segments. Reading must return the acknowledged entries unchanged, or ErrCorrupt.
// Only after a crash may the last append be missing instead.
func TestFlippedBitsAreDetected(t *testing.T) {
	for _, crashed := range []bool{false, true} {
		t.Run(fmt.Sprintf("crashed=%t", crashed), func(t *testing.T) { testFlippedBitsAreDetected(t, crashed) })
	}
}

func testFlippedBitsAreDetected(t *testing.T, crashed bool) {
	dir := filepath.Join(t.TempDir(), "log")
	ends := filled(t, dir)
	whole, before := ends[len(ends)-1], ends[len(ends)-2]
	if !crashed {
		before = whole
		l, err := Open(dir)
		must(t, err)
		must(t, l.Close())
	}
	l, err := OpenReadOnly(dir)
	must(t, err)
	used := map[string]int64{}
	for _, s := range l.segments {
		used[s.path] = s.end
	}
	must(t, l.Close())
	refused := 0
	for path, end := range used {
		good, err := os.ReadFile(path)
		must(t, err)
		for at := int64(0); at < end; at += 101 {
			bad := bytes.Clone(good)
			bad[at] ^= 1 << (at % 8)
			must(t, os.WriteFile(path, bad, 0o600))
			last, err := readBy(OpenReadOnly, dir) // read-only, to avoid an fsync per flip
			switch {
			case errors.Is(err, ErrCorrupt):
				refused++
			case err != nil, last != whole && last != before:
				t.Fatalf("flip at %d of %s: the last entry is %d, %v", at, path, last, err)
			}
		}
		must(t, os.WriteFile(path, good, 0o600))
	}
	if refused == 0 {
		t.Error("no flip was detected")
	}
}

// TestMissingSegmentIsDetected removes each segment in turn. Open must reject the log unless the segment is the oldest, which looks like a
// deletion at the front.
func TestMissingSegmentIsDetected(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	filled(t, dir)
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	must(t, err)
	if len(names) < 3 {
		t.Fatalf("there are %d segments", len(names))
	}
	for i, path := range names {
		away := filepath.Join(t.TempDir(), "away")
		must(t, os.Rename(path, away))
		l, err := OpenReadOnly(dir)
		if i == 0 && (err != nil || l.First() == 1) || i > 0 && !errors.Is(err, ErrCorrupt) {
			t.Errorf("without %s: %v", path, err)
		}
		if l != nil {
			must(t, l.Close())
		}
		must(t, os.Rename(away, path))
	}
	if _, err := Open(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no log: got %v, want fs.ErrNotExist", err)
	}
}

// TestTruncatedSegmentIsRejected checks that truncation is reported as corruption, because a power failure cannot cause it.
func TestTruncatedSegmentIsRejected(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	filled(t, dir)
	path := newest(t, dir)
	for _, size := range []int64{0, 20, 40, 4000} {
		must(t, os.Truncate(path, size))
		if _, err := Open(dir); !errors.Is(err, ErrCorrupt) {
			t.Errorf("cut to %d bytes: got %v, want ErrCorrupt", size, err)
		}
	}
}

// TestUnusedSegmentIsDiscarded opens a log whose process crashed after preparing a segment and before sealing the previous one.
func TestUnusedSegmentIsDiscarded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	ends := filled(t, dir)
	l, err := Open(dir)
	must(t, err)
	must(t, errors.Join(l.waitForNextSegment(), l.closeFiles()))
	if last, err := read(dir); err != nil || last != ends[len(ends)-1] {
		t.Errorf("the last entry is %d, %v", last, err)
	}
}

// TestSegmentFilesAreRecycled appends and deletes many entries. The number of files must stay small, and the old contents of a recycled
// file must not reappear.
func TestSegmentFilesAreRecycled(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "log")
	l, err := create(dir, 8<<10, 4<<10)
	must(t, err)
	for i := uint64(1); i <= 500; i++ {
		must(t, l.Append(i, 1, func(_ int, b []byte) []byte { return append(b, text(i, byte(i))...) }))
		if i > 5 {
			must(t, l.DeleteFront(i-5))
		}
		if i%10 == 0 {
			must(t, l.finishMaintenance(true)) // make the number of segments independent of timing
		}
	}
	for l.maintenance != nil || len(l.obsolete) > 0 {
		must(t, l.finishMaintenance(true))
		l.startMaintenance(false)
	}
	files := func() int { names, err := os.ReadDir(dir); must(t, err); return len(names) }
	// Plus the prepared segment and the spare file.
	if n, needed := files(), len(l.segments); n > needed+2 || needed > 5 || l.active().number < 20 {
		t.Errorf("there are %d files for %d segments, and %d were begun", n, needed, l.active().number)
	}
	must(t, l.Trim())
	if n := files(); n != len(l.segments) {
		t.Errorf("trimmed, there are %d files for %d segments", n, len(l.segments))
	}
	must(t, l.Close())
	if last, err := read(dir); err != nil || last != 500 {
		t.Errorf("the last entry is %d, %v", last, err)
	}
}
