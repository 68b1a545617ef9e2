// Package commands lists every command of the state machine, with how the other packages must
// treat it.
//
// Outside package task, type switches sort the commands, and the compiler does not report a
// missing case. Each switch therefore has a test that calls Check. A test in task fails until a
// new opcode has a row here.
//
// This package is not for applications; see docs/reference/go-packages.md.
package commands

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// Trait is a set of the ways in which a command differs from the default.
type Trait uint

// The traits.
const (
	// AddsWork creates tasks, or a schedule or batch that will. A full disk or memory budget
	// refuses it.
	AddsWork Trait = 1 << iota
	// SizedByTasks reserves memory for each of its tasks, of which the sample has two. By
	// default, a command reserves that of one task.
	SizedByTasks
	// SizedBySchedule reserves the memory of a schedule's ticks.
	SizedBySchedule
	// HasShare uses memory that has a limit of its own, apart from the backlog.
	HasShare
	// RecordsErrors may add an error or a progress message to a task.
	RecordsErrors
	// Enqueues lists new tasks in its field Tasks, and returns their IDs. Its entry may also
	// lease them.
	Enqueues
	// ReplayCreates only creates tasks, so it is applied even if it names a task whose ID is
	// uncertain after 'rowlock cluster set-aside'.
	ReplayCreates
	// ShowsCounter has a value, other than a task ID, that shows how far its proposer had
	// applied the log.
	ShowsCounter
	// Owned has the caller in its field Owner.
	Owned
	// ForTeams can be authorized for a caller who lacks rights to some queues.
	ForTeams
)

// Sample is a command with the fields that its traits depend on.
type Sample struct {
	Command task.Command
	Traits  Trait
}

// All returns a sample for each opcode.
func All() []Sample {
	// Each sample gets its own tasks, so that a test may change them.
	one := func() *task.NewTask { return &task.NewTask{Queue: "q"} }
	two := func() []task.NewTask { return []task.NewTask{*one(), *one()} }

	weighted := task.QueueSettings{FairWeights: make([]task.KeyWeight, 1)}
	keyLimit := task.KeyChange{SetMaxRunning: true, Limits: task.KeyLimits{MaxRunning: 1}}

	return []Sample{
		{
			&task.Enqueue{Producer: 1, Tasks: two()},
			AddsWork | SizedByTasks | Enqueues | ReplayCreates | ShowsCounter | Owned | ForTeams,
		},
		{&task.OpenProducer{}, Owned},
		{&task.OpenSession{}, HasShare | ForTeams},
		{&task.CloseSession{}, ForTeams},
		{&task.ExpireSessions{}, RecordsErrors},
		{&task.Lease{Session: 1}, ShowsCounter},
		{
			&task.Finish{Outcomes: []task.Outcome{{Token: 1}}},
			RecordsErrors | ShowsCounter | ForTeams,
		},
		{&task.Progress{}, RecordsErrors},
		{&task.Cancel{}, ForTeams},
		{&task.Retry{}, ForTeams},
		{&task.Delete{}, ForTeams},
		{&task.DeleteFinished{}, ForTeams},
		{&task.Reset{}, ForTeams},
		{&task.Reschedule{}, ForTeams},
		{&task.Move{}, ForTeams},
		{&task.SetQueue{Settings: weighted}, HasShare | ForTeams},
		{&task.SetQueueMode{}, ForTeams},
		{&task.PurgeQueue{}, ForTeams},
		{&task.Tick{}, RecordsErrors},
		{&task.Request{Command: &task.Cancel{}}, Owned | ForTeams},
		{&task.MarkSilent{}, 0},
		{&task.Checksum{Agreed: 1}, ShowsCounter},
		{&task.RaiseFeatureLevel{}, 0},
		{&task.PutSchedule{}, AddsWork | ForTeams},
		{&task.DeleteSchedule{}, ForTeams},
		{&task.SetSchedulePaused{}, ForTeams},
		{&task.TriggerSchedule{}, AddsWork | SizedBySchedule | ForTeams},
		{&task.BackfillSchedule{}, AddsWork | SizedBySchedule | ForTeams},
		{&task.FireSchedules{}, AddsWork},
		{&task.StartOperation{}, ForTeams},
		{&task.StepOperation{}, 0},
		{&task.AbortOperation{}, ForTeams},
		{
			&task.EnqueueGraph{Tasks: two()},
			AddsWork | SizedByTasks | Enqueues | ReplayCreates | ForTeams,
		},
		{&task.CancelWorkflow{}, ForTeams},
		{&task.CreateBatch{}, AddsWork | ForTeams},
		{&task.CloseBatch{}, ForTeams},
		{&task.CancelBatch{}, ForTeams},
		{
			&task.ImportTasks{Next: 1 << 20, Tasks: make([]task.ImportedTask, 2)},
			AddsWork | SizedByTasks | ReplayCreates | ShowsCounter,
		},
		{&task.NoteArchived{Index: 1}, ShowsCounter},
		{&task.ResumeCluster{}, 0},
		{&task.DrainSession{}, ForTeams},
		{&task.InstallImage{}, 0},
		{&task.ResetQuiet{}, ForTeams},
		{&task.AdvanceCounters{}, 0},
		{&task.DeleteQueue{}, ForTeams},
		{&task.PutDocument{}, 0},
		{&task.DeleteDocument{}, 0},
		{&task.Audited{Command: &task.Cancel{}}, 0},
		{&task.Replace{}, ForTeams},
		{&task.EvictFinished{}, 0},
		{&task.Correct{}, ForTeams},
		{&task.LimitErrorDetail{}, 0},
		{
			&task.WriteJournal{Writes: []task.JournalWrite{{Child: one()}, {}}},
			AddsWork | SizedByTasks | ForTeams,
		},
		{&task.Signal{Queue: "q", Start: one()}, AddsWork | HasShare | ForTeams},
		{&task.Rewind{}, ForTeams},
		{&task.AuditGroup{}, 0},
		{&task.RewindTime{}, 0},
		{&task.StepRewindTime{}, 0},
		{&task.NoteDelay{}, 0},
		{&task.RecordStarts{}, 0},
		{&task.CompleteStep{}, HasShare | ForTeams},
		{&task.AcknowledgeSchedule{}, ForTeams},
		{&task.HoldTasks{Target: task.HoldTarget{Scope: task.HoldKey}}, HasShare | ForTeams},
		{&task.LiftHold{}, ForTeams},
		{&task.SetKeyLimits{Keys: []task.KeyChange{keyLimit}}, HasShare | ForTeams},
		{&task.RecordRenewer{}, 0},
		{&task.CutErrors{}, 0},
		{&task.RetimeSchedules{}, 0},
	}
}

// Check fails the test unless has is true for exactly the commands with the trait.
func Check(t *testing.T, trait Trait, has func(task.Command) bool) {
	t.Helper()
	for _, sample := range All() {
		got := has(sample.Command)
		want := sample.Traits&trait != 0
		if got != want {
			t.Errorf("%T: got %v, but internal/test/commands says %v", sample.Command, got, want)
		}
	}
}
