package task_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func checkpointWrite(name string, size int) task.JournalWrite {
	return task.JournalWrite{Kind: task.EntryCheckpoint, Name: name, Value: bytes.Repeat([]byte(name[:1]), size)}
}

func largeWrite(name string, size int) task.JournalWrite {
	w := checkpointWrite(name, size)
	w.Kind = task.EntryStep
	return w
}

func keepStepValues(queue string, keep bool) *task.SetQueue {
	return &task.SetQueue{Queue: queue, Fields: task.FieldKeepStepValues, Settings: task.QueueSettings{KeepStepValues: keep}}
}

// finishedWith completes a task after the writes, and returns it from the disk together with the size of the history. evict says before
// which write, if any, the values leave memory.
func finishedWith(t *testing.T, level uint32, evict int, writes ...task.JournalWrite) (task.Task, uint64) {
	t.Helper()
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: level})
	s.do(keepStepValues("q", true)) // refused below level 10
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

func TestFinishedTaskKeepsItsValues(t *testing.T) {
	t.Parallel()
	step := largeWrite("step", 400)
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

		"steps":             {10, []task.JournalWrite{step, checkpointWrite("large", 128<<10+1)}, "[step large]"},
		"largest step":      {10, []task.JournalWrite{largeWrite("fits", 1<<20), largeWrite("small", 256)}, "[fits small]"},
		"smallest first":    {10, []task.JournalWrite{largeWrite("exceeds", 1<<20-399), step}, "[step]"},
		"checkpoints first": {10, append([]task.JournalWrite{step}, large...), "[0 1 2 3 4 5 6 7]"},
	} {
		finished, _ := finishedWith(t, test.level, -1, test.writes...)
		same(t, name, fmt.Sprint(keptValues(t, &finished)), test.want)
	}
}

// TestKeptValuesDoNotDependOnEviction compares members that have all, some or none of the values in memory when the task finishes.
func TestKeptValuesDoNotDependOnEviction(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(9, 1))
	for round := range uint32(30) {
		level := 9 + round%2
		var writes []task.JournalWrite
		size := 0
		for i := range 1 + random.IntN(6) {
			writes = append(writes, checkpointWrite(fmt.Sprint(i), 1+random.IntN(1000)))
			if level == 10 && random.IntN(3) > 0 {
				writes[i].Kind = task.EntryStep
			}
			size += len(writes[i].Value)
		}
		cached, charged := finishedWith(t, level, -1, writes...)
		evicted, alsoCharged := finishedWith(t, level, 1+random.IntN(len(writes)), writes...)
		same(t, "kept values", len(keptValues(t, &cached)), len(writes))
		same(t, "journal", evicted.ReadJournal(0, 1<<30), cached.ReadJournal(0, 1<<30))
		same(t, "size of the history", alsoCharged, charged)
		if charged < uint64(size) {
			t.Fatalf("size of the history: got %d, want at least %d", charged, size)
		}
	}
}

func TestKeptValuesFollowTheQueueInWhichTheTaskFinishes(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		commands []task.Command
		move     bool
		want     string
	}{
		"never set":       {nil, false, "[]"},
		"set":             {[]task.Command{keepStepValues("q", true)}, false, "[step message]"},
		"reset":           {[]task.Command{keepStepValues("q", true), keepStepValues("q", false)}, false, "[]"},
		"moved out of it": {[]task.Command{keepStepValues("q", true)}, true, "[]"},
		"moved into it":   {[]task.Command{keepStepValues("other", true)}, true, "[step message]"},
	} {
		s := newStepping(t)
		s.do(&task.RaiseFeatureLevel{Level: 10})
		l := s.begin(task.NewTask{})
		s.write(l, largeWrite("step", 400))
		s.signal(l.ID, "message", strings.Repeat("m", 500))
		s.finish(l, task.OutcomeFailPermanent, "no")
		for _, c := range test.commands {
			s.apply(c)
		}
		if s.reload(); test.move {
			s.apply(&task.Move{Queue: "other", IDs: []task.ID{l.ID}})
		}
		s.do(&task.Cancel{IDs: []task.ID{l.ID}})
		finished := s.get(l.ID)
		finished.FillValues(s.replicas[0].disk.journalValue)
		same(t, name, fmt.Sprint(keptValues(t, &finished)), test.want)
	}
}

func TestResultsOfChildrenAreKeptLast(t *testing.T) {
	t.Parallel()
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: 10})
	s.do(keepStepValues("q", true))
	l := s.begin(task.NewTask{})
	s.write(l, largeWrite("step", 1<<20-500))
	for _, name := range []string{"first", "late"} {
		s.write(l, childWrite(name))
		s.finish(s.next(), task.OutcomeComplete, strings.Repeat(name[:1], 400))
	}
	s.do(&task.Cancel{IDs: []task.ID{l.ID}})
	finished := s.get(l.ID)
	finished.FillValues(s.replicas[0].disk.journalValue)
	same(t, "kept values", fmt.Sprint(keptValues(t, &finished)), "[step first]")
}

func TestCancelledBatchKeepsValuesWithinTheByteBudget(t *testing.T) {
	t.Parallel()
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: 10})
	d.do(keepStepValues("q", true))
	batch, step := d.created(&task.CreateBatch{}), task.JournalEntry{Kind: task.EntryStep, State: task.EntryDone, Name: "s", Value: largest}
	for range largeTasks {
		d.add(task.NewTask{Queue: "q", Batch: batch, Steps: []task.JournalEntry{step}})
	}
	d.do(&task.CancelBatch{ID: batch})
	d.do(&task.Tick{})
	if kept := d.queue("q").History.Bytes; kept == 0 || kept > task.WorkBytes+2<<20 {
		t.Errorf("one Tick wrote %d bytes to the history, want about %d", kept, task.WorkBytes)
	}
}
