package output

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"
)

// oneRecordEach returns the bytes of a segment in which each of the tasks 1 to n has one record.
func oneRecordEach(t *testing.T, c Config, n uint64, sealed bool) (path string, data []byte) {
	t.Helper()
	s := open(t, c)
	for task := range n {
		write(t, s, Record{Task: task + 1, Token: 1, Attempt: 1, Sequence: 1, Data: fmt.Appendf(nil, "output %03d", task+1)})
	}
	if sealed {
		s.seal(s.segments[0])
	}
	path = s.segments[0].file.Name()
	data, err := os.ReadFile(path)
	if err != nil || s.Close() != nil {
		t.Fatal(err)
	}
	return path, data
}

// lostTasks opens a store with the given segment, appends to it, and returns those of the tasks 1
// to n that have no output.
func lostTasks(t *testing.T, c Config, path string, data []byte, n uint64) (lost []uint64) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	s := open(t, c)
	defer s.Close()
	if !s.segments[0].sealed {
		write(t, s, Record{Task: n + 1, Data: make([]byte, 100)})
	}
	for task := uint64(1); task <= n; task++ {
		records, _, err := s.Read(Query{Task: task, Bytes: 1000})
		switch {
		case err != nil:
			t.Fatal(err)
		case len(records) == 0:
			lost = append(lost, task)
		case string(records[0].Data) != fmt.Sprintf("output %03d", task):
			t.Errorf("task %d has the output %q", task, records[0].Data)
		}
	}
	return lost
}

func TestFlippedBitLosesOneRecordAtMost(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		c := testConfig(t.TempDir())
		path, data := oneRecordEach(t, c, 9, sealed)
		for at := range data {
			flipped := bytes.Clone(data)
			flipped[at] ^= 1 << (at % 7)
			if lost := lostTasks(t, c, path, flipped, 9); len(lost) > 1 {
				t.Fatalf("sealed %t, byte %d: the tasks %v have lost their output", sealed, at, lost)
			}
		}
	}
}

func TestZeroedRangeLosesOnlyItsRecords(t *testing.T) {
	const size = headerSize + len("output 001")
	for name, x := range map[string]struct {
		sealed   bool
		from, to int
		want     []uint64
	}{
		"start":   {false, 0, size + 10, []uint64{1, 2}},
		"records": {false, 3 * size, 5 * size, []uint64{3, 4, 5}},
		"index":   {true, len(magic) + 9*size + 3*entrySize, len(magic) + 9*size + 6*entrySize, []uint64{4, 5, 6}},
	} {
		c := testConfig(t.TempDir())
		path, data := oneRecordEach(t, c, 9, x.sealed)
		clear(data[x.from:x.to])
		if lost := lostTasks(t, c, path, data, 9); !slices.Equal(lost, x.want) {
			t.Errorf("%s: the tasks %v have lost their output, want %v", name, lost, x.want)
		}
	}
}

// TestOutputIsNotTakenForRecords stores output that looks like another task's record, and then
// tears or damages the record that contains it.
func TestOutputIsNotTakenForRecords(t *testing.T) {
	inner := record(key{task: 2, token: 1, attempt: 1, sequence: 1}, []byte("forged"))
	outer := record(key{task: 1}, slices.Concat(inner, []byte("rest")))
	cases := [][]byte{outer[:len(outer)-2]}
	for at := range headerSize {
		flipped := slices.Concat(outer, record(key{task: 3}, []byte("next")))
		flipped[at] ^= 4
		cases = append(cases, flipped)
	}
	for i, data := range cases {
		c := testConfig(t.TempDir())
		path, _ := oneRecordEach(t, c, 1, false)
		if lost := lostTasks(t, c, path, append([]byte(magic), data...), 2); len(lost) != 2 {
			t.Errorf("case %d: only the tasks %v have no output", i, lost)
		}
	}
}
