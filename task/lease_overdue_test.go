package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// outcomeOf returns a task's state and what has ended its last attempt.
func (s *stepping) outcomeOf(id task.ID) []any {
	got := s.get(id)
	if len(got.Errors) == 0 {
		return []any{got.State}
	}
	return []any{got.State, got.Errors[len(got.Errors)-1].Cause}
}

func (s *stepping) expireWorker(started ...uint64) {
	s.apply(&task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: s.worker, Started: started}}})
}

func TestTimeoutDoesNotHideTheOnlyDeath(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		l := s.begin(task.NewTask{Timeout: second, MaxWorkerDeaths: 1})
		s.pass(second)
		s.reload()
		s.expireWorker(l.Token)
		want := map[bool][]any{false: {task.Scheduled, task.CauseTimeout}, true: {task.DeadLetter, task.CauseWorkerLost}}
		same(t, "outcome", s.outcomeOf(l.ID), want[changed])
	})
}

func TestTimeoutDoesNotUseAnUnstartedLastAttempt(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		unstarted := s.begin(task.NewTask{Timeout: second, MaxAttempts: 1})
		started := s.begin(task.NewTask{Timeout: second, MaxAttempts: 1})
		earlier := s.begin(task.NewTask{Timeout: second, MaxAttempts: 2})
		s.pass(second)
		same(t, "an earlier attempt", s.outcomeOf(earlier.ID), []any{task.Scheduled, task.CauseTimeout})

		s.reload()
		s.expireWorker(started.Token)
		want := map[bool][]any{false: {task.DeadLetter, task.CauseTimeout}, true: {task.Pending}}
		same(t, "the unstarted attempt", s.outcomeOf(unstarted.ID), want[changed])
		same(t, "the started attempt", s.outcomeOf(started.ID), []any{task.DeadLetter, task.CauseTimeout})
	})
}

func TestOverdueLeaseAcceptsNoWork(t *testing.T) {
	s := newRerunning(t)
	l := s.begin(task.NewTask{Timeout: second, MaxWorkerDeaths: 1})
	s.pass(second)
	same(t, "overdue leases", s.view().OverdueLeases(s.worker), []task.LeaseRef{{ID: l.ID, Token: l.Token}})

	_, code := s.try(l, stepWrite("late", "value"))
	same(t, "a step", code, task.StaleToken)
	same(t, "a completion", s.apply(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token}}}).Items[0].Code, task.StaleToken)
	same(t, "outcome", s.outcomeOf(l.ID), []any{task.Scheduled, task.CauseTimeout})
}

func TestOverdueLeaseThatNeverStartedIsFree(t *testing.T) {
	s := newRerunning(t)
	l := s.begin(task.NewTask{Timeout: second, MaxAttempts: 1})
	s.pass(second)
	s.end(l.ID, task.OutcomeUnstarted, 0)
	same(t, "outcome", s.outcomeOf(l.ID), []any{task.Pending})
}

func TestOverdueLeaseSurvivesARewind(t *testing.T) {
	s := newRerunning(t)
	l := s.begin(task.NewTask{Timeout: second, MaxWorkerDeaths: 1})
	s.pass(day)
	s.rewindTo(start)
	same(t, "overdue leases", s.view().OverdueLeases(s.worker), []task.LeaseRef{{ID: l.ID, Token: l.Token}})
}
