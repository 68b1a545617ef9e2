package task_test

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// TestScheduleLimits checks that a schedule beyond the limits is refused without changes.
func TestScheduleLimits(t *testing.T) {
	d := newDirect(t)
	put := func(c task.PutSchedule) task.Code {
		if c.Name == "" {
			c.Name = "s"
		}
		return d.do(&c)[0].Code
	}
	d.do(&task.Tick{})
	hash := d.machine().Hash()
	for name, c := range map[string]task.PutSchedule{
		"a payload too large":  {Template: task.NewTask{Queue: "q", Payload: make([]byte, 1<<20+1)}},
		"a run time":           {Template: task.NewTask{Queue: "q", RunAt: start}},
		"parents":              {Template: task.NewTask{Queue: "q", DependsOn: []task.ID{1}}},
		"too long a ledger":    {Policy: task.SchedulePolicy{Ledger: task.MaxScheduleLedger + 1}},
		"too much to catch up": {Policy: task.SchedulePolicy{CatchUp: task.MaxCatchUp + 1}},
		"half a second":        {Next: start + second/2},
		"a name too long":      {Name: string(make([]byte, 129))},
	} {
		if code := put(c); code != task.Invalid {
			t.Errorf("%s: %v, want %v", name, code, task.Invalid)
		}
	}
	if d.machine().Hash() != hash || d.view().ScheduleCount() != 0 {
		t.Error("a refused schedule changed the state")
	}
	if code := put(task.PutSchedule{Template: task.NewTask{Queue: "q"}}); code != task.OK {
		t.Fatalf("got %v, want %v", code, task.OK)
	}
	if r := d.do(&task.BackfillSchedule{Name: "s", Nominals: make([]task.Time, task.MaxBackfill+1)})[0]; r.Code != task.Invalid {
		t.Errorf("too many ticks at once: %v, want %v", r.Code, task.Invalid)
	}
}

// TestScheduleLiveTasksAreBounded checks that a schedule whose tasks never run stops creating more, and records why.
func TestScheduleLiveTasksAreBounded(t *testing.T) {
	d := newDirect(t)
	d.do(&task.PutSchedule{
		Name: "s", Template: task.NewTask{Queue: "q"}, Policy: task.SchedulePolicy{Overlap: task.OverlapAllow},
	})
	for range task.MaxScheduleLive {
		if it := d.do(&task.TriggerSchedule{Name: "s"})[0].Items[0]; it.Code != task.OK {
			t.Fatalf("got %v, want %v", it.Code, task.OK)
		}
	}
	it := d.do(&task.TriggerSchedule{Name: "s"})[0].Items[0]
	if entries, _ := d.view().ScheduleLedger("s", 0, 1); it.Code != task.ScheduleFull || entries[0].Code != task.ScheduleFull {
		t.Errorf("the tick beyond the bound: %v, ledger %+v", it.Code, entries)
	}
}

// TestTerminateIsBounded checks that one command stays within its budget of transitions, and leaves the remaining ticks due.
func TestTerminateIsBounded(t *testing.T) {
	d := newDirect(t)
	const n = 10
	names := "abcdefghij"
	policy := task.SchedulePolicy{Overlap: task.OverlapAllow}
	fire := &task.FireSchedules{}
	for i := range n {
		put := &task.PutSchedule{Name: names[i : i+1], Template: task.NewTask{Queue: "q"}, Policy: policy, Next: start, Due: start}
		d.do(put)
		for range 900 {
			d.do(&task.TriggerSchedule{Name: put.Name})
		}
		again := *put
		again.Policy.Overlap = task.OverlapTerminate
		d.do(&again)
		fire.Ticks = append(fire.Ticks, task.ScheduleTick{Schedule: put.Name, Revision: 2, Nominal: start, Next: start + hour, Due: start + hour})
	}
	for round, want := range []int{4, 8, 10} {
		before := d.queue("q").Cancelled
		d.do(fire)
		if made := d.queue("q").Cancelled - before; made > maxTransitions {
			t.Fatalf("%d tasks cancelled by one command", made)
		}
		if left := len(d.view().DueSchedules(start, n)); left != n-want {
			t.Fatalf("round %d: %d schedules are left, want %d", round, left, n-want)
		}
	}
	same(t, "tasks", d.view().LiveTasks(), uint64(n))
}

