package task_test

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/task"
)

// newFailing returns a machine with a schedule "s", whose first run has been leased.
func newFailing(t *testing.T, level uint32, overlap task.OverlapPolicy, template task.NewTask) (*stepping, task.Leased) {
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: level})
	template.Queue = "q"
	s.put(task.SchedulePolicy{Overlap: overlap}, template)
	s.fire()
	return s, s.next()
}

// failTimes fails a run n times, so that its last backoff is long. An operator's retry skips the earlier backoffs.
func (s *stepping) failTimes(id task.ID, n int) {
	for range n {
		s.end(id, task.OutcomeFail, 0)
		s.do(&task.Retry{IDs: []task.ID{id}}, &task.Lease{Session: s.worker, Max: 1})
	}
}

func TestTickEndsOnlyTheBuiltInBackoff(t *testing.T) {
	fail := task.Outcome{Kind: task.OutcomeFail}
	hourly := task.Backoff{Initial: hour}
	tests := []struct {
		name     string
		level    uint32 // 0 is levelResume
		overlap  task.OverlapPolicy
		template task.NewTask
		queue    task.QueueSettings
		outcome  task.Outcome
		then     func(s *stepping, id task.ID)
		ends     bool
	}{
		{name: "skip", outcome: fail, ends: true},
		{name: "queue-one", overlap: task.OverlapQueueOne, outcome: fail, ends: true},
		{name: "a new priority", outcome: fail, ends: true, then: func(s *stepping, id task.ID) {
			s.do(&task.Reschedule{ID: id, KeepTime: true, Priority: 9})
		}},
		{name: "a pause", outcome: fail, ends: true, then: func(s *stepping, _ task.ID) {
			s.do(&task.SetSchedulePaused{Name: "s", Paused: true}, &task.SetSchedulePaused{Name: "s", Next: s.clock + second})
		}},
		{name: "level 9", level: 9, outcome: fail},
		{name: "allow", overlap: task.OverlapAllow, outcome: fail},
		{name: "replace-waiting", overlap: task.OverlapReplaceWaiting, outcome: fail},
		{name: "the task's backoff", template: task.NewTask{Backoff: hourly}, outcome: fail},
		{name: "the queue's backoff", queue: task.QueueSettings{Backoff: hourly}, outcome: fail},
		{name: "the task's limit", template: task.NewTask{MaxAttempts: 25}, outcome: fail},
		{name: "the queue's limit", queue: task.QueueSettings{MaxAttempts: 25}, outcome: fail},
		{name: "a limit of an earlier template", template: task.NewTask{MaxAttempts: 100}, outcome: fail, then: func(s *stepping, _ task.ID) {
			s.put(task.SchedulePolicy{}, task.NewTask{Queue: "q"})
		}},
		{name: "RetryAfter", outcome: task.Outcome{Kind: task.OutcomeFail, Delay: 120 * second}},
		{name: "a snooze", outcome: task.Outcome{Kind: task.OutcomeSnooze, Delay: hour}},
		{name: "an operator's delay", outcome: fail, then: func(s *stepping, id task.ID) {
			s.do(&task.Reschedule{ID: id, Delay: hour, Priority: task.KeepPriority})
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s, l := newFailing(t, cmp.Or(tt.level, levelResume), tt.overlap, tt.template)
			s.do(&task.SetQueue{Queue: "q", Fields: task.FieldMaxAttempts | task.FieldBackoff, Settings: tt.queue})
			s.failTimes(l.ID, 10)
			tt.outcome.ID, tt.outcome.Token = l.ID, s.get(l.ID).Token
			s.apply(&task.Finish{Outcomes: []task.Outcome{tt.outcome}})
			if tt.then != nil {
				tt.then(s, l.ID)
			}
			before := s.get(l.ID)
			s.fire()
			s.checkInvariants()
			got, want := s.get(l.ID), []any{task.Scheduled, before.RunAt, before.MaxAttempts}
			if tt.ends {
				want = []any{task.Pending, task.Time(0), before.MaxAttempts + 1}
			}
			same(t, "state, run time and attempt limit", []any{got.State, got.RunAt, got.MaxAttempts}, want)
		})
	}
}

func TestTickEndsTheBackoffOfATimeout(t *testing.T) {
	s, l := newFailing(t, levelResume, task.OverlapSkip, task.NewTask{Timeout: second})
	s.failTimes(l.ID, 10)
	s.pass(second)
	s.do(&task.TriggerSchedule{Name: "s"})
	same(t, "state after a trigger", s.state(l.ID), task.Scheduled)
	s.fire()
	same(t, "state after a tick", s.state(l.ID), task.Pending)
}

func TestRetryAtATickWaitsForAHold(t *testing.T) {
	s, l := newFailing(t, levelResume, task.OverlapSkip, task.NewTask{})
	s.failTimes(l.ID, 10)
	s.end(l.ID, task.OutcomeFail, 0)
	s.do(&task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldQueue}, For: 90 * second})
	s.fire()
	same(t, "leases during the hold", len(s.leaseAll()), 0)
	s.pass(30 * second)
	same(t, "the lease after the hold", s.next().ID, l.ID)
}

