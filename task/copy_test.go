package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// bothLevels runs a test at level 14, which is frozen, and at the level that changes the rule.
func bothLevels(t *testing.T, test func(t *testing.T, s *stepping, changed bool)) {
	for _, level := range []uint32{rerunLevel - 1, rerunLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			d := newDirectAt(t, level)
			test(t, &stepping{d, d.session("q")}, level == rerunLevel)
		})
	}
}

func newRerunning(t *testing.T) *stepping { return newScheduling(t, task.QueueSettings{}) }

func copyWith(original task.ID, inputs task.Inputs) task.NewTask {
	return task.NewTask{Queue: "q", RetryOf: original, Inputs: &inputs}
}

func TestCopyGetsItsOriginalsInputs(t *testing.T) {
	s := newRerunning(t)
	done, gone := s.begin(task.NewTask{}), s.begin(task.NewTask{})
	s.finish(done, task.OutcomeComplete, "25")
	s.finish(gone, task.OutcomeComplete, "17")
	live := s.begin(task.NewTask{})
	parents := []task.ParentOutcome{
		{ID: done.ID, Ref: "count", State: task.Completed, Result: []byte("25")},
		{ID: gone.ID, State: task.Completed, Omitted: true},
		{ID: live.ID, Omitted: true},
	}
	s.add(copyWith(done.ID, task.Inputs{Schedule: "deleted", NominalTime: start - day, WholeRun: true, Parents: parents}))
	s.reload()

	got := s.next() // it does not wait for the live parent
	same(t, "tick", []any{got.Schedule, got.NominalTime}, []any{"deleted", start - day})
	same(t, "parents", got.Parents, []task.ParentOutcome{parents[0], parents[1], {ID: live.ID, State: task.Running}})
}

func TestCopyIsARunOfItsTickButBlocksNone(t *testing.T) {
	s := newRerunning(t)
	s.put(task.SchedulePolicy{Overlap: task.OverlapSkip}, task.NewTask{Queue: "q"})
	s.add(copyWith(1, task.Inputs{Schedule: "s", NominalTime: start}))
	same(t, "entries after the copy of a part", len(s.ledger()), 0)

	whole := s.add(copyWith(1, task.Inputs{Schedule: "s", NominalTime: start, WholeRun: true}))
	s.reload()
	same(t, "history", s.ledger(), []task.LedgerEntry{{Sequence: 1, Nominal: start, Outcome: task.TickFired, Origin: task.FromRetry, Task: whole}})
	same(t, "the next tick", s.fire().Code, task.OK)
}

func TestInvalidCopiesAreRefused(t *testing.T) {
	s := newRerunning(t)
	parent := s.add(task.NewTask{Queue: "q"})
	waits := copyWith(parent, task.Inputs{})
	waits.DependsOn = []task.ID{parent}
	for name, n := range map[string]task.NewTask{
		"no original":       copyWith(0, task.Inputs{}),
		"dependencies":      waits,
		"unassigned parent": copyWith(parent, task.Inputs{Parents: []task.ParentOutcome{{ID: 99}}}),
		"unended outcome":   copyWith(parent, task.Inputs{Parents: []task.ParentOutcome{{ID: parent, State: task.Running}}}),
		"time of no tick":   copyWith(parent, task.Inputs{Schedule: "s", NominalTime: 1}),
	} {
		same(t, name, s.offer(n).Code, task.Invalid)
	}
	graph := &task.EnqueueGraph{Tasks: []task.NewTask{copyWith(parent, task.Inputs{})}}
	same(t, "in a workflow", s.apply(graph).Code, task.Invalid)
}
