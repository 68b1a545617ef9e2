package store

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/store/pages"
)

// converted returns test options that request the given kind of log.
func converted(dir string, kind LogKind) Options {
	o := testOptions(dir)
	o.LogKind = kind
	return o
}

// TestLogConversionModel changes a log at random and reopens it as a random kind. Its contents must match the model.
func TestLogConversionModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "rowlock-store") //nolint:usetesting // each check has one of its own
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		s, err := Open(testOptions(dir))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.Close() }()
		m := &logModel{version: map[uint64]byte{}}
		for range rapid.IntRange(1, 5).Draw(t, "starts") {
			kind := rapid.SampledFrom(append(LogKinds(), "")).Draw(t, "kind")
			l, err := OpenLog(converted(dir, kind))
			if err != nil {
				t.Fatal(err)
			}
			if kind != "" && l.Kind() != kind {
				t.Fatalf("the log is of kind %s, want %s", l.Kind(), kind)
			}
			if err := m.compare(l); err != nil {
				t.Fatal(err)
			}
			for range rapid.IntRange(0, 12).Draw(t, "changes") {
				if err := m.change(t, l); err != nil {
					t.Fatal(err)
				}
			}
			if size := l.Bytes(); size == 0 != (m.last == 0) {
				t.Fatalf("%d bytes", size)
			}
			if err := errors.Join(m.compare(l), l.Close()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestConversionKeepsNewKeys checks that a key that was first set after one conversion survives the next one.
func TestConversionKeepsNewKeys(t *testing.T) {
	dir := t.TempDir()
	openTest(t, dir)
	m := &logModel{version: map[uint64]byte{}}
	reopen := func(kind LogKind, change func(l *LogStore) error) {
		t.Helper()
		l, err := OpenLog(converted(dir, kind))
		must(t, err)
		must(t, errors.Join(m.compare(l), change(l), l.Close()))
	}
	reopen(LogWAL, func(l *LogStore) error {
		return errors.Join(m.write(l, 1, 0, 0), m.truncate(l, 1), m.write(l, 2, 140, 0))
	})
	reopen(LogBolt, func(l *LogStore) error { return errors.Join(m.compact(l, 2), m.vote(l)) })
	reopen(LogWAL, m.vote)
	reopen(LogBolt, m.compare)
}

// sampleLog creates a log of the given kind with entries 5 to 64 and a current term.
func sampleLog(t *testing.T, dir string, kind LogKind) {
	t.Helper()
	l := newLogIn(t, dir, kind)
	for i := uint64(5); i < 65; i += 4 {
		must(t, l.StoreLogs([]*raft.Log{entry(i, 100), entry(i+1, 40<<10), entry(i+2, 0), entry(i+3, 7)}))
	}
	must(t, l.SetUint64(keyTerm, 7))
	must(t, l.Close())
}

func compareSample(t *testing.T, l *LogStore) {
	t.Helper()
	first, err := l.FirstIndex()
	must(t, err)
	last, err := l.LastIndex()
	must(t, err)
	if first != 5 || last != 64 {
		t.Fatalf("there are entries %d to %d", first, last)
	}
	for i := first; i <= last; i++ {
		var got raft.Log
		must(t, l.GetLog(i, &got))
		if !sameEntry(&got, entry(i, len(got.Data))) {
			t.Fatalf("entry %d is %+v", i, got)
		}
	}
	if n, err := l.GetUint64(keyTerm); n != 7 || err != nil {
		t.Fatalf("term is %d, %v", n, err)
	}
}

// TestConversionSurvivesKill kills a process that converts its log back and forth. The log must be intact each time, with no leftover
// segments.
func TestConversionSurvivesKill(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, dir)
	sampleLog(t, dir, LogBolt)
	must(t, s.Close())
	rounds := 30
	if !suite.Long() {
		rounds = 8
	}
	for round := range rounds {
		c := startChild(t, "convert", dir)
		for range 1 + round%3 {
			c.line(t)
		}
		c.kill(t)
		s := openTest(t, dir)
		l := openLogTest(t, dir)
		compareSample(t, l)
		must(t, errors.Join(l.Close(), s.Close()))
		if _, err := os.Stat(Dir(dir).Segments()); (err == nil) != (l.Kind() == LogWAL) {
			t.Errorf("a log of kind %s, and its segments: %v", l.Kind(), err)
		}
	}
}

// convertForever converts the log back and forth until the process is killed.
func convertForever(dir string) error {
	s, err := Open(testOptions(dir))
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }()
	for i := 0; ; i++ {
		l, err := OpenLog(converted(dir, LogKinds()[i%2]))
		if err != nil {
			return err
		}
		if err := l.Close(); err != nil {
			return err
		}
		if _, err := os.Stdout.WriteString("converted\n"); err != nil {
			return err
		}
	}
}

