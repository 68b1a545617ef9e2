package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// ready applies an entry, and returns the queues that it reports as ready.
func (d *direct) ready(commands ...task.Command) []string {
	d.t.Helper()
	_, entry := d.encode(commands)
	_, effects, err := d.replicas[0].apply(1, entry)
	if err != nil {
		d.t.Fatal(err)
	}
	return effects.Ready
}

func enqueueOf(n int, of task.NewTask) *task.Enqueue {
	c := &task.Enqueue{}
	for range n {
		c.Tasks = append(c.Tasks, of)
	}
	return c
}

func TestTasksThatTheirEntryLeasesWakeNobody(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: quietLevel})
	d.do(&task.OpenSession{Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}, Kinds: []string{"k"}})
	plain := task.NewTask{Queue: "q", Kind: "k"}
	lease := &task.Lease{Session: 1, Max: 100}

	same(t, "after a stray task", d.ready(enqueueOf(1, task.NewTask{Queue: "q", Kind: "stray"})), []string{"q"})
	same(t, "the stray task suits the worker", d.view().Suits(1), false)
	same(t, "after leasing all new tasks", d.ready(enqueueOf(100, plain), lease), []string(nil))
	same(t, "after leasing all but one", d.ready(enqueueOf(101, plain), lease), []string{"q"})
	same(t, "that one suits the worker", d.view().Suits(1), true)
	same(t, "after leasing an older task instead", d.ready(enqueueOf(100, plain), lease), []string{"q"})
}

func TestQueueAtItsLimitWakesNobody(t *testing.T) {
	for name, c := range map[string]struct {
		set  task.SetQueue
		task task.NewTask
	}{
		"max_running": {set: task.SetQueue{Fields: task.FieldMaxRunning, Settings: task.QueueSettings{MaxRunning: 1}}},
		"key_max_running": {
			set:  task.SetQueue{Fields: task.FieldKeyMaxRunning, Settings: task.QueueSettings{KeyMaxRunning: 1}},
			task: task.NewTask{FairKey: "a"},
		},
		"singleton key": {task: task.NewTask{SingletonKey: "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			c.set.Queue = "q"
			c.task.Queue = "q"
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: quietLevel}, &c.set)
			lease := &task.Lease{Session: d.session("q"), Max: 9}
			finish := func(id task.ID) task.Command {
				return &task.Finish{Outcomes: []task.Outcome{{ID: id, Token: d.get(id).Token}}}
			}

			same(t, "after reaching the limit", d.ready(enqueueOf(2, c.task), lease), []string(nil))
			same(t, "after another task", d.ready(enqueueOf(1, c.task)), []string(nil))
			same(t, "a task may start", d.view().PendingIn("q"), false)
			same(t, "after a slot is freed and filled", d.ready(finish(1), lease), []string(nil))
			same(t, "after a slot is freed", d.ready(finish(2)), []string{"q"})
			same(t, "a task may start", d.view().PendingIn("q"), true)
		})
	}
}
