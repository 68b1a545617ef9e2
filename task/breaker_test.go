package task_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// mail is a task that calls the failing service. Its retries come too late to matter.
var mail = task.NewTask{Queue: "q", Kind: "mail", FairKey: "acme", Backoff: task.Backoff{Delays: []task.Duration{day}}}

// inBothModes runs a test with a breaker for the kind of mail, and with one for its key.
func inBothModes(t *testing.T, test func(s *stepping, target task.HoldTarget)) {
	t.Run("kind", func(t *testing.T) {
		test(newScheduling(t, task.QueueSettings{Breaker: task.BreakerKind}), task.HoldTarget{Scope: task.HoldKind, Name: "mail"})
	})
	t.Run("key", func(t *testing.T) {
		test(newScheduling(t, task.QueueSettings{Breaker: task.BreakerKey}), task.HoldTarget{Scope: task.HoldKey, Name: "acme"})
	})
}

func (s *stepping) failNew(n int, of task.NewTask) {
	s.t.Helper()
	for range n {
		s.finish(s.begin(of), task.OutcomeFail, "503")
	}
}

func (s *stepping) expectOpen(want int) {
	s.t.Helper()
	same(s.t, "open breakers", s.queue("q").OpenBreakers, want)
}

func (s *stepping) untilProbe() task.Duration {
	return s.view().OpenBreakers("q", "", 1)[0].NextProbe - s.clock
}

// failStep records a failed attempt of a step, and suspends the task for the step's backoff.
func (s *stepping) failStep(l task.Leased, attempt uint32) {
	s.t.Helper()
	stage := &stepStage{stepping: s, leases: map[task.ID]task.Leased{l.ID: l}}
	stage.run([]string{
		fmt.Sprintf(`sleep %d "send (retry)" for=24h`, l.ID),
		fmt.Sprintf("step %d send error=503 attempt=%d run", l.ID, attempt),
		fmt.Sprintf("suspend %d", l.ID),
	})
}

func TestWhatOpensABreaker(t *testing.T) {
	timed := mail
	timed.Timeout = second
	for name, c := range map[string]struct {
		fifth func(s *stepping)
		open  int
	}{
		"a failure":           {func(s *stepping) { s.failNew(1, mail) }, 1},
		"a timeout":           {func(s *stepping) { s.begin(timed); s.pass(second) }, 1},
		"a step's failure":    {func(s *stepping) { s.failStep(s.begin(mail), 1) }, 1},
		"a permanent failure": {func(s *stepping) { s.finish(s.begin(mail), task.OutcomeFailPermanent, "400") }, 0},
		"another target":      {func(s *stepping) { s.failNew(1, task.NewTask{Kind: "sms", FairKey: "other"}) }, 0},
		"after an hour":       {func(s *stepping) { s.pass(hour); s.failNew(1, mail) }, 0},
		"after a success": {func(s *stepping) {
			s.finish(s.begin(mail), task.OutcomeComplete, "")
			s.failNew(1, mail)
		}, 0},
		"a retry": {func(s *stepping) {
			s.apply(&task.Retry{IDs: []task.ID{1}})
			s.finish(s.next(), task.OutcomeFail, "503")
		}, 0},
		"a step's retry": {func(s *stepping) {
			s.apply(&task.Retry{IDs: []task.ID{1}})
			s.failStep(s.next(), 2)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(s *stepping, _ task.HoldTarget) {
				s.failNew(4, mail)
				s.expectOpen(0)
				c.fifth(s)
				s.expectOpen(c.open)
			})
		})
	}
}

