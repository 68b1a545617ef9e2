package task_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// streak returns the streak of queue q, which must be the same after a restart.
func (d *direct) streak() task.FailureStreak {
	d.t.Helper()
	d.checkInvariants()
	before := d.view().FailureStreak("q")
	d.reload()
	after := d.view().FailureStreak("q")
	same(d.t, "streak after a restart", after, before)
	return after
}

func (d *direct) completeFailureTask() {
	session := d.created(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q"}}, Kinds: []string{"failed"}})
	d.end(d.do(&task.Lease{Session: uint64(session), Max: 1})[0].Leased[0].ID, task.OutcomeComplete, 0)
}

func TestFailureStreak(t *testing.T) {
	plain := task.NewTask{Queue: "q"}
	end := func(d *direct, n task.NewTask, how task.OutcomeKind, delay task.Duration) task.ID {
		id := d.running(n)
		d.end(id, how, delay)
		return id
	}
	// Each case starts with the dead letters a and b.
	for name, tt := range map[string]struct {
		then     func(d *direct, a, b task.ID)
		failures uint64
		restarts bool
	}{
		"a failure":  {failures: 3, then: func(d *direct, _, _ task.ID) { end(d, plain, task.OutcomeFail, 0) }},
		"RetryAfter": {failures: 2, then: func(d *direct, _, _ task.ID) { end(d, plain, task.OutcomeFail, hour) }},
		"a snooze":   {failures: 2, then: func(d *direct, _, _ task.ID) { end(d, plain, task.OutcomeSnooze, hour) }},
		"a crash":    {failures: 2, then: func(d *direct, _, _ task.ID) { end(d, plain, task.OutcomeCrash, 0) }},
		"a quarantine": {failures: 3, then: func(d *direct, _, _ task.ID) {
			end(d, task.NewTask{Queue: "q", MaxWorkerDeaths: 1}, task.OutcomeCrash, 0)
		}},
		"a timeout": {failures: 3, then: func(d *direct, _, _ task.ID) {
			d.running(task.NewTask{Queue: "q", Timeout: second})
			d.clock += hour
			d.settle()
		}},
		"a schedule's run": {failures: 2, then: func(d *direct, _, _ task.ID) {
			d.put(task.SchedulePolicy{}, plain)
			d.fire()
			d.runNext("q", task.OutcomeFail)
		}},
		"a success":                  {then: func(d *direct, _, _ task.ID) { end(d, plain, task.OutcomeComplete, 0) }},
		"a success in another queue": {failures: 2, then: func(d *direct, _, _ task.ID) { end(d, task.NewTask{Queue: "r"}, task.OutcomeComplete, 0) }},
		"a failure handler succeeds": {failures: 3, then: func(d *direct, _, _ task.ID) {
			d.failTask("")
			d.completeFailureTask()
		}},
		"the failure handler of another queue succeeds": {then: func(d *direct, _, _ task.ID) {
			end(d, task.NewTask{Queue: "r", OnFailure: task.FailureHandler{Kind: "failed", Queue: "q"}}, task.OutcomeFailPermanent, 0)
			d.completeFailureTask()
		}},
		"a failure after a success": {failures: 1, restarts: true, then: func(d *direct, a, b task.ID) {
			end(d, plain, task.OutcomeComplete, 0)
			end(d, plain, task.OutcomeFail, 0)
			d.do(&task.Delete{IDs: []task.ID{a, b}})
		}},
		"a retry fails": {failures: 3, then: func(d *direct, a, _ task.ID) {
			d.do(&task.Retry{IDs: []task.ID{a}})
			d.runNext("q", task.OutcomeFail)
		}},
		"one is deleted": {failures: 2, then: func(d *direct, _, b task.ID) { d.do(&task.Delete{IDs: []task.ID{b}}) }},
		"both are gone":  {then: func(d *direct, a, b task.ID) { d.do(&task.Delete{IDs: []task.ID{a}}, &task.Cancel{IDs: []task.ID{b}}) }},
		"both are moved": {then: func(d *direct, a, b task.ID) { d.do(&task.Move{IDs: []task.ID{a, b}, Queue: "archive"}) }},
		"a failure after both are gone": {failures: 1, restarts: true, then: func(d *direct, a, b task.ID) {
			d.do(&task.Delete{IDs: []task.ID{a, b}})
			end(d, plain, task.OutcomeFail, 0)
		}},
	} {
		for _, dead := range []string{"", "dead"} {
			t.Run(name+"/"+dead, func(t *testing.T) {
				d := newDirect(t)
				d.do(&task.RaiseFeatureLevel{Level: 10})
				d.do(&task.SetQueue{Queue: "q", Fields: task.FieldDeadLetterQueue, Settings: task.QueueSettings{DeadLetterQueue: dead}})
				a := end(d, plain, task.OutcomeFailPermanent, 0)
				since := d.view().Now()
				d.clock += hour
				b := end(d, plain, task.OutcomeFailPermanent, 0)
				same(t, "streak", d.streak(), task.FailureStreak{Failures: 2, Tasks: 2, Since: since, Last: b})
				tt.then(d, a, b)
				got := d.streak()
				same(t, "failures", got.Failures, tt.failures)
				same(t, "the start is kept", got.Since == since, tt.failures > 0 && !tt.restarts)
				_, live := d.view().Task(got.Last)
				same(t, "the last task is live", live, got.Last != 0)
			})
		}
	}
}

// play runs a script in queue q. Each word is an attempt of the named task, which fails (-) or completes (+), or the task's deletion (!).
// The tasks "run" and "backfill" are those of schedule s.
func (d *direct) play(script string) {
	ids := map[string]task.ID{}
	for word := range strings.FieldsSeq(script) {
		name, action := word[:len(word)-1], word[len(word)-1]
		switch {
		case action == '!':
			d.do(&task.Delete{IDs: []task.ID{ids[name]}})
			continue
		case ids[name] != 0:
			d.do(&task.Retry{IDs: []task.ID{ids[name]}})
		case name == "run":
			ids[name] = d.created(&task.TriggerSchedule{Name: "s"})
		case name == "backfill":
			ids[name] = d.created(&task.BackfillSchedule{Name: "s", Nominals: []task.Time{start}})
		default:
			ids[name] = d.created(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}})
		}
		d.reload()
		if action == '+' {
			d.runNext("q", task.OutcomeComplete)
		} else {
			d.runNext("q", task.OutcomeFailPermanent)
		}
	}
}

