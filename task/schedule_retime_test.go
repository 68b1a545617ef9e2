package task_test

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

func TestRetimeSchedulesRoundTrip(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		c := &task.RetimeSchedules{Moves: rapid.SliceOfN(rapid.Make[task.TickMove](), 1, 5).Draw(r, "moves")}
		_, got, err := task.ReadEntry(task.AppendCommand(task.AppendHeader(nil, task.Header{}), c))
		if err != nil || !reflect.DeepEqual(got, []task.Command{c}) {
			r.Fatalf("got %+v and %v, want %+v", got, err, c)
		}
	})
}

func TestRetimeMovesOnlyTheNextTick(t *testing.T) {
	d := newDirectAt(t, task.LevelRetime-1)
	now := d.view().Now() / second * second
	stored := now + hour
	d.do(&task.PutSchedule{Name: "s", Template: task.NewTask{Queue: "q"}, Next: stored})
	move := func(revision uint64, from, to task.Time) task.Result {
		return d.do(&task.RetimeSchedules{Moves: []task.TickMove{{Schedule: "s", Revision: revision, From: from, Next: to, Due: to + 7}}})[0]
	}
	same(t, "a move below the level", move(1, stored, stored+hour).Code, task.Invalid)

	d.do(&task.RaiseFeatureLevel{Level: task.LevelRetime})
	d.reload()
	same(t, "a move into the past", move(1, stored, now).Items[0].Code, task.WrongState)
	same(t, "a move for another revision", move(2, stored, stored+hour).Items[0].Code, task.WrongState)
	same(t, "a move", move(1, stored, stored+hour).Items[0].Code, task.OK)
	same(t, "a repeated move", move(1, stored, stored+hour).Items[0].Code, task.WrongState)

	d.reload()
	got, _ := d.view().Schedule("s")
	same(t, "the tick after a restart", [2]task.Time{got.Next, got.Due}, [2]task.Time{stored + hour, stored + hour + 7})
}
