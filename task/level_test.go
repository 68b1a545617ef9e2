package task_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestNewerEntryIsRefused checks that an entry that raises the feature level beyond the supported one changes nothing, regardless of its
// other commands and wrappers.
func TestNewerEntryIsRefused(t *testing.T) {
	newer := &task.RaiseFeatureLevel{Level: task.SupportedLevel + 1}
	for name, c := range map[string]task.Command{"plain": newer, "with a request's ID": &task.Request{ID: "x", Command: newer},
		"in the audit": &task.Audited{Command: newer}, "in both": &task.Request{ID: "x", Command: &task.Audited{Command: newer}}} {
		m := task.NewMachine()
		before := m.Hash()
		entry := task.AppendHeader(nil, task.Header{Time: start})
		entry = task.AppendCommand(entry, &task.OpenProducer{Name: "p"})
		if _, _, err := m.Apply(1, task.AppendCommand(entry, c), true); !errors.Is(err, task.ErrNewerLevel) {
			t.Errorf("%s: %v", name, err)
		}
		if m.Hash() != before || m.FeatureLevel() != 1 {
			t.Errorf("%s: the refused entry changed the state", name)
		}
	}
}

// TestNewerStateIsRefused checks that a loader's supported level limits both the state that it loads and the entries that its machine
// applies.
func TestNewerStateIsRefused(t *testing.T) {
	r := newReplica()
	raise := func(m *task.Machine, level uint32) error {
		entry := task.AppendHeader(nil, task.Header{Time: start})
		_, _, err := m.Apply(1, task.AppendCommand(entry, &task.RaiseFeatureLevel{Level: level}), true)
		return err
	}
	meta := func() []byte {
		r.machine.Freeze()
		for !r.machine.Capture(1) {
		}
		value := bytes.Clone(r.machine.Frozen().Records[0].Value) // the next checkpoint reuses its memory
		r.machine.Committed(0)
		return value
	}
	base := meta()
	if err := raise(r.machine, 2); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		value     []byte
		supported uint32
		want      error
	}{
		{base, 1, nil}, {base, 2, nil}, {meta(), 2, nil}, {meta(), 3, nil}, {meta(), 1, task.ErrNewerLevel},
		{append([]byte{2, 9}, "what only level 9 can read"...), 8, task.ErrNewerLevel},
	} {
		l := task.NewLoader(x.supported)
		if err := l.Record(task.KindMeta, []byte{0}, x.value); !errors.Is(err, x.want) {
			t.Errorf("load %x with support of level %d: %v", x.value, x.supported, err)
			continue
		} else if err != nil {
			continue
		}
		m, err := l.Machine()
		if err != nil {
			t.Fatal(err)
		}
		if err := raise(m, x.supported); err != nil {
			t.Errorf("raise to the supported level %d: %v", x.supported, err)
		}
		if err := raise(m, x.supported+1); !errors.Is(err, task.ErrNewerLevel) {
			t.Errorf("raise above the supported level %d: %v", x.supported, err)
		}
	}
}

