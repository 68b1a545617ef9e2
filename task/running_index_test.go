package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestQuietTasks(t *testing.T) {
	d := newDirect(t)
	expect := func(step string, want task.QuietTasks) {
		t.Helper()
		d.clock += hour
		for range 2 {
			d.checkInvariants()
			same(t, step, d.view().QuietTasks("q", d.clock), want)
			same(t, step+", with a sign of life since", d.view().QuietTasks("q", want.Since-1), task.QuietTasks{})
			d.reload()
		}
	}
	start := func(n task.NewTask) task.QuietTasks {
		return task.QuietTasks{ID: d.running(n), Since: d.view().Now()}
	}
	expect("no queue", task.QuietTasks{})
	a := start(task.NewTask{Queue: "q"})
	expect("one task", a)
	b := start(task.NewTask{Queue: "q"})
	start(task.NewTask{Queue: "other", Timeout: 1000 * hour})
	expect("a later task", b)
	d.do(&task.Progress{Items: []task.ProgressItem{{ID: a.ID, Token: d.get(a.ID).Token}}})
	a.Since = d.view().Now()
	expect("progress", a)
	limited := start(task.NewTask{Queue: "q", Timeout: 1000 * hour})
	expect("a timeout", task.QuietTasks{})
	d.end(a.ID, task.OutcomeComplete, 0)
	d.end(limited.ID, task.OutcomeComplete, 0)
	expect("the others have ended", b)
}
