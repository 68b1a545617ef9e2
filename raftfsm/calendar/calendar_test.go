package calendar

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

const second = task.Duration(1_000_000)

// TestLateTicks compares the ticks proposed for a late schedule with an enumeration of all its ticks, for each misfire policy.
func TestLateTicks(t *testing.T) {
	expressions := []string{"@every 1s", "*/7 * * * * *", "* * * * *", "30 9 * * mon-fri", "* * 3 * * *"}
	rapid.Check(t, func(t *rapid.T) {
		spec := task.ScheduleSpec{
			Expression: rapid.SampledFrom(expressions).Draw(t, "expression"), TimeZone: "Europe/Berlin",
			Jitter: rapid.SampledFrom([]task.Duration{0, 0, 5 * second}).Draw(t, "jitter"),
		}
		parsed, err := cron.Stored(&spec)
		if err != nil {
			t.Fatal(err)
		}
		c := calendar{Schedule: parsed, name: "s"}
		start := time.Unix(1_774_000_000, 0).UnixMicro()
		first := c.after(start)
		d := &task.DueSchedule{Name: "s", Revision: 3, Spec: spec, Nominal: first.nominal, Due: first.due, Policy: task.SchedulePolicy{
			Misfire: rapid.SampledFrom([]task.MisfirePolicy{task.MisfireFireOnce, task.MisfireSkip, task.MisfireCatchUp}).Draw(t, "misfire"),
			CatchUp: uint32(rapid.SampledFrom([]int{0, 1, 10, 1000}).Draw(t, "catch up")), Grace: 60 * second,
		}}
		now := first.due + rapid.SampledFrom([]task.Duration{0, 30 * second, 61 * second, 900 * second, 3600 * second, 86400 * second}).Draw(t, "behind")
		ticks := appendTicks(nil, c, d, now)

		var late []nominalTick
		at := first
		for ; at.nominal != 0 && now-at.due > d.Policy.Grace; at = c.after(at.nominal) {
			late = append(late, at)
		}
		fires := late[max(0, len(late)-allowed(&d.Policy)):]
		if len(late) == 0 {
			fires, at = []nominalTick{first}, c.after(first.nominal)
		}
		missed := max(0, len(late)-len(fires))
		if missed > 0 {
			run := ticks[0]
			ticks = ticks[1:]
			if run.Nominal != first.nominal || run.Last != late[missed-1].nominal || int(run.Missed) > missed || int(run.Missed) < min(missed, maxCounted) {
				t.Fatalf("the missed run is %+v, want %d up to %d", run, missed, late[missed-1].nominal)
			}
			next := at
			if len(fires) > 0 {
				next = fires[0]
			}
			if run.Next != next.nominal || run.Due != next.due {
				t.Fatalf("got missed run %+v, want it to be followed by %+v", run, next)
			}
		}
		if len(ticks) != len(fires) {
			t.Fatalf("%d ticks fire, want %d", len(ticks), len(fires))
		}
		for i, f := range fires {
			next := at
			if i+1 < len(fires) {
				next = fires[i+1]
			}
			if x := ticks[i]; x.Nominal != f.nominal || x.Next != next.nominal || x.Due != next.due || x.Missed != 0 || x.Revision != 3 {
				t.Fatalf("tick %d is %+v, want %+v, then %+v", i, x, f, next)
			}
		}
	})
}

// TestBrokenScheduleIsSkipped checks that a schedule with an unknown time zone is logged once, and does not block other schedules.
func TestBrokenScheduleIsSkipped(t *testing.T) {
	m := task.NewMachine()
	noon := time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC) // at midnight another tick would be due
	entry := task.AppendHeader(nil, task.Header{Time: noon.UnixMicro()})
	past := noon.Add(-10 * time.Second)
	for _, zone := range []string{"Mars/Base", "UTC"} {
		entry = task.AppendCommand(entry, &task.PutSchedule{
			Name: zone[:3], Spec: task.ScheduleSpec{Expression: "@daily", TimeZone: zone}, Template: task.NewTask{Queue: "q"},
			Policy: task.SchedulePolicy{Grace: 60 * second}, Next: past.UnixMicro(), Due: past.UnixMicro(),
		})
	}
	if _, _, err := m.Apply(1, entry, false); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	now := func() task.Time { return noon.UnixMicro() }
	s := New(now, func(fn func(task.View)) { fn(m.View()) }, slog.New(slog.NewTextHandler(&log, nil)))
	for range 2 {
		cs := s.Commands()
		if len(cs) != 1 || len(cs[0].(*task.FireSchedules).Ticks) != 1 || cs[0].(*task.FireSchedules).Ticks[0].Schedule != "UTC" {
			t.Fatalf("proposed %+v", cs)
		}
	}
	if n := strings.Count(log.String(), "Mars/Base"); n != 1 {
		t.Errorf("got %d log lines, want 1: %s", n, &log)
	}
}