func TestWhatClosesABreaker(t *testing.T) {
	outcome := func(o task.Outcome) func(*stepping, task.Leased) {
		return func(s *stepping, l task.Leased) {
			o.ID, o.Token = l.ID, l.Token
			s.apply(&task.Finish{Outcomes: []task.Outcome{o}})
		}
	}
	for name, c := range map[string]struct {
		event func(s *stepping, inFlight task.Leased)
		open  int
	}{
		"a completion":         {outcome(task.Outcome{Kind: task.OutcomeComplete}), 0},
		"a snooze":             {outcome(task.Outcome{Kind: task.OutcomeSnooze, Delay: hour}), 0},
		"a snooze with a hold": {outcome(task.Outcome{Kind: task.OutcomeSnooze, Delay: hour, Hold: &task.KeyHold{}}), 1},
		"an unreached handler": {outcome(task.Outcome{Kind: task.OutcomeSnooze, Delay: hour, Data: []byte("503")}), 1},
		"a release":            {outcome(task.Outcome{Kind: task.OutcomeRelease}), 1},
		"a permanent failure":  {outcome(task.Outcome{Kind: task.OutcomeFailPermanent}), 1},
		"a sleep":              {func(s *stepping, l task.Leased) { s.write(l, sleepWrite("z", day)); s.suspend(l, false) }, 0},
		"a step's backoff":     {func(s *stepping, l task.Leased) { s.failStep(l, 1) }, 1},
		"almost an hour":       {func(s *stepping, _ task.Leased) { s.pass(hour - 1) }, 1},
		"an hour":              {func(s *stepping, _ task.Leased) { s.pass(hour) }, 0},
		"turning it off":       {func(s *stepping, _ task.Leased) { s.apply(setAll(task.QueueSettings{})) }, 0},
		"the same setting":     {func(s *stepping, _ task.Leased) { s.apply(setAll(s.queue("q").Settings)) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(s *stepping, _ task.HoldTarget) {
				inFlight := s.begin(mail)
				s.failNew(5, mail)
				c.event(s, inFlight)
				s.expectOpen(c.open)
			})
		})
	}
}

func TestTasksWithoutAKeyHaveNoBreaker(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{Breaker: task.BreakerKey})
	s.failNew(6, task.NewTask{})
	s.expectOpen(0)
}

func TestBreakerIsTurnedOnAfterEveryTaskHasFailed(t *testing.T) {
	s := newScheduling(t, task.QueueSettings{})
	s.failNew(6, mail)
	s.pass(day)
	s.apply(setAll(task.QueueSettings{Breaker: task.BreakerKind}))
	for range 5 {
		s.finish(s.next(), task.OutcomeFail, "503")
	}
	s.expectOpen(1)
}

func TestProbesArePacedAndAlternate(t *testing.T) {
	inBothModes(t, func(s *stepping, _ task.HoldTarget) {
		s.failNew(5, mail)
		s.enqueue(5, mail)
		other := s.add(task.NewTask{Queue: "q", Kind: "sms"})
		same(s.t, "leased while paused", s.leasedIDs(), []task.ID{other})
		same(s.t, "first interval", s.untilProbe(), second/10)

		s.pass(20 * second)
		same(s.t, "first probe", s.leasedIDs(), []task.ID{6})
		same(s.t, "interval after 20 s", s.untilProbe(), 2*second)

		s.pass(600 * second)
		same(s.t, "second probe", s.leasedIDs(), []task.ID{10})
		same(s.t, "longest interval", s.untilProbe(), 30*second)

		s.pass(200 * second)
		s.end(10, task.OutcomeFail, 0)
		same(s.t, "third probe", s.leasedIDs(), []task.ID{7})
		same(s.t, "interval after a call that hung", s.untilProbe(), 100*second)

		s.end(7, task.OutcomeComplete, 0)
		same(s.t, "leased after a success", s.leasedIDs(), []task.ID{8, 9})
	})
}

func TestBreakerAndHoldAreIndependent(t *testing.T) {
	inBothModes(t, func(s *stepping, target task.HoldTarget) {
		inFlight := s.begin(mail)
		s.failNew(5, mail)
		waiting := s.add(mail)
		s.apply(&task.HoldTasks{Queue: "q", Target: target, For: 1})
		s.pass(1)
		same(s.t, "leased after the hold has ended", len(s.leasedIDs()), 0)

		s.apply(&task.HoldTasks{Queue: "q", Target: target})
		s.finish(inFlight, task.OutcomeComplete, "")
		same(s.t, "leased after the breaker has closed", len(s.leasedIDs()), 0)
		s.apply(&task.LiftHold{Queue: "q", Target: target})
		same(s.t, "leased after both", s.leasedIDs(), []task.ID{waiting})
	})
}

