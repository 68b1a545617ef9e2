package task_test

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// droppedWork reports whether a workflow or batch ended without running the tasks that it should have run.
func (m *model) droppedWork(id task.ID) bool {
	switch m.groupOf(id) {
	case task.WorkflowGroup:
		c := m.workflowView(m.workflow(id)).Counts
		return c.Completed == 0 || c.Deleted > 0
	case task.BatchGroup:
		c := m.batchCounts(m.batches[id])
		return c.Cancelled+c.Deleted > 0
	}
	return false
}

// recordRun records a run that t has ended.
func (m *model) recordRun(s *modelSchedule, id task.ID, t *modelTask, as task.State) {
	if m.level < task.LevelScheduleHealth {
		return
	}
	run := task.Run{ID: id, Group: m.groupOf(id), Nominal: t.NominalTime, Created: t.EnqueuedAt, Ended: m.now, State: as}
	if b, ok := m.batches[id]; ok {
		run.Created = b.CreatedAt
	}
	switch {
	case as == task.Completed && !m.droppedWork(id):
		run.Retried = len(t.Errors) > 0
	case as != task.DeadLetter:
		run.State, run.Superseded = task.Cancelled, t.Reason == task.ReasonSuperseded
	}
	s.putRun(m.level, run)
}

// recordRecovery records the success of a run whose dead letters were retried.
func (m *model) recordRecovery(s *modelSchedule, t *modelTask, as task.State) {
	if as != task.Completed && (as != task.Cancelled || t.Reason != task.ReasonNotNeeded) {
		return
	}
	for _, run := range s.runs {
		id := [...]task.ID{task.NoGroup: t.ID, task.WorkflowGroup: t.Workflow, task.BatchGroup: t.Batch}[run.Group]
		switch {
		case id != run.ID || run.State != task.DeadLetter || m.groupOf(id) != run.Group:
		case run.Group == task.NoGroup && as != task.Completed:
		case run.Group != task.NoGroup && (m.unfinished(id) || m.groupEnd(id) != task.Completed || m.droppedWork(id)):
		default:
			run.State, run.Ended, run.Retried = task.Completed, m.now, true
			s.putRun(m.level, run)
		}
	}
}

func (s *modelSchedule) putRun(level uint32, run task.Run) {
	runs := append(slices.DeleteFunc(slices.Clone(s.runs), func(r task.Run) bool { return r.ID == run.ID }), run)
	byID := func(a, b task.Run) int { return cmp.Compare(a.ID, b.ID) }
	slices.SortFunc(runs, byID)
	if level > task.LevelScheduleHealth {
		slices.SortStableFunc(runs, func(a, b task.Run) int { return cmp.Compare(a.Ended, b.Ended) })
	}
	failure, recovery := -1, -1
	for i, r := range runs {
		if level > task.LevelScheduleHealth && (r.State == task.DeadLetter || r.Superseded) {
			failure = i
		}
	}
	for i := len(runs) - 1; failure >= 0 && i > failure; i-- {
		if runs[i].State == task.Completed && runs[i].ID > runs[failure].ID {
			recovery = i
		}
	}
	s.runs = nil
	for i, r := range runs {
		if i >= len(runs)-task.KeptRuns || i == failure || i == recovery {
			s.runs = append(s.runs, r)
		}
	}
	slices.SortFunc(s.runs, byID)
	if run.State == task.Completed && run.ID >= s.success.ID {
		s.success = run
	}
}

func compareRuns(t reporter, r *replica, s *modelSchedule) {
	t.Helper()
	runs, success := r.machine.View().ScheduleRuns(s.Name)
	same(t, "runs of "+s.Name, runs, s.runs)
	same(t, "last success of "+s.Name, success, s.success)
}