// TestConversionIsLoggedAfterItSucceeds makes a conversion fail by removing the directory for its temporary files, and then retries it.
func TestConversionIsLoggedAfterItSucceeds(t *testing.T) {
	dir := t.TempDir()
	openTest(t, dir)
	sampleLog(t, dir, LogWAL)
	var log strings.Builder
	o := converted(dir, LogBolt)
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	must(t, os.RemoveAll(Dir(dir).Incoming()))
	if _, err := OpenLog(o); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("got %v, want fs.ErrNotExist", err)
	}
	if got := log.String(); !strings.Contains(got, "converting the raft log") || strings.Contains(got, "converted") {
		t.Errorf("a failed conversion logged %q, want only its start", got)
	}
	must(t, os.Mkdir(Dir(dir).Incoming(), 0o700))
	l, err := OpenLog(o)
	must(t, err)
	must(t, l.Close())
	if got := log.String(); !strings.Contains(got, "converted the raft log") {
		t.Errorf("a successful conversion logged %q, want its end", got)
	}
}

// TestFullDiskConversion checks that a log keeps its kind and stays usable if there is no space to convert it.
func TestFullDiskConversion(t *testing.T) {
	suite.System(t)
	eachKind(t, func(t *testing.T, kind LogKind) {
		dir, _ := disktest.Small(t, 8<<20)
		openTest(t, dir)
		sampleLog(t, dir, kind)
		remove := fillDisk(t, dir)
		other := LogKinds()[0]
		if other == kind {
			other = LogKinds()[1]
		}
		l, err := OpenLog(converted(dir, other))
		must(t, err)
		compareSample(t, l)
		if l.Kind() != kind {
			t.Errorf("the log was converted on a full disk")
		}
		must(t, l.Close())
		remove()
		l, err = OpenLog(converted(dir, other))
		must(t, err)
		compareSample(t, l)
		if l.Kind() != other {
			t.Errorf("the log was not converted although there was free space")
		}
		must(t, l.Close())
	})
}

// TestEarlierVersionRefusesSegments reads the raft.db of a segmented log as a version without segments would. That version must find an
// unknown bucket whose name tells the operator what to do.
func TestEarlierVersionRefusesSegments(t *testing.T) {
	dir := t.TempDir()
	openTest(t, dir)
	sampleLog(t, dir, LogWAL)
	v := &earlierWalk{}
	must(t, pages.Check(Dir(dir).Log(), v))
	if !strings.Contains(v.unknown, "start a newer version of rowlock") {
		t.Errorf("the unknown bucket is %q", v.unknown)
	}
}

type earlierWalk struct{ unknown string }

func (w *earlierWalk) Bucket(name string) (int, error) {
	if name != bucketLogs && name != bucketConf {
		w.unknown = name
	}
	return 0, nil
}

func (w *earlierWalk) Leaf(string, []byte, []byte, int) error { return nil }

// TestPartlyMissingLogIsRejected removes either raft.db or the segments. The rest must not be opened as an empty log.
func TestPartlyMissingLogIsRejected(t *testing.T) {
	for _, path := range []func(Dir) string{Dir.Log, Dir.Segments} {
		dir := t.TempDir()
		openTest(t, dir)
		sampleLog(t, dir, LogWAL)
		must(t, os.RemoveAll(path(Dir(dir))))
		if _, err := OpenLog(testOptions(dir)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("without %s: got %v, want ErrCorrupt", path(Dir(dir)), err)
		}
	}
}