func TestTickKeepsTheBackoffsOfWorkflowsAndBatches(t *testing.T) {
	for _, kind := range []task.GroupKind{task.WorkflowGroup, task.BatchGroup} {
		s := newStepping(t)
		s.do(&task.RaiseFeatureLevel{Level: levelResume},
			&task.PutSchedule{Name: "s", Group: &task.TaskGroup{Kind: kind, Tasks: []task.NewTask{{Queue: "q"}}}, Next: s.clock + second})
		s.fire()
		l := s.next()
		s.failTimes(l.ID, 10)
		s.end(l.ID, task.OutcomeFail, 0)
		s.fire()
		same(t, "state", s.state(l.ID), task.Scheduled)
	}
}

// outage describes a schedule whose first run always fails.
type outage struct {
	interval, attempt task.Duration
	noWorker          task.Duration // before the first attempt
}

// play runs the outage until the run is a dead letter. It returns the run, and its longest wait for a retry.
func (o outage) play(s *stepping) (dead task.Task, longestWait task.Duration) {
	s.do(&task.PutSchedule{Name: "s", Template: task.NewTask{Queue: "q"}, Next: s.clock + o.interval})
	nextTick := s.clock + o.interval
	advance := func(to task.Time) {
		for ; nextTick <= to; nextTick += o.interval {
			s.clock = nextTick
			s.do(&task.FireSchedules{Ticks: []task.ScheduleTick{{Schedule: "s", Revision: 1, Nominal: nextTick, Next: nextTick + o.interval}}})
		}
		s.clock = to
	}
	advance(nextTick + o.noWorker)
	for {
		l := s.leaseAll()[0]
		advance(s.clock + o.attempt)
		s.end(l.ID, task.OutcomeFail, 0)
		run, failedAt := s.get(l.ID), s.clock
		if run.State == task.DeadLetter {
			same(s.t, "the last lease's attempt", l.Attempt, l.MaxAttempts)
			return run, longestWait
		}
		same(s.t, "the lease had attempts left", l.Attempt < l.MaxAttempts, true)
		for s.state(l.ID) == task.Scheduled {
			advance(min(run.RunAt, nextTick))
			s.do(&task.Tick{})
		}
		longestWait = max(longestWait, s.clock-failedAt)
	}
}

// TestFailingRunDiesNoSooner compares the time until the dead letter with the longest that it can take without ticks. A run that has waited
// for 24 whole backoffs may die earlier, as it does below the level.
func TestFailingRunDiesNoSooner(t *testing.T) {
	const minute = 60 * second
	outages := []outage{
		{interval: minute, attempt: second}, {interval: 15 * minute, attempt: second},
		{interval: minute, attempt: second, noWorker: 24 * hour}, {interval: minute, attempt: 2*hour + second},
	}
	if suite.Long() { // the shortest interval needs the most attempts, which must fit in 16 bits
		outages = append(outages, outage{interval: second, attempt: second / 100})
	}
	for _, o := range outages {
		t.Run(fmt.Sprintf("%+v", o), func(t *testing.T) {
			s := newStepping(t)
			s.do(&task.RaiseFeatureLevel{Level: levelResume})
			dead, wait := o.play(s)
			took, least := dead.FinishedAt-dead.EnqueuedAt, o.noWorker+25*o.attempt+longestRetrying
			if took < least || took > least+longestRetrying || wait > o.interval {
				t.Errorf("got a dead letter after %v and waits of up to %v, want at least %v and one interval", goDuration(took), goDuration(wait), goDuration(least))
			}
			s.apply(&task.Retry{IDs: []task.ID{dead.ID}})
			same(t, "attempt limit of the retried dead letter", s.get(dead.ID).MaxAttempts, 25)
		})
	}
}

// TestRareTicksChangeNothing has a daily run, whose attempts end before its next tick.
func TestRareTicksChangeNothing(t *testing.T) {
	var dead []task.Task
	for _, level := range []uint32{9, levelResume} {
		s := newStepping(t)
		s.do(&task.RaiseFeatureLevel{Level: level})
		run, _ := outage{interval: 24 * hour, attempt: second}.play(s)
		dead = append(dead, run)
	}
	same(t, "dead letter", dead[1], dead[0])
}

func TestRetriedDeadLetterKeepsAChosenLimit(t *testing.T) {
	s, l := newFailing(t, levelResume, task.OverlapSkip, task.NewTask{MaxAttempts: 30})
	s.failTimes(l.ID, 30)
	got := s.get(l.ID)
	same(t, "failures and limit", []uint16{got.Failures, got.MaxAttempts}, []uint16{0, 30})
}

// TestProgressRemovesAddedAttempts protects steps, which inherit the limit of their task and retry without regard to ticks.
func TestProgressRemovesAddedAttempts(t *testing.T) {
	s, l := newFailing(t, levelResume, task.OverlapSkip, task.NewTask{})
	s.failTimes(l.ID, 10)
	s.end(l.ID, task.OutcomeFail, 0)
	s.fire()
	l = s.next()
	same(t, "limit after a tick", l.MaxAttempts, 26)
	s.write(l, stepWrite("a", ""))
	same(t, "limit after a step", s.get(l.ID).MaxAttempts, 25)
}

func TestRewindMovesTheBackoffOfARun(t *testing.T) {
	s := newStepping(t)
	s.do(&task.RaiseFeatureLevel{Level: levelResume})
	s.leap(lead)
	s.put(task.SchedulePolicy{}, task.NewTask{Queue: "q"})
	s.fire()
	id := s.next().ID
	s.failTimes(id, 10)
	s.end(id, task.OutcomeFail, 0)
	wait := s.get(id).RunAt - s.clock
	s.rewindTo(s.clock - lead)
	same(t, "the remaining wait", s.get(id).RunAt-s.clock, wait)
}
