package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

const canaryWait = 60 * second

// canaryRun is a bulk retry that has retried its first task.
type canaryRun struct {
	*stepping
	op, trial task.ID
}

func (s *stepping) startCanary() canaryRun {
	c := canaryRun{stepping: s, trial: s.kill(task.NewTask{Backoff: task.Backoff{Delays: []task.Duration{0}}})}
	start := retryDead()
	start.Plan.CanaryWait = canaryWait
	c.op = s.created(start)
	s.apply(&task.StepOperation{ID: c.op, Tasks: []task.OperationTask{{ID: c.trial, State: task.DeadLetter}}})
	return c
}

// verdictAfter lets time pass across a restart, evaluates the canary, and returns its result.
func (c canaryRun) verdictAfter(wait task.Duration) string {
	c.t.Helper()
	c.reload()
	c.pass(wait)
	op, _ := c.view().Operation(c.op)
	if op.State == task.OperationWaiting {
		c.apply(&task.StepOperation{ID: c.op})
		op, _ = c.view().Operation(c.op)
	}
	switch {
	case op.State == task.OperationStopped:
		return "failed"
	case op.Stage > 1:
		return "passed"
	case op.State == task.OperationRunning:
		return "needs another task"
	}
	return "open"
}

func TestCanaryThatCannotStartDoesNotPass(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		c := s.startCanary()
		if !changed {
			s.apply(&task.RaiseFeatureLevel{Level: rerunLevel}) // an operation keeps the rule with which it began
			same(t, "after the wait", c.verdictAfter(canaryWait), "passed")
			return
		}
		same(t, "after a day", c.verdictAfter(day), "open")
		op, _ := s.view().Operation(c.op)
		same(t, "unstarted", s.view().UnstartedTrials(&op), []task.ID{c.trial})

		s.pass(second)
		s.next()
		same(t, "during its own wait", c.verdictAfter(canaryWait-second), "open")
		same(t, "after its own wait", c.verdictAfter(second), "passed")
	})
}

func TestCanaryVerdicts(t *testing.T) {
	fail := func(c canaryRun, times int) {
		for range times {
			c.finish(c.next(), task.OutcomeFail, "503")
		}
	}
	sleep := func(c canaryRun) {
		l := c.next()
		c.suspend(l, false, c.write(l, sleepWrite("nap", day)).Number)
	}
	for name, tt := range map[string]struct {
		play          func(canaryRun)
		atOnce, atEnd string
	}{
		"completes":              {func(c canaryRun) { c.finish(c.next(), task.OutcomeComplete, "") }, "passed", "passed"},
		"recovers":               {func(c canaryRun) { fail(c, 2); c.finish(c.next(), task.OutcomeComplete, "") }, "passed", "passed"},
		"suspends":               {sleep, "passed", "passed"},
		"snoozes":                {func(c canaryRun) { c.end(c.next().ID, task.OutcomeSnooze, day) }, "open", "passed"},
		"is released":            {func(c canaryRun) { c.end(c.next().ID, task.OutcomeUnstarted, 0) }, "open", "open"},
		"fails once":             {func(c canaryRun) { fail(c, 1) }, "open", "failed"},
		"fails three times":      {func(c canaryRun) { fail(c, 3) }, "failed", "failed"},
		"kills its worker":       {func(c canaryRun) { c.finish(c.next(), task.OutcomeCrash, "") }, "open", "failed"},
		"dies":                   {func(c canaryRun) { c.finish(c.next(), task.OutcomeFailPermanent, "") }, "failed", "failed"},
		"is cancelled":           {func(c canaryRun) { c.apply(&task.Cancel{IDs: []task.ID{c.trial}}) }, "needs another task", "needs another task"},
		"fails and is cancelled": {func(c canaryRun) { fail(c, 1); c.apply(&task.Cancel{IDs: []task.ID{c.trial}}) }, "failed", "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRerunning(t).startCanary()
			tt.play(c)
			same(t, "at once", c.verdictAfter(0), tt.atOnce)
			same(t, "after the wait", c.verdictAfter(canaryWait), tt.atEnd)
		})
	}
}
