package task_test

import (
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestDemandCountsRunnableTasks checks that demand excludes tasks that are held back or require other labels.
func TestDemandCountsRunnableTasks(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	plain := task.NewTask{Queue: "q", Kind: "a"}
	with := func(change func(*task.NewTask)) task.NewTask {
		n := plain
		change(&n)
		return n
	}
	is := func(what string, want task.Demand, labels ...task.Label) {
		t.Helper()
		if got := d.view().Demand("q", labels, "cpu"); got != want {
			t.Errorf("%s: %+v, want %+v", what, got, want)
		}
	}
	is("no queue", task.Demand{})
	d.enqueue(10, plain)
	d.enqueue(3, with(func(n *task.NewTask) { n.Delay = second }))
	is("without those that wait for their time", task.Demand{Runnable: 10})
	d.enqueue(5, with(func(n *task.NewTask) { n.Require = []task.Label{{Key: "pool", Value: "gpu"}} }))
	d.enqueue(5, with(func(n *task.NewTask) { n.Require = []task.Label{{Key: "disk", Value: "fast"}} }))
	is("without those of another pool", task.Demand{Runnable: 10})
	is("with those that require a label", task.Demand{Runnable: 15}, task.Label{Key: "disk", Value: "fast"})
	d.enqueue(4, with(func(n *task.NewTask) { n.SingletonKey = "one" }))
	d.enqueue(4, with(func(n *task.NewTask) { n.SingletonKey, n.Priority = "one", 9 }))
	is("one of a singleton key", task.Demand{Runnable: 11})
	d.enqueue(4, with(func(n *task.NewTask) { n.FairKey = "tenant" }))
	is("with a fair key", task.Demand{Runnable: 15})

	set := func(fields task.SettingsField, s task.QueueSettings) {
		t.Helper()
		if r := d.do(&task.SetQueue{Queue: "q", Settings: s, Fields: fields}); r[0].Code != task.OK {
			t.Fatal(r)
		}
	}
	set(task.FieldKeyMaxRunning, task.QueueSettings{KeyMaxRunning: 2})
	is("two of a fair key", task.Demand{Runnable: 13})
	set(task.FieldKeyMaxRunning|task.FieldKeyRate, task.QueueSettings{KeyRate: task.Rate{Tasks: 1, Per: 60 * second}})
	is("one of a fair key that is limited", task.Demand{Runnable: 12})
	set(task.FieldMaxRunning, task.QueueSettings{MaxRunning: 7})
	is("as many as may run", task.Demand{Runnable: 7})
	set(task.FieldMaxRunning|task.FieldRate, task.QueueSettings{Rate: task.Rate{Tasks: 3, Per: second}})
	is("as many as may start in a second", task.Demand{Runnable: 3})
	set(task.FieldRate|task.FieldKeyRate, task.QueueSettings{})

	d.do(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	session := d.view().Sessions()[0].ID
	d.do(&task.Lease{Session: session, Max: 2})
	is("two run", task.Demand{Running: 2, Runnable: 13})
	d.do(&task.SetQueueMode{Queue: "q", Mode: task.QueuePaused})
	is("paused: what runs needs its worker", task.Demand{Running: 2})
}

// TestReleasedReservationIsAnnounced checks that when a session drains or ends, its reserved tasks are announced and other sessions can
// lease them.
func TestReleasedReservationIsAnnounced(t *testing.T) {
	for name, c := range map[string]task.Command{
		"closed": &task.CloseSession{Session: 1}, "expired": &task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: 1}}},
		"drained": &task.DrainSession{Session: 1},
	} {
		t.Run(name, func(t *testing.T) {
			atLevels(t, func(d *direct, right bool) {
				t := d.t
				d.session("q")
				other := d.session("q")
				first := d.add(task.NewTask{Queue: "q", StickyKey: "user"})
				d.do(&task.Lease{Session: 1, Max: 1})
				d.end(first, task.OutcomeComplete, 0)
				d.add(task.NewTask{Queue: "q", StickyKey: "user"})
				same(t, "leased by another while it is reserved", len(d.do(&task.Lease{Session: other, Max: 1})[0].Leased), 0)

				_, entry := d.encode([]task.Command{c})
				_, effects, err := d.replicas[0].apply(1, entry)
				if err != nil {
					t.Fatal(err)
				}
				same(t, "announced", slices.Contains(effects.Ready, "q"), right)
				free := right || name != "drained"
				same(t, "leased by another", len(d.do(&task.Lease{Session: other, Max: 1})[0].Leased), b2i(free))
			})
		})
	}
}
