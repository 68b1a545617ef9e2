package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// loginCode gives up long before its first retry.
var loginCode = task.NewTask{Queue: "q", GiveUpAfter: hour, Backoff: task.Backoff{Delays: []task.Duration{day}}}

// waysToWait end the lease of a task, which would then wait for a day or longer.
var waysToWait = map[string]func(s *stepping, l task.Leased){
	"a backoff":        func(s *stepping, l task.Leased) { s.finish(l, task.OutcomeFail, "503") },
	"a snooze":         func(s *stepping, l task.Leased) { s.end(l.ID, task.OutcomeSnooze, day) },
	"a release":        func(s *stepping, l task.Leased) { s.finish(l, task.OutcomeRelease, "") },
	"an undone lease":  func(s *stepping, l task.Leased) { s.giveBack(l.ID) },
	"a crash":          func(s *stepping, l task.Leased) { s.finish(l, task.OutcomeCrash, "") },
	"a step's backoff": func(s *stepping, l task.Leased) { s.failStep(l, 1) },
	"a sleep":          func(s *stepping, l task.Leased) { s.write(l, sleepWrite("z", day)); s.suspend(l, false) },
	"a signal":         func(s *stepping, l task.Leased) { s.write(l, waitWrite("go", 0)); s.suspend(l, false) },
}

func TestWaitingTaskGivesUpAtItsLimit(t *testing.T) {
	for name, wait := range waysToWait {
		t.Run(name, func(t *testing.T) {
			s := newScheduling(t, task.QueueSettings{})
			wait(s, s.begin(loginCode))
			s.pass(start + hour - 1 - s.clock)
			same(t, "waiting just before the limit", waiting(s.state(1)), true)
			s.pass(1)
			s.is(1, "dead_letter expired")

			s.pass(second)
			s.apply(&task.Retry{IDs: []task.ID{1}})
			same(t, "limit after a retry", s.get(1).GiveUpAt, s.clock+hour)
			same(t, "leased after a retry", s.leasedIDs(), []task.ID{1})
		})
	}
}

func TestRunningAttemptMayFinishButNotWait(t *testing.T) {
	for name, wait := range waysToWait {
		t.Run(name, func(t *testing.T) {
			s := newScheduling(t, task.QueueSettings{})
			waits, succeeds := s.begin(loginCode), s.begin(loginCode)
			s.pass(2 * hour)
			wait(s, waits)
			s.is(waits.ID, "dead_letter expired")
			s.end(succeeds.ID, task.OutcomeComplete, 0)
			same(t, "state after a success", s.state(succeeds.ID), task.Completed)
		})
	}
}

func TestFailureTaskOfATaskThatGaveUp(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	n := loginCode
	n.Cost = 7
	n.OnFailure = task.FailureHandler{Kind: "report"}
	s.failNew(1, n)
	s.pass(hour)

	dead, report := s.get(1), s.get(2)
	same(t, "gave up", dead.GaveUp(), true)
	same(t, "failure", *report.Failure, task.FailedTask{ID: 1, Queue: "q", Reason: task.ReasonExpired, Error: "503"})
	same(t, "inherited limit", report.GiveUpAt, 0)
	same(t, "inherited cost", report.Cost, 0)
}

func TestChildOutlivesAParentThatGaveUp(t *testing.T) {
	s := &stepStage{stepping: newScheduling(t, task.QueueSettings{}), leases: map[task.ID]task.Leased{}}
	s.add(loginCode)
	s.run([]string{"lease", "child 1 send", "suspend 1", "wait 2h"})
	s.is(1, "dead_letter expired")
	same(t, "leased", s.leasedIDs(), []task.ID{2})
}

func TestGracefulCancellationReplacesTheLimit(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	waysToWait["a sleep"](s, s.begin(loginCode))
	s.apply(&task.Cancel{IDs: []task.ID{1}, Grace: day})
	s.pass(2 * hour)
	same(t, "leased to compensate", s.leasedIDs(), []task.ID{1})
}

func TestWhatMovesTheLimit(t *testing.T) {
	debounced := loginCode
	debounced.UniqueKey = "k"
	debounced.UniqueMode = task.UniqueDebounce
	reschedule := &task.Reschedule{ID: 1, Delay: day, Priority: task.KeepPriority}
	for name, c := range map[string]struct {
		first task.OutcomeKind
		then  task.Command // a second later
		want  task.Duration
	}{
		"rescheduling before the start": {task.OutcomeUnstarted, reschedule, day + hour},
		"rescheduling after it":         {task.OutcomeFail, reschedule, hour},
		"a retry within the period":     {task.OutcomeFailPermanent, &task.Retry{IDs: []task.ID{1}}, hour},
		"a debounce in a backoff":       {task.OutcomeFail, &task.Enqueue{Tasks: []task.NewTask{debounced}}, second + hour},
	} {
		s := newScheduling(t, task.QueueSettings{})
		s.finish(s.begin(debounced), c.first, "")
		s.pass(second)
		s.apply(c.then)
		same(t, name, s.get(1).GiveUpAt-start, c.want)
	}
}

func TestRewindCorrectsTheLimit(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	before := s.add(task.NewTask{Queue: "q", GiveUpAfter: 2 * lead})
	s.leap(lead)
	during := s.add(loginCode)
	absolute := s.add(task.NewTask{Queue: "q", RunAt: start + 2*lead, GiveUpAfter: hour})
	s.rewindTo(start)
	same(t, "enqueued before the jump", s.get(before).GiveUpAt, start+2*lead)
	same(t, "enqueued after it", s.get(during).GiveUpAt, start+hour)
	same(t, "with an absolute run time", s.get(absolute).GiveUpAt, start+2*lead+hour)
}

func TestLeaseTakesNoExpiredTask(t *testing.T) {
	for _, c := range []struct {
		level  uint32
		of     task.NewTask
		leased int
	}{
		{11, task.NewTask{Queue: "q", TTL: hour}, 100},
		{12, task.NewTask{Queue: "q", TTL: hour}, 0},
		{12, loginCode, 0},
	} {
		s := newStepping(t)
		s.do(&task.RaiseFeatureLevel{Level: c.level})
		s.enqueue(maxTransitions+1, c.of)
		fresh := s.add(task.NewTask{Queue: "q"})
		s.clock += hour
		same(t, fmt.Sprint("leased at level ", c.level), len(s.leaseAll()), c.leased)
		if c.leased == 0 {
			same(t, "expired by one command", s.queue("q").DeadLettered, maxTransitions)
			same(t, "leased next", s.leasedIDs(), []task.ID{fresh})
		}
	}
}

func TestImportedJobThatHasStartedIsNotCancelled(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	job := loginCode
	job.GiveUpAfter = 30 * second
	job.Labels = []task.Label{{Key: task.ImportLabel, Value: "a"}}
	s.put(task.SchedulePolicy{Grace: 60 * second}, job)
	for range 2 {
		s.fire()
		s.finish(s.next(), task.OutcomeFail, "503")
		s.pass(31 * second)
	}
	same(t, "dead letters", s.queue("q").Live[task.DeadLetter], 2)
}

func TestLabelsAreFoundBesideALimitAndACost(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	label := task.Label{Key: "order", Value: "7"}
	s.add(task.NewTask{Queue: "q", GiveUpAfter: hour, Cost: 300, Labels: []task.Label{label}})
	found, _ := s.view().List(task.ListFilter{Label: label, Limit: 10, Scan: 10})
	same(t, "tasks with the label", len(found), 1)
}