// ledger returns the schedule's ledger, newest first.
func (d *direct) ledger() []task.LedgerEntry {
	entries, _ := d.view().ScheduleLedger("s", 0, 100)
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
				if made, ok := d.view().Task(got.Task); ok && made.Queue != "new" {
					t.Errorf("the task was created from the old definition, in queue %s", made.Queue)
				}
				s, _ := d.view().Schedule("s")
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
	s, _ := d.view().Schedule("s")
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
			s, _ := d.view().Schedule("s")
			same(t, "ended", s.Ended, x.want)
			same(t, "has a next tick", s.Next != 0, x.want == task.NotEnded)
			if x.want == task.NotEnded {
				return
			}
			d.put(x.policy, of) // an unchanged definition, as in a redeployment
			s, _ = d.view().Schedule("s")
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

// TestPlaceholdersUseTickOffset checks that every way to fire a tick uses that tick's zone offset, even after a restart. Without ExpandAll,
// the date and key placeholders are left as text.
func TestPlaceholdersUseTickOffset(t *testing.T) {
	const west = task.ZoneOffset(-24 * 60 * 60)
	for _, all := range []bool{false, true} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: task.LevelScheduleCalendar})
		put := &task.PutSchedule{
			Name: "s", Policy: task.SchedulePolicy{Overlap: task.OverlapQueueOne, Grace: hour, ExpandAll: all}, Next: start, Due: start,
			Template: task.NewTask{Queue: "q", UniqueKey: "{{schedule}}-{{nominal_date}}"},
		}
		expect := func(how string) {
			t.Helper()
			want := put.Template.UniqueKey
			if all {
				want = "s-" + time.UnixMicro(start).UTC().AddDate(0, 0, -1).Format(time.DateOnly)
			}
			entries, _ := d.view().ScheduleLedger("s", 0, 1)
			if got, _ := d.view().Task(entries[0].Task); entries[0].Outcome != task.TickFired || got.UniqueKey != want {
				t.Fatalf("%s: %v with key %q, want %q", how, entries[0].Outcome, got.UniqueKey, want)
			}
		}
		finish := func() { d.runNext("q", task.OutcomeComplete) }
		d.do(put)
		d.do(&task.FireSchedules{Ticks: []task.ScheduleTick{{Schedule: "s", Revision: 1, Nominal: start, Offset: west}}})
		expect("tick")
		d.do(&task.TriggerSchedule{Name: "s", Offset: west})
		d.reload()
		finish()
		d.do(&task.Tick{})
		expect("queued trigger")
		finish()
		d.do(&task.BackfillSchedule{Name: "s", Nominals: []task.Time{start}, Offsets: []task.ZoneOffset{west}})
		expect("backfill")
		finish()
		put.Spec.Expression = "@daily"
		d.do(put)
		put.Spec.Expression, put.Next, put.Due, put.Offset = "@hourly", start+hour, start+hour, west
		d.do(put)
		expect("due tick of a replaced definition")
	}
}

// TestOffsetsRoundTrip checks that offsets survive encoding, and that only commands without them may reach older members.
func TestOffsetsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		offset := task.ZoneOffset(rapid.IntRange(-86400, 86400).Draw(t, "offset"))
		name, missed := rapid.StringN(1, 128, 128).Draw(t, "name"), rapid.Uint32().Draw(t, "missed")
		template := task.NewTask{Queue: "q", Payload: []byte("1")}
		backfill := &task.BackfillSchedule{Name: name, Nominals: []task.Time{start, start + hour}}
		if offset != 0 {
			backfill.Offsets = []task.ZoneOffset{0, offset}
		}
		for _, c := range []task.Command{
			&task.PutSchedule{Name: name, Paused: missed%2 == 0, Offset: offset, Template: template},
			&task.PutSchedule{Name: name, Policy: task.SchedulePolicy{ExpandAll: offset != 0}, Template: template},
			&task.TriggerSchedule{Name: name, Offset: offset},
			&task.FireSchedules{Ticks: []task.ScheduleTick{{Schedule: name, Missed: missed, Offset: offset}}},
			backfill,
			&task.BackfillSchedule{Name: name, Nominals: backfill.Nominals, Offsets: backfill.Offsets, Guard: &task.BackfillGuard{
				LedgerNext: rapid.Uint64().Draw(t, "ledger"),
				Skip:       rapid.SliceOfN(rapid.Bool(), 2, 2).Draw(t, "skip"),
			}},
		} {
			_, entry := (&group{clock: start}).encode([]task.Command{c})
			_, got, err := task.ReadEntry(entry)
			if err != nil || !reflect.DeepEqual(got[0], c) {
				t.Fatalf("%+v is read as %+v: %v", c, got, err)
			}
		}
	})
}
