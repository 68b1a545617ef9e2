package store

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// overwrite writes data into a file in place, as a disk would.
func overwrite(t *testing.T, path string, at int64, data []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt(data, at)
	must(t, errors.Join(err, f.Close()))
}

// flipText flips a bit in each occurrence of text in a file.
func flipText(t *testing.T, path, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	if !bytes.Contains(data, []byte(text)) {
		t.Fatalf("%s does not contain %q", path, text)
	}
	overwrite(t, path, 0, bytes.ReplaceAll(data, []byte(text), append([]byte{text[0] ^ 1}, text[1:]...)))
}

// A scrub and a backup's verification must reject exactly the files that a restore rejects.
func TestScrubAgreesWithTheCheckOfAnImage(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, dir)
	fill(t, s, 3)
	path := Dir(dir).State()
	data, err := os.ReadFile(path)
	must(t, err)
	data = data[:viewSize(t, s)]

	random := rand.New(rand.NewPCG(1, 0))
	copyPath := filepath.Join(dir, "copy.db")
	found := 0
	for tried := 0; tried < 300; {
		at := 2*statePage + random.IntN(len(data)-2*statePage)
		if data[at] == 0 { // mostly padding
			continue
		}
		tried++
		damaged := bytes.Clone(data)
		damaged[at] ^= 1 << random.IntN(8)
		must(t, os.WriteFile(copyPath, damaged, 0o600))
		_, want := PrepareImage(copyPath)

		file, err := os.Open(copyPath)
		must(t, err)
		ofImage := (&Image{file: file}).Verify(t.Context(), ScrubOptions{})
		file.Close()

		overwrite(t, path, int64(at), damaged[at:at+1])
		ofStore := s.Scrub(t.Context(), ScrubOptions{})
		overwrite(t, path, int64(at), data[at:at+1])

		if errors.Is(ofImage, ErrCorrupt) != (want != nil) || errors.Is(ofStore, ErrCorrupt) != (want != nil) {
			t.Fatalf("byte %d: a restore returns %v, a backup %v and a scrub %v", at, want, ofImage, ofStore)
		}
		if want != nil {
			found++
		}
	}
	if found < 50 {
		t.Errorf("only %d flips hit data", found)
	}
	must(t, s.Scrub(t.Context(), ScrubOptions{}))
}

func viewSize(t *testing.T, s *Store) int64 {
	v := viewTest(t, s)
	defer v.Close()
	return v.Size()
}

