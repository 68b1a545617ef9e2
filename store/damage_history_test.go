package store

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// rot closes s, flips a bit in every occurrence of text in its state file, and reopens it.
func rot(t *testing.T, s *Store, text string) *Store {
	t.Helper()
	must(t, s.Close())
	path := s.dir.State()
	data, err := os.ReadFile(path)
	must(t, err)
	worse := bytes.Clone([]byte(text))
	worse[len(worse)/2] ^= 1
	if !bytes.Contains(data, []byte(text)) {
		t.Fatalf("%q isn't in the file", text)
	}
	must(t, os.WriteFile(path, bytes.ReplaceAll(data, []byte(text), worse), 0o600))
	return openTest(t, string(s.dir))
}

// TestDamagedPayloadKeepsItsChecksum damages a payload on disk, and then changes and finishes its task. The damage must remain detectable
// after each move.
func TestDamagedPayloadKeepsItsChecksum(t *testing.T) {
	for name, size := range map[string]int{"inline": 100, "outside": 2 * inlinePayload} {
		t.Run(name, func(t *testing.T) {
			s := openTest(t, t.TempDir())
			payload := append([]byte("a payload to damage "), make([]byte, size)...)
			must(t, s.Commit(&task.Checkpoint{Tasks: []task.TaskChange{{ID: 1, Record: []byte("r"), Payload: payload}}}, Position{Index: 1}))
			s = rot(t, s, "a payload to damage ")
			refused := func(step string, err error) {
				t.Helper()
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("%s: got %v, want ErrCorrupt", step, err)
				}
			}
			_, err := s.Payload(1)
			refused("payload", err)

			must(t, s.Commit(&task.Checkpoint{Tasks: []task.TaskChange{
				{ID: 1, Record: []byte("changed"), KeepPayload: true}, {ID: 2, Record: []byte("copy"), PayloadFrom: 1},
			}}, Position{Index: 2}))
			_, err = s.Payload(2)
			refused("copy of the payload", err)
			_, err = s.Payload(1)
			refused("payload of the changed task", err)

			must(t, s.Commit(&task.Checkpoint{
				Tasks:   []task.TaskChange{{ID: 1}},
				History: []task.HistoryChunk{{Queue: 1, Tasks: []task.Finished{{ID: 1, Sequence: 1, Record: []byte("f"), PayloadOnDisk: true}}}},
			}, Position{Index: 3}))
			v := viewTest(t, s)
			_, err = v.storedByID(1)
			refused("finished task", err)
			_, err = v.storedFrom(1, 0, upTo(10))
			refused("history", err)
			_, err = v.storedBefore(1, 10, 0, upTo(10))
			refused("history backwards", err)
			refused("verify", verify(v.tx))
		})
	}
}

// TestTrimDropsDamagedChunk checks that a damaged chunk does not block retention, and that the remaining history is intact.
func TestTrimDropsDamagedChunk(t *testing.T) {
	s := openTest(t, t.TempDir())
	for i, record := range []string{"first record", "damaged record", "third record", "last record"} {
		must(t, s.Commit(&task.Checkpoint{History: []task.HistoryChunk{{Queue: 1, Tasks: []task.Finished{
			{ID: task.ID(1 + 2000*i), Sequence: uint64(2*i + 1), Record: []byte(record)},
			{ID: task.ID(2 + 2000*i), Sequence: uint64(2*i + 2), Record: []byte(record)},
		}}}}, Position{Index: uint64(i)}))
	}
	s = rot(t, s, "damaged record")
	chunks := func() (n int) {
		v := viewTest(t, s)
		defer v.Close()
		must(t, v.each(bucketHistory, func(_, _ []byte) error { n++; return nil }, nothing))
		return n
	}
	for i, c := range []struct {
		before uint64
		left   int
	}{
		{2, 4}, {3, 3}, {4, 3}, // the damaged chunk holds 3 and 4, but its end is unknown
		{5, 2}, {6, 2}, {9, 0},
	} {
		must(t, s.Commit(&task.Checkpoint{Trims: []task.HistoryTrim{{Queue: 1, Before: c.before}}}, Position{Index: uint64(10 + i)}))
		if n := chunks(); n != c.left {
			t.Errorf("below %d: %d chunks are left, want %d", c.before, n, c.left)
		}
		v := viewTest(t, s)
		found, err := v.storedFrom(1, 0, upTo(10))
		if c.before < 5 {
			if !errors.Is(err, ErrCorrupt) {
				t.Errorf("below %d: got %v, want ErrCorrupt", c.before, err)
			}
		} else if err != nil || len(found) != int(9-c.before) {
			t.Errorf("below %d: %d tasks, %v", c.before, len(found), err)
		}
		v.Close()
	}
}

