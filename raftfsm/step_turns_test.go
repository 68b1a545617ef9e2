package raftfsm

import (
	"errors"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

// turnsFixture is a memory guard whose state has the running tasks 1 to 40, and whose memory use and clock are set by the test.
type turnsFixture struct {
	t      *testing.T
	guard  *memoryGuard
	now    time.Time
	leases []task.Result
}

func newTurnsFixture(t *testing.T, percent uint64) *turnsFixture {
	f := &turnsFixture{t: t, guard: newMemoryGuard(&replica{machine: task.NewMachine()}, clusterMemory{budget: 100})}
	f.guard.steps.now = func() time.Time { return f.now }
	f.guard.replica.footprint.Store(percent)
	f.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel}, enqueue("q", 40))
	session := f.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})[0].Items[0].ID
	f.leases = f.apply(&task.Lease{Session: uint64(session), Max: 40})
	return f
}

func (f *turnsFixture) apply(cs ...task.Command) []task.Result {
	f.t.Helper()
	entry := task.AppendHeader(nil, task.Header{Time: max(f.now.UnixMicro(), 1)})
	for _, c := range cs {
		entry = task.AppendCommand(entry, c)
	}
	results, _, err := f.guard.replica.machine.Apply(1, entry, true)
	if err != nil {
		f.t.Fatal(err)
	}
	return results
}

func (f *turnsFixture) end(id task.ID, kind task.OutcomeKind) {
	f.apply(&task.Finish{Outcomes: []task.Outcome{{ID: id, Token: f.leases[0].Leased[id-1].Token, Kind: kind, Delay: 1e9}}})
}

// expect admits a step of the task, and checks whether the task may "continue", must "pause" or is "refused".
func (f *turnsFixture) expect(id task.ID, want string) {
	f.t.Helper()
	got := "continue"
	if pause, err := f.guard.steps.admit(id); errors.Is(err, ErrNoMemory) {
		got = "refused"
	} else if pause > 0 {
		got = "pause"
	}
	if got != want {
		f.t.Errorf("step of task %d: got %s, want %s", id, got, want)
	}
}

func TestAllTasksRunStepsWhileThereIsMemory(t *testing.T) {
	f := newTurnsFixture(t, journalPercent-1)
	for id := range task.ID(40) {
		f.expect(id+1, "continue")
	}
}

func TestTasksTakeTurnsAtFullMemory(t *testing.T) {
	f := newTurnsFixture(t, journalPercent)
	for id := range task.ID(maxTurns) {
		f.expect(id+1, "continue")
	}
	f.expect(maxTurns+1, "pause")
	f.expect(1, "continue")
	f.end(1, task.OutcomeSnooze)
	f.expect(maxTurns+1, "continue")
	f.expect(maxTurns+2, "pause")
}

func TestLeasesWithoutATurnArePaused(t *testing.T) {
	f := newTurnsFixture(t, journalPercent)
	f.guard.steps.pauseLeases(f.leases)
	for i, l := range f.leases[0].Leased {
		if got, want := l.StepPause > 0, i >= maxTurns; got != want {
			t.Errorf("lease %d is paused: got %v, want %v", i, got, want)
		}
	}
	f.expect(40, "continue") // tasks without a journal leave the others their turns
}

func TestOneTaskAtATimeFinishesWhenMemoryIsScarce(t *testing.T) {
	f := newTurnsFixture(t, stepRefusalPercent)
	f.apply(&task.WriteJournal{Writes: []task.JournalWrite{{ID: 1, Token: f.leases[0].Leased[0].Token, Kind: task.EntryStep, Name: "a"}}})
	f.expect(1, "continue")
	f.now = f.now.Add(time.Hour) // a long step keeps the turn
	f.expect(2, "refused")
	f.end(1, task.OutcomeComplete)
	f.expect(2, "continue")
	f.end(2, task.OutcomeSnooze)
	f.expect(3, "refused")
	f.now = f.now.Add(turnIdleTime)
	f.expect(3, "continue")
}

func TestStepThatStartedInTurnIsRecorded(t *testing.T) {
	f := newTurnsFixture(t, journalPercent)
	f.expect(1, "continue")
	f.expect(2, "continue")
	f.guard.replica.footprint.Store(stepRefusalPercent)
	f.expect(1, "pause")
	f.expect(2, "continue")
}

func TestAwaitedSignalIsAcceptedAtFullMemory(t *testing.T) {
	f := newTurnsFixture(t, stepRefusalPercent)
	f.apply(&task.WriteJournal{Writes: []task.JournalWrite{{ID: 1, Token: f.leases[0].Leased[0].Token, Kind: task.EntrySignal, Name: "go"}}})
	for name, want := range map[string]error{"go": nil, "other": ErrNoMemory} {
		if _, err := f.guard.admit([]task.Command{&task.Signal{ID: 1, Name: name}}, 0); !errors.Is(err, want) {
			t.Errorf("signal %q: got %v, want %v", name, err, want)
		}
	}
}