func TestFailureStreakOfMixedWork(t *testing.T) {
	type counts struct{ failures, tasks uint64 }
	for script, atLevels10And11 := range map[string][2]counts{
		"a- run+ a-":          {{1, 1}, {2, 1}},
		"a- run- run- run+":   {{}, {1, 1}},
		"backfill- backfill-": {{}, {2, 1}},
		"backfill- run+":      {{}, {1, 1}},
		"a- backfill+":        {{}, {}},
		"a- b+ a- a- a-":      {{3, 1}, {}},
		"b+ a- a- a-":         {{3, 1}, {3, 1}},
		"a- b- c+ a- b- a-":   {{3, 2}, {3, 2}},
		"a- b- c+ a- b- b!":   {{2, 1}, {}},
		"a- b+ a- a- c-":      {{3, 2}, {1, 2}},
		"a- b+ c- a- a!":      {{2, 1}, {2, 1}},
	} {
		for i, want := range atLevels10And11 {
			level := uint32(10 + i)
			t.Run(fmt.Sprint(script, "/", level), func(t *testing.T) {
				d := newDirect(t)
				d.do(&task.RaiseFeatureLevel{Level: level})
				d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q"})
				d.play(script)
				got := d.streak()
				same(t, "streak", counts{got.Failures, got.Tasks}, want)
			})
		}
	}
}

func TestRecoveredTaskIsNoStraggler(t *testing.T) {
	s := &stepStage{stepping: newStepping(t), leases: map[task.ID]task.Leased{}}
	s.run([]string{
		"level 11", "enqueue", "lease", `sleep 1 "a (retry)" for=1s`, "step 1 a error=no attempt=1 run", "suspend 1",
		"wait 2s", "lease", `step 1 a value=ok forget=a,"a (retry)"`, "sleep 1 trial for=1s", "suspend 1",
		"wait 2s", "lease", "step 1 b error=no attempt=1 run",
	})
	got := s.view().FailureStreak("q")
	same(t, "failures", got.Failures, 1)
}

func TestFailureStreakOfSteps(t *testing.T) {
	s := &stepStage{stepping: newStepping(t), leases: map[task.ID]task.Leased{}}
	expect := func(failures uint64, lines ...string) {
		t.Helper()
		s.run(lines)
		got := s.view().FailureStreak("q")
		same(t, "failures", got.Failures, failures)
	}
	expect(1, "level 10", "enqueue", "lease", `sleep 1 "a (retry)" for=1s`, "step 1 a error=no attempt=1 run", "suspend 1")
	expect(1, "enqueue", "lease", "sleep 2 trial for=1h", "suspend 2") // it may not have reached the failing step
	expect(0, "wait 2s", "lease", `step 1 a value=ok forget=a,"a (retry)"`, "sleep 1 trial for=1h", "suspend 1")
	expect(0, "enqueue", "lease", `sleep 3 "a (retry)" for=1s`, "step 3 a error=429 attempt=1 run requested")
	expect(1, "step 3 a error=no attempt=2 run forget=a")
	expect(1, "step 3 a error=429 attempt=3 run requested forget=a", "suspend 3") // nor is it a success
	got, _ := s.view().Task(3)
	same(t, "recorded errors", len(got.Errors), 3)
}

func TestFailureStreakStartsAtLevel10(t *testing.T) {
	d := newDirect(t)
	for failures, level := range []uint32{9, 10} {
		d.do(&task.RaiseFeatureLevel{Level: level})
		d.end(d.running(task.NewTask{Queue: "q"}), task.OutcomeFailPermanent, 0)
		got := d.view().FailureStreak("q")
		same(t, "failures", got.Failures, uint64(failures))
	}
}

func TestFailureStreakAfterRewindAndQueueDeletion(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: 10})
	d.do(&task.SetQueue{Queue: "q", Fields: task.FieldDeadLetterQueue, Settings: task.QueueSettings{DeadLetterQueue: "dead"}})
	d.leap(lead)
	id := d.running(task.NewTask{Queue: "q"})
	d.end(id, task.OutcomeFailPermanent, 0)
	d.clock += hour
	d.do(&task.Tick{})
	d.rewindTo(d.clock - lead)
	same(t, "start after the rewind", d.streak().Since, d.clock-hour)
	same(t, "deletion", d.deleteQueue("q"), task.OK)
	same(t, "streak of the deleted queue", d.streak(), task.FailureStreak{})
	d.do(&task.Retry{IDs: []task.ID{id}})
	d.runNext("q", task.OutcomeFail)
	same(t, "failures of the new queue", d.streak().Failures, 1)
}
