package output

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/store/disk"
)

// testConfig returns a Config for a disk with plenty of free space.
func testConfig(dir string) Config {
	return Config{
		Dir: dir, Bytes: 1 << 20, Age: time.Hour, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
		Space: func() (uint64, uint64, uint64) { return 100, 100, 1 },
	}
}

func open(t interface{ Fatal(...any) }, c Config) *Store {
	s, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func write(t interface{ Fatal(...any) }, s *Store, records ...Record) {
	for i := range records {
		if err := s.Append(&records[i]); err != nil {
			t.Fatal(err)
		}
	}
}

func sameRecord(a, b Record) bool { return a.key() == b.key() && bytes.Equal(a.Data, b.Data) }

// stored returns the concatenated contents of all segment files.
func stored(t *testing.T, dir string) (all []byte) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"+suffix))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		data, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, data...)
	}
	return all
}

// TestModel compares a store with a list of records. It covers duplicate and late records, restarts, deleted tasks and pages of any size.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "output") //nolint:usetesting // the T of rapid has no TempDir
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		c := testConfig(dir)
		c.Bytes = 64 << 20
		s := open(t, c)
		defer func() { _ = s.Close() }()
		var model []Record
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				r := Record{
					Task: rapid.Uint64Range(1, 4).Draw(t, "task"), Token: rapid.Uint64Range(1, 3).Draw(t, "token"),
					Sequence: uint32(rapid.IntRange(1, 30).Draw(t, "sequence")),
				}
				r.Attempt = uint32(r.Token+1) / 2
				r.Data = bytes.Repeat([]byte{byte(r.Sequence)}, int(r.Sequence)*100) // a resent record has the same data
				write(t, s, r)
				if !slices.ContainsFunc(model, func(m Record) bool { return sameRecord(m, r) }) {
					model = append(model, r)
				}
			},
			"seal": func(*rapid.T) {
				if n := len(s.segments); n > 0 && !s.segments[n-1].sealed {
					s.seal(s.segments[n-1])
				}
			},
			"restart": func(t *rapid.T) {
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				s = open(t, c)
			},
			"delete": func(t *rapid.T) {
				task := rapid.Uint64Range(1, 4).Draw(t, "task")
				if err := s.Sweep(context.Background(), func(_ context.Context, tasks []uint64) ([]uint64, error) {
					return slices.DeleteFunc(slices.Clone(tasks), func(x uint64) bool { return x != task }), nil
				}); err != nil {
					t.Fatal(err)
				}
				model = slices.DeleteFunc(model, func(r Record) bool { return r.Task == task })
			},
			"": func(t *rapid.T) {
				q := Query{Task: rapid.Uint64Range(1, 4).Draw(t, "task"), Attempt: uint32(rapid.IntRange(0, 2).Draw(t, "attempt")), Bytes: rapid.IntRange(0, 9000).Draw(t, "bytes")}
				var want []Record
				for _, r := range model {
					if r.Task == q.Task && (q.Attempt == 0 || r.Attempt == q.Attempt) {
						want = append(want, r)
					}
				}
				slices.SortFunc(want, func(a, b Record) int { return a.key().compare(b.key()) })
				last := q
				last.Last = true
				if tail, more, err := s.Read(last); err != nil || more != (len(tail) < len(want)) || !slices.EqualFunc(tail, want[len(want)-len(tail):], sameRecord) {
					t.Fatalf("the last of %d: %d, more %t, %v", len(want), len(tail), more, err)
				}
				var got []Record
				for more := true; more; {
					var part []Record
					var err error
					if part, more, err = s.Read(q); err != nil || more && len(part) == 0 {
						t.Fatalf("%d records, more %t, %v", len(part), more, err)
					}
					if got = append(got, part...); len(part) > 0 {
						q.Token, q.Sequence = part[len(part)-1].Token, part[len(part)-1].Sequence
					}
				}
				if !slices.EqualFunc(got, want, sameRecord) {
					t.Fatalf("read %d records, want %d", len(got), len(want))
				}
			},
		})
	})
}

// TestDamagedRecordsAreSkipped checks that a truncated or corrupt record is omitted, and that other records can still be read and written.
func TestDamagedRecordsAreSkipped(t *testing.T) {
	c := testConfig(t.TempDir())
	s := open(t, c)
	for i := range 5 {
		write(t, s, Record{Task: 1, Token: 1, Attempt: 1, Sequence: uint32(i + 1), Data: []byte(fmt.Sprintf("line %d\n", i+1))})
	}
	file := s.segments[0].file.Name()
	second := s.segments[0].entries[1]
	end := s.segments[0].end
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(file, end-3); err != nil {
		t.Fatal(err)
	}
	s = open(t, c)
	write(t, s, Record{Task: 1, Token: 1, Attempt: 1, Sequence: 6, Data: []byte("line 6\n")})
	if _, err := s.segments[0].file.WriteAt([]byte("X"), int64(second.offset)+headerSize); err != nil {
		t.Fatal(err)
	}
	records, _, err := s.Read(Query{Task: 1, Bytes: 1000})
	var text string
	for _, r := range records {
		text += string(r.Data)
	}
	if want := "line 1\nline 3\nline 4\nline 6\n"; text != want || err != nil {
		t.Errorf("read %q, %v, want %q", text, err, want)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(c.Dir, "00000000000000ff"+suffix), []byte("of another version"), 0o600); err != nil {
		t.Fatal(err)
	}
	s = open(t, c)
	write(t, s, Record{Task: 2, Token: 2, Attempt: 1, Sequence: 1, Data: []byte("more")})
	if records, _, err := s.Read(Query{Task: 2, Bytes: 1000}); len(records) != 1 || err != nil {
		t.Errorf("beside a file that isn't a segment: %d records, %v", len(records), err)
	}
	_ = s.Close()
}