// TestNewerFieldsRequireFeatureLevel checks that a command with a newer field requires that field's level, and that a command without one
// keeps its level and encoding.
func TestNewerFieldsRequireFeatureLevel(t *testing.T) {
	debounce := &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}, {Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueDebounce}}}
	for _, x := range []struct {
		command task.Command
		want    uint32
	}{
		{&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueReplace}}}, task.BaseLevel},
		{debounce, task.LevelFeatures},
		{&task.Request{ID: "x", Command: debounce}, task.LevelFeatures},
		{&task.SetQueue{Queue: "q", Fields: task.FieldMaxAttempts, Settings: task.QueueSettings{MaxAttempts: 3}}, task.BaseLevel},
		{&task.SetQueue{Queue: "q", Fields: task.FieldMaxTasks}, task.LevelFeatures},
		{&task.SetQueue{Queue: "q", Settings: task.QueueSettings{DeadLetterQueue: "dead"}}, task.LevelFeatures},
		{&task.PutSchedule{Spec: task.ScheduleSpec{Expression: "0 0 * * *"}}, task.LevelFeatures},
		{&task.DeleteQueue{Queue: "q"}, task.LevelCorrected},
		{&task.EvictFinished{}, 5},
		{&task.CutErrors{}, 13},
		{&task.HoldTasks{}, 9},
		{&task.LiftHold{}, 9},
		{&task.RecordRenewer{}, 9},
		{&task.SetKeyLimits{}, 9},
		{&task.Finish{Outcomes: []task.Outcome{{Kind: task.OutcomeSnooze, Hold: &task.KeyHold{}}}}, 9},
		{&task.CreateBatch{Owner: &task.BatchOwner{Name: "shop"}}, 5},
		{&task.Correct{}, 5},
		{&task.Audited{Command: &task.Correct{}}, 5},
		{&task.AuditGroup{}, 5},
		{&task.Request{Owner: "o", Command: &task.Cancel{}}, 5},
		{&task.OpenProducer{Owner: "o"}, 5},
		{&task.Enqueue{Owner: "o"}, 5},
		{&task.Replace{}, task.LevelCorrected},
		{&task.SetSchedulePaused{Revision: 1}, task.LevelCorrected},
		{&task.PutDocument{Space: task.SpaceToken, Name: "t"}, task.LevelCorrected},
		{&task.Audited{Command: &task.Tick{}}, task.LevelCorrected},
		{&task.Request{ID: "x", Command: &task.Audited{}}, task.LevelCorrected},
		{&task.Request{ID: "x", Command: &task.DeleteDocument{Space: task.SpaceToken, Name: "t"}}, task.LevelCorrected},
		{&task.PutSchedule{Policy: task.SchedulePolicy{MaxRuns: 1}}, task.LevelCorrected},
		{&task.PutSchedule{Group: &task.TaskGroup{Kind: task.WorkflowGroup}}, task.LevelCorrected},
		{&task.Enqueue{Tasks: []task.NewTask{{SingletonKey: "k"}, {SingletonKey: "k", Ordered: true}}}, task.LevelCorrected},
		{&task.EnqueueGraph{Tasks: []task.NewTask{{SingletonKey: "k", Ordered: true}}}, task.LevelCorrected},
		{&task.CreateBatch{Callbacks: [3]*task.NewTask{{SingletonKey: "k", Ordered: true}}}, task.LevelCorrected},
		{&task.PutSchedule{Template: task.NewTask{SingletonKey: "k", Ordered: true}}, task.LevelCorrected},
		{&task.ImportTasks{Tasks: []task.ImportedTask{{NewTask: task.NewTask{SingletonKey: "k", Ordered: true}}}}, task.LevelCorrected},
		{&task.PutSchedule{Spec: task.ScheduleSpec{Expression: "0 0 L * *", Dialect: task.DialectCrond}}, task.LevelCorrected},
	} {
		if got := task.LevelOf(x.command); got != x.want {
			t.Errorf("%s: level %d, want %d", show([]task.Command{x.command}), got, x.want)
		}
	}
}

// TestGraphsRequireFeatureLevel checks the feature level of workflows and conditional dependencies.
func TestGraphsRequireFeatureLevel(t *testing.T) {
	enqueue := func(n task.NewTask) task.Command { return &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}, n}} }
	for name, x := range map[string]struct {
		command task.Command
		level   uint32
	}{
		"graph":       {&task.EnqueueGraph{}, task.LevelFeatures},
		"in request":  {&task.Request{ID: "x", Command: &task.CancelWorkflow{ID: 1}}, task.LevelFeatures},
		"edge":        {enqueue(task.NewTask{Edges: []task.Edge{{Parent: 1}}}), task.LevelFeatures},
		"policy":      {enqueue(task.NewTask{OnParentFailure: task.ParentFailureCancel}), task.LevelFeatures},
		"result":      {enqueue(task.NewTask{DependsOn: []task.ID{1}, Ended: []task.ParentOutcome{{ID: 1}}}), task.LevelFeatures},
		"as of old":   {enqueue(task.NewTask{DependsOn: []task.ID{1}, ParentsDone: []task.ID{1}}), task.BaseLevel},
		"crash":       {&task.Finish{Outcomes: []task.Outcome{{}, {Kind: task.OutcomeCrash}}}, task.LevelCrashOutcome},
		"independent": {enqueue(task.NewTask{}), task.BaseLevel},
	} {
		if got := task.LevelOf(x.command); got != x.level {
			t.Errorf("%s: level %d, want %d", name, got, x.level)
		}
	}
}
