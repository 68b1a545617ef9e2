package task_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func checkpointWrite(name string, size int) task.JournalWrite {
	return task.JournalWrite{Kind: task.EntryCheckpoint, Name: name, Value: bytes.Repeat([]byte(name[:1]), size)}
}

// finishedWith completes a task after the writes, and returns it from the disk together with the size of the history. evict says before
// which write, if any, the values leave memory.
func finishedWith(t *testing.T, level uint32, evict int, writes ...task.JournalWrite) (task.Task, uint64) {
	t.Helper()
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: level})
	l := s.begin(task.NewTask{})
	for i, w := range append(writes, stepWrite("last", "")) {
		if i == evict {
			s.reload()
		}
		w.ID, w.Token = l.ID, l.Token
		same(t, "write "+w.Name, s.do(&task.WriteJournal{Writes: []task.JournalWrite{w}})[0].Items[0].Code, task.OK)
	}
	s.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: task.OutcomeComplete}}})
	recent, disk := s.get(l.ID), s.replicas[0].disk
	recent.FillValues(disk.journalValue)
	s.reload()
	stored, _, err := disk.finished(recent.QueueNumber, recent.HistorySequence)
	same(t, "decode", err, nil)
	same(t, "journal before the checkpoint", recent.ReadJournal(0, 1<<30), stored.ReadJournal(0, 1<<30))
	same(t, "values left in the state file", len(disk.records[task.KindJournalValue]), 0)
	return stored, s.queue("q").History.Bytes
}

// keptValues returns the names of the entries that have their values, which it checks.
func keptValues(t *testing.T, finished *task.Task) (names []string) {
	t.Helper()
	for _, e := range finished.ReadJournal(0, 1<<30).Entries {
		if e.ValueLen > 0 && !e.Omitted {
			same(t, "value of "+e.Name, bytes.Count(e.Value, []byte(e.Name[:1])), int(e.ValueLen))
			names = append(names, e.Name)
		}
	}
	return names
}

func TestFinishedTaskKeepsItsCheckpoints(t *testing.T) {
	t.Parallel()
	step := checkpointWrite("step", 400)
	step.Kind = task.EntryStep
	var large []task.JournalWrite
	for i := range 8 {
		large = append(large, checkpointWrite(fmt.Sprint(i), 128<<10))
	}
	for name, test := range map[string]struct {
		level  uint32
		writes []task.JournalWrite
		want   string
	}{
		"level 8":       {8, []task.JournalWrite{checkpointWrite("small", 256), checkpointWrite("status", 400)}, "[small]"},
		"latest value":  {9, []task.JournalWrite{checkpointWrite("status", 500), step, checkpointWrite("status", 400)}, "[status]"},
		"size of one":   {9, []task.JournalWrite{checkpointWrite("fits", 128<<10), checkpointWrite("exceeds", 128<<10+1)}, "[fits]"},
		"size in total": {9, append(large, checkpointWrite("status", 400)), "[0 1 2 3 4 5 6 status]"},
	} {
		finished, _ := finishedWith(t, test.level, -1, test.writes...)
		same(t, name, fmt.Sprint(keptValues(t, &finished)), test.want)
	}
}

// TestKeptCheckpointsDoNotDependOnEviction compares members that have all, some or none of the values in memory when the task finishes.
func TestKeptCheckpointsDoNotDependOnEviction(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(9, 1))
	for range 30 {
		var writes []task.JournalWrite
		size := 0
		for i := range 1 + random.IntN(6) {
			writes = append(writes, checkpointWrite(fmt.Sprint(i), 1+random.IntN(1000)))
			size += len(writes[i].Value)
		}
		cached, charged := finishedWith(t, 9, -1, writes...)
		evicted, alsoCharged := finishedWith(t, 9, 1+random.IntN(len(writes)), writes...)
		same(t, "kept values", len(keptValues(t, &cached)), len(writes))
		same(t, "journal", evicted.ReadJournal(0, 1<<30), cached.ReadJournal(0, 1<<30))
		same(t, "size of the history", alsoCharged, charged)
		if charged < uint64(size) {
			t.Fatalf("size of the history: got %d, want at least %d", charged, size)
		}
	}
}
