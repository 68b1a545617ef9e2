package task_test

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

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
			entries, _ := d.machine().ScheduleLedger("s", 0, 1)
			if got, _ := d.machine().Task(entries[0].Task); entries[0].Outcome != task.TickFired || got.UniqueKey != want {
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
		} {
			_, entry := (&group{clock: start}).encode([]task.Command{c})
			_, got, err := task.ReadEntry(entry)
			if err != nil || !reflect.DeepEqual(got[0], c) || (task.LevelOf(c) == task.LevelScheduleCalendar) != (offset != 0) {
				t.Fatalf("%+v of level %d is read as %+v: %v", c, task.LevelOf(c), got, err)
			}
		}
	})
	if got := task.LevelOf(&task.PutSchedule{Spec: task.ScheduleSpec{Dialect: task.DialectCalendar}}); got != task.LevelScheduleCalendar {
		t.Errorf("the calendar dialect has level %d, want %v", got, task.LevelScheduleCalendar)
	}
}