// TestOldestOutputIsRemovedAtLimits checks the limits on size and age.
func TestOldestOutputIsRemovedAtLimits(t *testing.T) {
	c := testConfig(t.TempDir())
	now := time.Now()
	c.Now = func() time.Time { return now }
	s := open(t, c)
	defer func() { _ = s.Close() }()
	const n = 5000
	for i := range n {
		write(t, s, Record{Task: uint64(i + 1), Token: 1, Attempt: 1, Sequence: 1, Data: make([]byte, 1000)})
		if s.Bytes() > c.Bytes+minSegment {
			t.Fatalf("%d bytes are kept, want at most %d", s.Bytes(), c.Bytes)
		}
	}
	if used := int64(len(stored(t, c.Dir))); used != s.Bytes() || used < c.Bytes/2 {
		t.Errorf("the files have %d bytes, the store counts %d, and may have %d", used, s.Bytes(), c.Bytes)
	}
	for task, want := range map[uint64]int{1: 0, n: 1} {
		if records, _, err := s.Read(Query{Task: task, Bytes: 1}); len(records) != want || err != nil {
			t.Errorf("of task %d there are %d records, %v, want %d", task, len(records), err, want)
		}
	}
	now = now.Add(c.Age + time.Second)
	s.Tend()
	if s.Bytes() != 0 {
		t.Errorf("%d bytes are kept after %s", s.Bytes(), c.Age)
	}
}

// TestOutputYieldsDiskSpace checks that output is removed before the reserve for the log and the state is touched, and is accepted again
// when there is space.
func TestOutputYieldsDiskSpace(t *testing.T) {
	c := testConfig(t.TempDir())
	now := time.Now()
	c.Now = func() time.Time { return now }
	const reserve = 1 << 20
	others := uint64(0)
	var s *Store
	c.Space = func() (free, total, kept uint64) {
		var own uint64
		if s != nil {
			own = uint64(s.size())
		}
		return 4*reserve - others - own, 4 * reserve, reserve
	}
	s = open(t, c)
	defer func() { _ = s.Close() }()
	fill := func() error {
		for i := range 500 {
			if err := s.Append(&Record{Task: uint64(i + 1), Token: 1, Attempt: 1, Sequence: 1, Data: make([]byte, 1000)}); err != nil {
				return err
			}
		}
		return nil
	}
	if err := fill(); err != nil {
		t.Fatal(err)
	}
	before := s.Bytes()
	others, now = 2*reserve-uint64(before)/2, now.Add(time.Minute)
	s.Tend()
	if left := s.Bytes(); left == 0 || left > before/2 {
		t.Errorf("%d of %d bytes are left, want half", left, before)
	}
	others, now = 3*reserve, now.Add(time.Minute)
	if err := fill(); !errors.Is(err, disk.ErrNoSpace) || s.Bytes() != 0 {
		t.Errorf("with less than the reserve: %v, and %d bytes are left", err, s.Bytes())
	}
	others, now = 0, now.Add(time.Minute)
	if err := fill(); err != nil {
		t.Errorf("with free space again: %v", err)
	}
}

// TestSweepErasesDeletedTasks checks that a deleted task's output is overwritten on disk, in both sealed and unsealed segments.
func TestSweepErasesDeletedTasks(t *testing.T) {
	c := testConfig(t.TempDir())
	s := open(t, c)
	defer func() { _ = s.Close() }()
	for i := range 2 {
		write(t, s, Record{Task: 1, Token: uint64(i + 1), Attempt: 1, Sequence: 1, Data: []byte("a secret")},
			Record{Task: 2, Token: uint64(i + 1), Attempt: 1, Sequence: 1, Data: []byte("kept")})
		if i == 0 {
			s.seal(s.segments[0])
		}
	}
	if err := s.Sweep(t.Context(), func(_ context.Context, tasks []uint64) ([]uint64, error) { return []uint64{1}, nil }); err != nil {
		t.Fatal(err)
	}
	if all := stored(t, c.Dir); bytes.Contains(all, []byte("secret")) || bytes.Count(all, []byte("kept")) != 2 {
		t.Errorf("the files have %q", all)
	}
}
