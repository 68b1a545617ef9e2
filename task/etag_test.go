package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestScheduleETagCoversWhatAPutChanges(t *testing.T) {
	d := newDirectAt(t, task.SupportedLevel)
	put := instalments(d.clock)
	seen := map[task.ETag]string{d.view().ScheduleETag("s"): "missing"}
	for _, c := range []struct {
		name   string
		change func()
	}{
		{"creation", func() {}},
		{"zone", func() { put.Spec.TimeZone = "Asia/Tokyo" }},
		{"deadline", func() { put.Policy.Deadline = hour }},
		{"payload", func() { put.Template.Payload = []byte("1") }},
		{"declaration", func() { put.Declared = "shop spec=a" }},
		{"pause", func() { put.Paused = true }},
	} {
		c.change()
		put.If = d.view().ScheduleETag("s")
		same(t, "code of the "+c.name, d.do(put)[0].Code, task.OK)

		etag := d.view().ScheduleETag("s")
		if earlier, ok := seen[etag]; ok {
			t.Errorf("after the %s, the tag is the same as for %s", c.name, earlier)
		}
		seen[etag] = c.name
		if c.name == "creation" {
			d.fire()
			put.Next = instalments(d.clock).Next
		}
		d.reload()
		same(t, "tag after the "+c.name+", a tick and a restart", d.view().ScheduleETag("s"), etag)
	}
}

func TestOutdatedWritesAreRefused(t *testing.T) {
	d := newDirectAt(t, task.SupportedLevel)
	limit := func(n uint32, condition task.ETag) task.Command {
		return &task.SetQueue{Queue: "q", Fields: task.FieldMaxRunning, Settings: task.QueueSettings{MaxRunning: n}, If: condition}
	}
	kind := func(kind string, condition task.ETag) task.Command {
		put := instalments(d.clock)
		put.Template.Kind = kind
		put.If = condition
		return put
	}
	expect := func(what string, c task.Command, want task.Code) {
		t.Helper()
		same(t, what, d.do(c)[0].Code, want)
	}

	expect("the first settings", limit(20, task.NoETag), task.OK)
	settings := d.queue("q").Settings
	read := settings.ETag()
	expect("a second creation", limit(30, task.NoETag), task.AlreadyExists)
	expect("the first writer", limit(2, read), task.OK)
	expect("its retry", limit(2, read), task.OK)
	expect("the second writer", limit(30, read), task.DocumentChanged)
	expect("an outdated deletion", &task.DeleteQueue{Queue: "q", If: read}, task.DocumentChanged)
	same(t, "limit", d.queue("q").Settings.MaxRunning, 2)

	expect("a new schedule", kind("a", task.NoETag), task.OK)
	read = d.view().ScheduleETag("s")
	expect("a pause", &task.SetSchedulePaused{Name: "s", Paused: true}, task.OK)
	expect("an edit from before the pause", kind("b", read), task.DocumentChanged)
	expect("a deletion from before the pause", &task.DeleteSchedule{Name: "s", If: read}, task.DocumentChanged)
	expect("a put that changes nothing", kind("a", read), task.OK)
	read = d.view().ScheduleETag("s")
	expect("a current deletion", &task.DeleteSchedule{Name: "s", If: read}, task.OK)
	expect("an edit of the deleted schedule", kind("a", read), task.DocumentChanged)
}

func TestConditionsRequireTheirLevel(t *testing.T) {
	declared := instalments(start)
	declared.Declared = "shop"
	conditional := instalments(start)
	conditional.If = task.NoETag
	for _, c := range []task.Command{
		declared, conditional, &task.DeleteSchedule{Name: "s", If: 7},
		&task.SetQueue{Queue: "q", If: task.NoETag}, &task.DeleteQueue{Queue: "q", If: 7},
	} {
		name := show([]task.Command{c})
		same(t, "level of "+name, task.LevelOf(c), etagsLevel)
		same(t, "result of "+name, newDirectAt(t, etagsLevel-1).do(c)[0].Code, task.Invalid)
	}
}

// TestDeclaringIsNotAnEdit matters because an edit makes a schedule's unfinished runs outdated.
func TestDeclaringIsNotAnEdit(t *testing.T) {
	d := newDirectAt(t, task.SupportedLevel)
	put := instalments(d.clock)
	d.do(put)
	want, _ := d.view().Schedule("s")

	d.clock += second
	put.Declared = "shop"
	d.do(put)
	got, _ := d.view().Schedule("s")
	want.Declared = "shop"
	same(t, "schedule", got, want)
	d.checkInvariants()
}

func TestEditDoesNotRepeatATick(t *testing.T) {
	for level, want := range map[uint32]uint64{etagsLevel - 1: 2, etagsLevel: 1} {
		d := newDirectAt(t, level)
		d.do(instalments(d.clock))

		// The edit is computed before the tick, and applied after it.
		edit := instalments(d.clock)
		edit.Spec.TimeZone = "UTC"
		d.fire()
		if d.do(edit)[0].Code == task.OK {
			d.fire()
		}
		same(t, "tasks of the tick", d.queue("q").Enqueued, want)
	}
}