// TestUnfinishedLog opens a directory whose first start crashed after creating the segments and before creating the log's main file.
// The log must be empty, and must keep what is written to it.
func TestUnfinishedLog(t *testing.T) {
	dir := t.TempDir()
	openTest(t, dir)
	must(t, createLog(Dir(dir), LogWAL))
	must(t, os.Remove(Dir(dir).Log()))
	m := &logModel{version: map[uint64]byte{}}
	for index := uint64(1); index <= 2; index++ {
		l, err := OpenLog(converted(dir, LogWAL))
		must(t, err)
		if l.Kind() != LogWAL {
			t.Errorf("the log is of kind %s, want %s", l.Kind(), LogWAL)
		}
		must(t, errors.Join(m.compare(l), m.write(l, index, 7), m.vote(l), l.Close()))
	}
}

// TestVacuumRemovesUnusedSegments checks that a vacuum of a segmented log keeps only the segment that has an entry. It counts files,
// because the size of a segment depends on how soon the next one is ready.
func TestVacuumRemovesUnusedSegments(t *testing.T) {
	const entries = 400 // 78 MiB; a segment stops growing at 64 MiB
	l, dir := newLog(t, LogWAL)
	for i := uint64(1); i <= entries; i++ {
		must(t, l.StoreLog(entry(i, 200<<10)))
	}
	fullSize := int64(l.FileBytes())
	must(t, l.DeleteRange(1, entries-1))

	r, err := l.Vacuum(context.Background(), VacuumOptions{})
	must(t, err)

	if r.After >= fullSize || r.After != int64(l.FileBytes()) {
		t.Errorf("the vacuum reports %d bytes; the files had %d and have %d", r.After, fullSize, l.FileBytes())
	}
	segments, err := filepath.Glob(filepath.Join(Dir(dir).Segments(), "*.wal"))
	must(t, err)
	if len(segments) != 1 {
		t.Errorf("got the segments %q, want one", segments)
	}
	if _, err := os.Stat(filepath.Join(Dir(dir).Segments(), "spare")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the spare file: got %v, want fs.ErrNotExist", err)
	}
	var got raft.Log
	must(t, l.GetLog(entries, &got))
}

// TestVotesAreWrittenTwice damages each meta page of a segmented log's raft.db in turn. The latest term must survive.
func TestVotesAreWrittenTwice(t *testing.T) {
	dir := t.TempDir()
	openTest(t, dir)
	sampleLog(t, dir, LogWAL)
	path := Dir(dir).Log()
	good, err := os.ReadFile(path)
	must(t, err)
	for page := range 2 {
		bad := bytes.Clone(good)
		bad[page*layoutOf(t, path).pageSize+16+40] ^= 1
		must(t, os.WriteFile(path, bad, 0o600))
		l, err := OpenLog(testOptions(dir))
		must(t, err)
		if n, err := l.GetUint64(keyTerm); n != 7 || err != nil {
			t.Errorf("with meta page %d damaged the term is %d, %v", page, n, err)
		}
		must(t, l.Close())
		must(t, os.WriteFile(path, good, 0o600))
	}
}

// TestValuesAreWrittenTogether checks that the values of a vote replace raft.db at once, and are written in place if no copy can be made.
func TestValuesAreWrittenTogether(t *testing.T) {
	l, dir := newLog(t, LogWAL)
	for i, copies := range []bool{true, false, true} {
		must(t, os.MkdirAll(Dir(dir).Incoming(), 0o700))
		must(t, l.SetUint64(keyTerm, 1))
		if !copies {
			must(t, os.Remove(Dir(dir).Incoming()))
		}
		before, err := os.Stat(Dir(dir).Log())
		must(t, err)
		values := []LogValue{{[]byte("a"), []byte{byte(i)}}, {[]byte("b"), []byte{byte(i), 1}}}
		must(t, l.SetAll(values...))
		if after, err := os.Stat(Dir(dir).Log()); err != nil || os.SameFile(before, after) == copies {
			t.Errorf("write %d: want a new file: %t; error %v", i, copies, err)
		}
		must(t, l.Close())
		l = openLogTest(t, dir)
		for _, v := range values {
			if got, err := l.Get(v.Key); !bytes.Equal(got, v.Value) || err != nil {
				t.Errorf("write %d: %s is %v, %v; want %v", i, v.Key, got, err, v.Value)
			}
		}
	}
}
