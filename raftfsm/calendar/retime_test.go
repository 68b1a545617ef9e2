package calendar

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

const (
	minute = 60 * second
	hour   = 60 * minute
	day    = 24 * hour
)

// leader runs a Scheduler against a state machine.
type leader struct {
	t       *testing.T
	machine *task.Machine
	index   uint64
	now     task.Time
}

func (l *leader) read(fn func(task.View)) { fn(l.machine.View()) }

func (l *leader) apply(commands ...task.Command) {
	l.t.Helper()
	entry := task.AppendHeader(nil, task.Header{Time: l.now})
	for _, c := range commands {
		entry = task.AppendCommand(entry, c)
	}
	l.index++
	if _, _, err := l.machine.Apply(l.index, entry, false); err != nil {
		l.t.Fatal(err)
	}
}

// runUntil fires ticks every ten minutes, and returns the nominal times of the schedule's runs.
func (l *leader) runUntil(end task.Time) (runs []task.Time) {
	scheduler := New(func() task.Time { return l.now }, l.read, slog.New(slog.DiscardHandler))
	for ; l.now < end; l.now += 10 * minute {
		for range 2 { // a move, and then the tick
			if commands := scheduler.Commands(); len(commands) > 0 {
				l.apply(commands...)
			}
		}
	}
	ledger, _ := l.machine.View().ScheduleLedger("s", 0, 100)
	for _, entry := range slices.Backward(ledger) {
		if entry.Outcome == task.TickFired {
			runs = append(runs, entry.Nominal)
		}
	}
	return runs
}

// TestOutdatedTickFiresOnce gives a new leader a daily tick that other time zone data has shifted. Times are relative to the right tick.
func TestOutdatedTickFiresOnce(t *testing.T) {
	right := time.Date(2027, 3, 4, 0, 0, 0, 0, time.UTC).UnixMicro() // 09:00 in Tokyo
	for name, c := range map[string]struct {
		stored, leadsFrom task.Duration
		examinesAll       bool
		belowLevel        bool
		want              task.Duration
	}{
		"early":                              {stored: -hour, leadsFrom: -5 * hour, examinesAll: true},
		"early, and due before it is seen":   {stored: -hour, leadsFrom: -hour},
		"early, and overdue":                 {stored: -hour, leadsFrom: 2 * hour, examinesAll: true},
		"early by the largest shift":         {stored: -3 * hour, leadsFrom: -5 * hour, examinesAll: true},
		"early, below the level":             {stored: -hour, leadsFrom: -5 * hour, belowLevel: true, want: -hour},
		"early and overdue, below the level": {stored: -hour, leadsFrom: 2 * hour, belowLevel: true, want: -hour},
		"late":                               {stored: hour, leadsFrom: -5 * hour, examinesAll: true},
		"late by the largest shift":          {stored: 3 * hour, leadsFrom: -5 * hour, examinesAll: true},
		"late by more":                       {stored: 4 * hour, leadsFrom: -5 * hour, examinesAll: true, want: 4 * hour},
		"late, and the right time is past":   {stored: hour, leadsFrom: 30 * minute, examinesAll: true, want: hour},
	} {
		t.Run(name, func(t *testing.T) {
			level := task.LevelRetime
			if c.belowLevel {
				level--
			}
			l := &leader{t: t, machine: task.NewMachine(), now: right - 6*hour}
			l.apply(&task.RaiseFeatureLevel{Level: level}, &task.PutSchedule{
				Name:     "s",
				Spec:     task.ScheduleSpec{Expression: "0 9 * * *", TimeZone: "Asia/Tokyo"},
				Policy:   task.SchedulePolicy{Grace: minute, Overlap: task.OverlapAllow},
				Template: task.NewTask{Queue: "q"},
				Next:     right + c.stored,
			})

			l.now = right + c.leadsFrom
			if c.examinesAll {
				moves, _ := RetimeStep(l.read, l.now, "")
				l.apply(&task.RetimeSchedules{Moves: moves})
			}
			got := l.runUntil(right + day + 6*hour)
			if want := []task.Time{right + c.want, right + day}; !slices.Equal(got, want) {
				t.Errorf("got runs at %v, want %v", got, want)
			}
		})
	}
}

// TestCounterpartIsTheNearestTick compares with a list of all nearby ticks, around changes of daylight saving time. In particular, a
// tick that the member's own data produces has no counterpart.
func TestCounterpartIsTheNearestTick(t *testing.T) {
	expressions := []string{"30 2 * * *", "0 9,10 * * *", "*/15 * * * *", "0 */2 * * *", "*/20 1-3 * * *", "@every 100m", "@every 1d"}
	rapid.Check(t, func(t *rapid.T) {
		spec := task.ScheduleSpec{
			Expression: rapid.SampledFrom(expressions).Draw(t, "expression"),
			TimeZone:   rapid.SampledFrom([]string{"Europe/Berlin", "Australia/Lord_Howe", "America/Havana"}).Draw(t, "zone"),
		}
		parsed, err := cron.Read(&spec)
		if err != nil {
			t.Fatal(err)
		}
		c := calendar{Schedule: parsed, name: "s"}
		change, err := time.Parse(time.DateOnly, rapid.SampledFrom([]string{"2025-03-09", "2025-03-30", "2025-04-06", "2025-10-05", "2025-10-26"}).Draw(t, "day"))
		if err != nil {
			t.Fatal(err)
		}
		tick := c.after(change.UnixMicro() + rapid.Int64Range(-30, 12).Draw(t, "hours")*hour)
		stored := tick.nominal + rapid.SampledFrom([]task.Duration{0, 0, hour, -hour, 30 * minute, -3 * hour, 4 * hour, -5 * hour}).Draw(t, "shift")

		var want nominalTick
		distance := maxShift
		for x := c.after(stored - 2*day); x.nominal < stored+day; x = c.after(x.nominal) {
			if d := max(x.nominal-stored, stored-x.nominal); d <= distance {
				want = x
				distance = d
			}
		}
		if distance == 0 {
			want = nominalTick{}
		}
		if got := c.findCounterpart(stored); got != want {
			t.Fatalf("got %+v for %d, want %+v", got, stored, want)
		}
	})
}

func TestMoveKeepsTheDelayOfAQuota(t *testing.T) {
	right := time.Date(2027, 3, 4, 0, 0, 0, 0, time.UTC).UnixMicro()
	now := right + hour
	schedule := &task.DueSchedule{Spec: task.ScheduleSpec{Expression: "0 9 * * *", TimeZone: "Asia/Tokyo"}, Nominal: right - hour, Due: now}
	parsed, err := cron.Stored(&schedule.Spec)
	if err != nil {
		t.Fatal(err)
	}
	if move, _ := newCalendar(parsed, schedule).move(schedule, now); move.Next != right || move.Due != now {
		t.Errorf("got %+v, want the tick %d, due at %d", move, right, now)
	}
}
