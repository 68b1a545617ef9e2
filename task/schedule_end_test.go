package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// ledger returns the schedule's ledger, newest first.
func (d *direct) ledger() []task.LedgerEntry {
	entries, _ := d.machine().ScheduleLedger("s", 0, 100)
	return entries
}

// TestDueTickSurvivesUpdate checks that a tick that is delayed only by jitter fires when its schedule is changed, or is recorded as skipped
// when it is paused. Below level 4, the tick is lost.
func TestDueTickSurvivesUpdate(t *testing.T) {
	spec := task.ScheduleSpec{Expression: "@every 60s", Jitter: 50 * second}
	policy := task.SchedulePolicy{Grace: 60 * second}
	for name, x := range map[string]struct {
		change func(d *direct, next task.Time)
		want   task.LedgerEntry // the tick's entry; Task is not compared
	}{
		"changed": {func(d *direct, next task.Time) {
			later := spec
			later.End = next + 1000*hour
			d.do(&task.PutSchedule{Name: "s", Spec: later, Policy: policy, Template: task.NewTask{Queue: "new"}, Next: next, Due: next})
		}, task.LedgerEntry{Outcome: task.TickFired}},
		"paused": {func(d *direct, next task.Time) {
			d.do(&task.SetSchedulePaused{Name: "s", Paused: true})
			d.do(&task.SetSchedulePaused{Name: "s", Next: next, Due: next})
		}, task.LedgerEntry{Outcome: task.TickSkipped, Code: task.SchedulePaused}},
	} {
		t.Run(name, func(t *testing.T) {
			atLevels(t, func(d *direct, corrected bool) {
				first := d.clock - d.clock%second + 60*second
				d.do(&task.PutSchedule{Name: "s", Spec: spec, Policy: policy, Template: task.NewTask{Queue: "old"}, Next: first, Due: first + 40*second})
				d.clock = first + second
				x.change(d, first+60*second)
				entries := d.ledger()
				if !corrected {
					same(t, "entries of an earlier version", len(entries), 0)
					return
				}
				if len(entries) != 1 {
					t.Fatalf("the history has %v", entries)
				}
				got := entries[0]
				same(t, "outcome", got.Outcome, x.want.Outcome)
				same(t, "code", got.Code, x.want.Code)
				same(t, "nominal time", got.Nominal, first)
				if made, ok := d.machine().Task(got.Task); ok && made.Queue != "new" {
					t.Errorf("the task was created from the old definition, in queue %s", made.Queue)
				}
				s, _ := d.machine().Schedule("s")
				same(t, "next", s.Next, first+60*second)
			})
		})
	}
}

// TestTickFiresOnceDespiteLateUpdate checks that a tick fires once if it becomes due between the proposal of an update and its application.
func TestTickFiresOnceDespiteLateUpdate(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q"})
	s, _ := d.machine().Schedule("s")
	d.clock = s.Next
	spec := s.Spec
	spec.Jitter = second
	d.do(&task.PutSchedule{Name: "s", Spec: spec, Policy: s.Policy, Template: s.Template, Next: s.Next, Due: s.Next})
	same(t, "entries before", len(d.ledger()), 0)
	d.fire()
	same(t, "entries", len(d.ledger()), 1)
}

// TestScheduleEndsAtItsLimits checks that no tick follows MaxRuns runs or MaxFailures consecutive dead letters until the schedule is
// changed or resumed, even across restarts.
func TestScheduleEndsAtItsLimits(t *testing.T) {
	for name, x := range map[string]struct {
		policy   task.SchedulePolicy
		outcomes string // one letter per task: c completes, f dies
		want     task.ScheduleEnd
	}{
		"runs":         {task.SchedulePolicy{MaxRuns: 3}, "cfc", task.EndedByRuns},
		"failures":     {task.SchedulePolicy{MaxFailures: 2}, "fcff", task.EndedByFailures},
		"either":       {task.SchedulePolicy{MaxRuns: 9, MaxFailures: 1}, "f", task.EndedByFailures},
		"not yet":      {task.SchedulePolicy{MaxRuns: 3, MaxFailures: 2}, "fc", task.NotEnded},
		"never so far": {task.SchedulePolicy{}, "ffffff", task.NotEnded},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
			w := d.session("q")
			of := task.NewTask{Queue: "q", MaxAttempts: 1}
			d.put(x.policy, of)
			run := func(outcome rune) {
				t.Helper()
				if it := d.fire(); it.Code != task.OK {
					t.Fatalf("a tick is refused: %v, want %v", it.Code, task.OK)
				}
				leased := d.do(&task.Lease{Session: w, Max: 1})[0].Leased[0]
				kind := task.OutcomeComplete
				if outcome == 'f' {
					kind = task.OutcomeFail
				}
				d.do(&task.Finish{Outcomes: []task.Outcome{{ID: leased.ID, Token: leased.Token, Kind: kind}}})
				d.reload()
			}
			for _, o := range x.outcomes {
				run(o)
			}
			s, _ := d.machine().Schedule("s")
			same(t, "ended", s.Ended, x.want)
			same(t, "has a next tick", s.Next != 0, x.want == task.NotEnded)
			if x.want == task.NotEnded {
				return
			}
			d.put(x.policy, of) // an unchanged definition, as in a redeployment
			s, _ = d.machine().Schedule("s")
			same(t, "ended after the same put", s.Ended, x.want)
			of.Kind = "repaired"
			d.put(x.policy, of)
			run('c')
			d.do(&task.SetSchedulePaused{Name: "s", Paused: true})
			d.do(&task.SetSchedulePaused{Name: "s", Next: d.clock - d.clock%second + 60*second})
			run('c')
		})
	}
}