func TestPausedTasksStayVisibleUntilLifted(t *testing.T) {
	inBothModes(t, func(s *stepping, target task.HoldTarget) {
		demand := func() uint64 { return s.view().Demand("q", nil, "").Runnable }
		s.failNew(5, mail)
		same(s.t, "demand without pending tasks", demand(), 0)

		urgent := mail
		urgent.Priority = 9
		s.enqueue(3, mail)
		s.enqueue(3, urgent)
		same(s.t, "oldest pending task", s.queue("q").OldestAt, s.clock)
		same(s.t, "held tasks", s.queue("q").Held, 0)
		same(s.t, "demand during a pause", demand(), 1)
		s.pass(second)
		same(s.t, "demand when a probe is due", demand(), 1)

		same(s.t, "lifted", s.apply(&task.LiftHold{Queue: "q", Target: target}).Items[0].Other, 1)
		same(s.t, "demand after the lift", demand(), 6)
	})
}

func TestBreakersLeaveRoomForHolds(t *testing.T) {
	inBothModes(t, func(s *stepping, target task.HoldTarget) {
		s.failNew(5, mail)
		same(s.t, "admitted", s.view().AdmitsControls(&task.HoldTasks{Queue: "q", Target: target}, "", 1), true)
	})
}

func TestDeletingAQueueClosesItsBreakers(t *testing.T) {
	inBothModes(t, func(s *stepping, _ task.HoldTarget) {
		s.failNew(5, mail)
		s.apply(&task.Delete{IDs: []task.ID{1, 2, 3, 4, 5}})
		same(s.t, "deletion", s.apply(&task.DeleteQueue{Queue: "q"}).Code, task.OK)
	})
}

func TestRewindEndsAnInflatedPause(t *testing.T) {
	inBothModes(t, func(s *stepping, _ task.HoldTarget) {
		inFlight := s.begin(mail)
		s.leap(lead)
		s.failNew(4, mail)
		s.finish(inFlight, task.OutcomeFail, "503")
		s.rewindTo(s.clock - lead)
		s.reload()
		same(s.t, "interval", s.untilProbe(), second/10)
	})
}

// manyKeysDown returns a machine whose next probe is the newest of one task for each key.
func manyKeysDown(t *testing.T, keys int) (s *stepping, newest task.ID) {
	s = newScheduling(t, task.QueueSettings{Breaker: task.BreakerKind})
	s.failNew(5, mail)
	c := &task.Enqueue{}
	for i := range keys {
		c.Tasks = append(c.Tasks, task.NewTask{Queue: "q", Kind: "mail", FairKey: fmt.Sprint(i)})
	}
	s.clock += second
	items := s.do(c, &task.Lease{Session: s.worker, Max: math.MaxUint32})[0].Items
	s.clock += second
	return s, items[keys-1].ID
}

func TestSearchForTheNewestProbeIsBounded(t *testing.T) {
	const tooMany = 4*maxTransitions + 2
	for name, c := range map[string]struct {
		keys, newerElsewhere int
		found                bool
	}{
		"many keys":             {tooMany, 10, true},
		"many tasks of others":  {10, tooMany, true},
		"many keys, and others": {tooMany, tooMany, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, want := manyKeysDown(t, c.keys)
			s.enqueue(c.newerElsewhere, task.NewTask{Queue: "other", Kind: "mail"})
			if !c.found {
				want = 7 // the next in line
			}
			same(t, "probe", s.leaseAll()[0].ID, want)
		})
	}
}

func TestBreakerNeedsLevel12(t *testing.T) {
	setting := setAll(task.QueueSettings{Breaker: task.BreakerKey})
	same(t, "at level 11", newDirect(t).do(&task.RaiseFeatureLevel{Level: 11}, setting)[1].Code, task.Invalid)
}

func TestFirstAttemptOfAFailureTaskIsNoProbe(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		s.apply(setAll(task.QueueSettings{Breaker: task.BreakerKey}))
		s.worker = uint64(s.created(&task.OpenSession{Kinds: []string{"mail", "report"}, Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}))
		s.failNew(5, mail)
		late := mail
		late.TTL = 1
		late.OnFailure.Kind = "report"
		s.enqueue(4, late)
		s.pass(20 * second)

		reports := s.leasedIDs()
		same(t, "first attempts", len(reports), map[bool]int{false: 1, true: 4}[changed])
		if changed {
			for _, id := range reports {
				s.end(id, task.OutcomeFail, 0)
			}
			s.pass(20 * second)
			same(t, "retries", len(s.leasedIDs()), 1)
		}
	})
}