func TestScrubFindsAFileThatTheNextStartWouldMiss(t *testing.T) {
	for name, damage := range map[string]func(path string, older []byte) error{
		"deleted": func(path string, _ []byte) error { return os.Remove(path) },
		"replaced by an older copy": func(path string, older []byte) error {
			return errors.Join(os.Remove(path), os.WriteFile(path, older, 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := openTest(t, dir)
			m := fill(t, s, 2)
			older, err := os.ReadFile(Dir(dir).State())
			must(t, err)
			must(t, s.Commit(m.sampleCheckpoint(2)))

			must(t, damage(Dir(dir).State(), older))
			if err := s.Scrub(t.Context(), ScrubOptions{}); !errors.Is(err, ErrCorrupt) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// bbolt falls back to the previous commit if the newer meta page is damaged. A read would then hide
// tasks, and a commit would lose them.
func TestLostCommitIsDamage(t *testing.T) {
	dir := t.TempDir()
	var reported error
	options := testOptions(dir)
	options.OnDamage = func(err error) { reported = err }
	s, err := Open(options)
	must(t, err)
	defer s.Close()
	m := fill(t, s, 3)

	v := viewTest(t, s)
	newerMeta := int64(v.tx.ID()%2) * statePage
	v.Close()
	overwrite(t, Dir(dir).State(), newerMeta, make([]byte, 4096))

	if _, err := s.View(); !errors.Is(err, ErrCorrupt) || reported == nil {
		t.Errorf("a view returns %v, and reports %v", err, reported)
	}
	if err := s.Commit(&task.Checkpoint{}, Position{Index: m.position.Index + 1}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a commit returns %v", err)
	}
}

func TestEmptiedStateFileIsReportedAsBroken(t *testing.T) {
	dir := t.TempDir()
	var broken error
	options := testOptions(dir)
	options.OnBroken = func(err error) { broken = err }
	s, err := Open(options) // Close would wait for bbolt's locks for ever
	must(t, err)

	must(t, os.Truncate(Dir(dir).State(), 0))
	if _, err := s.View(); !errors.Is(err, ErrCorrupt) || broken == nil {
		t.Errorf("a view returns %v, and reports %v", err, broken)
	}
}

func TestScrubRunsBesideCommitsAndStopsWhenAsked(t *testing.T) {
	s := openTest(t, t.TempDir())
	m := fill(t, s, 1)
	large := &task.Checkpoint{}
	for id := range task.ID(40) {
		change := task.TaskChange{ID: 1000 + id, Record: []byte("record"), Payload: make([]byte, 100<<10)}
		large.Tasks = append(large.Tasks, change)
	}
	must(t, s.Commit(large, m.position))

	commits := uint64(0)
	must(t, s.Scrub(t.Context(), ScrubOptions{Abort: func() error {
		commits++
		return s.Commit(m.sampleCheckpoint(commits))
	}}))
	if commits < 3 {
		t.Errorf("%d commits ran during the scrub", commits)
	}

	if err := s.Scrub(t.Context(), ScrubOptions{Abort: func() error { return ErrNoSpace }}); !errors.Is(err, ErrNoSpace) {
		t.Errorf("without space: %v", err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := s.Scrub(stopped, ScrubOptions{}); !errors.Is(err, context.Canceled) {
		t.Errorf("after a stop: %v", err)
	}
}

func TestScrubGivesWayToACommitThatMustRemapTheFile(t *testing.T) {
	var ahead atomic.Int64
	options := testOptions(t.TempDir())
	options.Reserve = 8 << 20
	options.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	s, err := Open(options)
	must(t, err)
	defer s.Close()
	grow := func(first task.ID) error {
		large := &task.Checkpoint{}
		for id := range task.ID(6) {
			large.Tasks = append(large.Tasks, task.TaskChange{ID: first + id, Record: []byte("record"), Payload: make([]byte, 1<<20)})
		}
		return s.Commit(large, Position{Index: uint64(first)})
	}
	must(t, grow(100))

	committed := make(chan error, 1)
	err = s.Scrub(t.Context(), ScrubOptions{Abort: sync.OnceValue(func() error {
		go func() { committed <- grow(200) }()
		eventually.True(t, "the commit begins", func() bool { return s.commitBegan.Load() != nil })
		ahead.Add(int64(2 * time.Second))
		return nil
	})})
	if !errors.Is(err, errScrubBlocksCommit) {
		t.Errorf("got %v", err)
	}
	must(t, errors.Join(<-committed, s.Scrub(t.Context(), ScrubOptions{})))
}

func TestLogScrub(t *testing.T) { eachKind(t, testLogScrub) }

func testLogScrub(t *testing.T, kind LogKind) {
	segment := func(dir string) string { return filepath.Join(Dir(dir).Segments(), "0000000000000001.wal") }
	entries := segment
	if kind == LogBolt {
		entries = func(dir string) string { return Dir(dir).Log() }
	}
	for name, test := range map[string]struct {
		damage          func(t *testing.T, dir string)
		votes, segments bool
	}{
		"entry":           {damage: func(t *testing.T, dir string) { flipText(t, entries(dir), "an old entry") }},
		"vote":            {damage: func(t *testing.T, dir string) { flipText(t, Dir(dir).Log(), "the candidate") }, votes: true},
		"deleted votes":   {damage: func(_ *testing.T, dir string) { os.Remove(Dir(dir).Log()) }, votes: true},
		"deleted segment": {damage: func(_ *testing.T, dir string) { os.Remove(segment(dir)) }, segments: true},
		"segment header":  {damage: func(t *testing.T, dir string) { overwrite(t, segment(dir), 9, []byte{1}) }, segments: true},
		"short segment":   {damage: func(_ *testing.T, dir string) { os.Truncate(segment(dir), 8192) }, segments: true},
	} {
		if test.segments && kind == LogBolt {
			continue
		}
		t.Run(name, func(t *testing.T) {
			l, dir := newLog(t, kind)
			old := entry(1, 0)
			old.Data = []byte("an old entry")
			must(t, errors.Join(l.StoreLog(old), l.StoreLog(entry(2, 10)), l.Set([]byte("LastVoteCand"), []byte("the candidate"))))
			must(t, errors.Join(l.Scrub(t.Context(), ScrubOptions{}), l.ScrubVotes()))

			test.damage(t, dir)
			ofEntries, ofVotes := l.Scrub(t.Context(), ScrubOptions{}), l.ScrubVotes()
			if errors.Is(ofVotes, ErrCorrupt) != test.votes || errors.Is(ofEntries, ErrCorrupt) == test.votes {
				t.Errorf("the entries return %v, and the votes %v", ofEntries, ofVotes)
			}
		})
	}
}

func TestNotesSurviveAndTolerateDamage(t *testing.T) {
	dir := t.TempDir()
	if err := SetLastScrub(dir, time.Now()); err == nil || errors.Join(Dir(dir).own(), SetLastScrub(dir, time.Now())) != nil {
		t.Fatalf("a note in an emptied directory returns %v, or keeps a server from using it", err)
	}

	random := rand.New(rand.NewPCG(1, 0))
	for range 20 {
		var text []rune
		for range random.IntN(500) { // the worst case of JSON's escapes must fit
			text = append(text, rune(random.IntN(0x80)))
		}
		at := time.Unix(random.Int64N(1<<32), random.Int64N(1e9)).UTC()
		mark := DamageMark{Problem: string(text), Fatal: random.IntN(2) == 0}
		repair := RepairNote{At: at, Action: "a", Problem: string(text), Applied: mark.Fatal, Audited: !mark.Fatal}

		must(t, errors.Join(SetDamageMark(dir, &mark), SetLastScrub(dir, at), SetLastRepair(dir, repair)))
		if *ReadDamageMark(dir) != mark || !LastScrub(dir).Equal(at) || *LastRepair(dir) != repair {
			t.Fatalf("got %+v, %v and %+v, want %+v", ReadDamageMark(dir), LastScrub(dir), LastRepair(dir), repair)
		}
	}

	overwrite(t, Dir(dir).path(scrubbedName), 0, []byte{0})
	must(t, errors.Join(SetDamageMark(dir, nil), SetDamageMark(dir, nil)))
	if ReadDamageMark(dir) != nil || !LastScrub(dir).IsZero() {
		t.Errorf("got %+v and %v", ReadDamageMark(dir), LastScrub(dir))
	}
}
