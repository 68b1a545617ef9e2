package task_test

import (
	"bytes"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// This file models the finished steps that a repeated or imported task starts with. journalModel covers the writes to a journal.

const (
	// alwaysKeptValue is the size of the largest value that the history keeps in every queue.
	alwaysKeptValue = 256
	// keptCheckpointsLevel is the feature level from which the history also keeps larger checkpoints.
	keptCheckpointsLevel = 9
)

// inProgress reports whether a task has done work that replacing it would lose.
func (t *modelTask) inProgress() bool { return t.State == task.Running || len(t.Journal.Entries) > 0 }

// dropStepValues removes the values that the history does not keep from a task that finishes.
func (m *model) dropStepValues(t *modelTask) {
	if m.queueOf(t).Settings.KeepStepValues {
		return
	}
	t.Journal.Entries = slices.Clone(t.Journal.Entries)
	for i, e := range t.Journal.Entries {
		if len(e.Value) > alwaysKeptValue && (e.Kind != task.EntryCheckpoint || m.level < keptCheckpointsLevel) {
			t.Journal.Entries[i].Value = nil
		}
	}
}

// modeledJournal reads the values of a page that are on disk, and drops the fields that the model does not predict.
func (r *replica) modeledJournal(t reporter, id task.ID, page task.JournalPage) (out task.JournalPage) {
	t.Helper()
	for _, e := range page.Entries {
		if e.OnDisk {
			same(t, "read the value of "+e.Name, e.SetValue(r.disk.journalValue(e.ValueKey(id))), nil)
		}
		out.Entries = append(out.Entries, task.JournalEntry{Kind: e.Kind, State: e.State, Name: e.Name, Value: e.Value, TypesLen: e.TypesLen})
	}
	return out
}

// readLeasedJournals applies modeledJournal to the leased tasks.
func (r *replica) readLeasedJournals(t reporter, results []task.Result) {
	t.Helper()
	for _, result := range results {
		for _, l := range result.Leased {
			if l.Journal != nil {
				*l.Journal = r.modeledJournal(t, l.ID, *l.Journal)
			}
		}
	}
}

// readJournal applies modeledJournal to a live or finished task.
func (r *replica) readJournal(t reporter, of *task.Task) {
	t.Helper()
	page, live := r.machine.View().Journal(of.ID, 0, task.JournalPageBytes)
	if !live {
		of.FillValues(r.disk.journalValue)
		page = of.ReadJournal(0, task.JournalPageBytes)
		of.DropEncodedJournal()
	}
	of.Journal = r.modeledJournal(t, of.ID, page)
}

// past occasionally gives a task what a repeated or imported task takes over from its original.
func (r random) past(n *task.NewTask) {
	if r.m.level < task.LevelStepRules || r.number("has a past", 0, 3) < 3 {
		return
	}
	for _, name := range []string{"x", "y"}[r.number("fewer steps", 0, 2):] {
		n.Steps = append(n.Steps, task.JournalEntry{
			Kind:  some(r, "entry", task.EntryStep, task.EntryCheckpoint),
			State: task.EntryDone,
			Name:  name,
			Value: bytes.Repeat([]byte(name), some(r, "value", alwaysKeptValue+1, alwaysKeptValue)),
		})
		if r.m.level >= task.LevelValueTypes {
			n.Steps[len(n.Steps)-1].TypesLen = some[uint32](r, "types", 0, 1, 200)
		}
	}
	n.Inherits = some(r, "inherits", nil, &task.Inheritance{KeyPrefix: "original"})
	n.SpawnedBy = rarely(r, 2, "is a child", func() task.ID { return r.id("spawned by", task.Running, task.Pending, task.DeadLetter) })
	if r.m.level >= task.LevelFailureHandlers {
		n.Failure = rarely(r, 2, "is a failure task", r.failedTask)
	}
}