// TestHistoryGapIsReported removes a chunk from the middle of a queue's history. Reads must return ErrCorrupt instead of skipping it.
func TestHistoryGapIsReported(t *testing.T) {
	s := openTest(t, t.TempDir())
	for i := range uint64(3) {
		must(t, s.Commit(&task.Checkpoint{History: []task.HistoryChunk{{Queue: 1, Tasks: []task.Finished{
			{ID: task.ID(1 + i), Sequence: 1 + i, Record: []byte("r")},
		}}}}, Position{Index: i}))
	}
	h, err := s.current()
	must(t, err)
	tx, err := h.db.Begin(true)
	must(t, err)
	key := historyKey(1, 2)
	must(t, tx.Bucket([]byte(bucketHistory)).Delete(key[:]))
	must(t, tx.Commit())
	v := viewTest(t, s)
	for name, read := range map[string]func() ([]stored, error){
		"from":   func() ([]stored, error) { return v.storedFrom(1, 0, upTo(10)) },
		"before": func() ([]stored, error) { return v.storedBefore(1, 10, 0, upTo(10)) },
		"by ID":  func() ([]stored, error) { return v.storedByID(2) },
	} {
		if _, err := read(); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %v, want ErrCorrupt", name, err)
		}
	}
	v.Close()
	must(t, s.Close())
	if _, err := Open(s.options); !errors.Is(err, ErrCorrupt) {
		t.Errorf("open: got %v, want ErrCorrupt", err)
	}
}

// TestLookupsShareOnlyVerifiedChunks looks up tasks in one view, which keeps its last chunk, in every order of two.
func TestLookupsShareOnlyVerifiedChunks(t *testing.T) {
	s := openTest(t, t.TempDir())
	tasks := []struct {
		queue           uint32
		sequence        uint64
		record, payload string
	}{
		{1, 1, "first", "a"}, {1, 2, "second", "damaged payload"},
		{1, 3, "damaged record", "b"}, {1, 4, "beside a damaged record", "c"},
		{1, 5, "of another chunk", "f"}, {1, 6, "sixth", "g"},
		{2, 1, "of another queue", "d"}, {2, 2, "last", "e"},
	}
	for i := 0; i < len(tasks); i += 2 {
		history := task.HistoryChunk{Queue: tasks[i].queue}
		for j, f := range tasks[i : i+2] {
			history.Tasks = append(history.Tasks, task.Finished{
				ID: task.ID(1 + i + j), Sequence: f.sequence, Record: []byte(f.record), Payload: []byte(f.payload),
			})
		}
		must(t, s.Commit(&task.Checkpoint{History: []task.HistoryChunk{history}}, Position{Index: uint64(i)}))
	}
	s = rot(t, rot(t, s, "damaged payload"), "damaged record")

	v := viewTest(t, s)
	for first := range tasks {
		for second := range tasks {
			for _, i := range []int{first, second} {
				want := tasks[i]
				found, err := v.storedByID(task.ID(1 + i))
				if strings.Contains(want.record+want.payload, "damaged") {
					if !errors.Is(err, ErrCorrupt) {
						t.Errorf("%q: got %v, want ErrCorrupt", want.record, err)
					}
				} else if err != nil || len(found) != 1 || string(found[0].record) != want.record || string(found[0].payload) != want.payload {
					t.Errorf("%q: got %v, %v", want.record, found, err)
				}
			}
		}
	}
	if allocs := testing.AllocsPerRun(10, func() { _, _, _ = v.chunkAt(2, 1) }); allocs > 0 {
		t.Errorf("a lookup in the last chunk made %v allocations, so it read the chunk again", allocs)
	}
}
