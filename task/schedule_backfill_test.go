package task_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// withDeadRun runs a test for each kind of run. The run is that of the tick at start, and all its tasks are dead letters in the queue "dead".
func withDeadRun(t *testing.T, level uint32, test func(t *testing.T, d *direct, run task.ID, size uint64)) {
	for name, put := range map[string]*task.PutSchedule{
		"task": {Template: task.NewTask{Queue: "q"}},
		"workflow": {Group: &task.TaskGroup{Kind: task.WorkflowGroup, Tasks: []task.NewTask{
			{Queue: "q", Ref: "a"}, {Queue: "q", Ref: "b", Edges: []task.Edge{{Member: 1}}},
		}}},
		"batch": {Group: &task.TaskGroup{Kind: task.BatchGroup, Tasks: []task.NewTask{{Queue: "q"}, {Queue: "q"}}}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDirect(t)
			put.Name = "s"
			put.Spec.Expression = "@every 60s"
			d.do(&task.RaiseFeatureLevel{Level: level}, put)
			d.do(&task.SetQueue{Queue: "q", Fields: task.FieldDeadLetterQueue, Settings: task.QueueSettings{DeadLetterQueue: "dead"}})
			d.do(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
			run := d.backfill(nil).ID
			size := d.view().LiveTasks()
			d.failAll()
			same(t, "dead letters", d.queue("dead").Live[task.DeadLetter], size)
			test(t, d, run, size)
		})
	}
}

// backfill backfills the tick at start.
func (d *direct) backfill(guard *task.BackfillGuard) task.Item {
	return d.do(&task.BackfillSchedule{Name: "s", Nominals: []task.Time{start}, Guard: guard})[0].Items[0]
}

// failAll makes dead letters of the pending tasks of the queue "q".
func (d *direct) failAll() {
	for d.queue("q").Live[task.Pending] > 0 {
		d.attempt(task.OutcomeFailPermanent)
	}
}

func TestBackfillReplacesDeadLetters(t *testing.T) {
	withDeadRun(t, task.SupportedLevel, func(t *testing.T, d *direct, run task.ID, size uint64) {
		d.do(&task.BackfillSchedule{Name: "s", Nominals: []task.Time{start - 60*second}})
		d.failAll()
		d.do(&task.SetQueueMode{Queue: "q", Mode: task.QueueDraining})
		same(t, "a refused tick", d.backfill(nil).Code, task.Draining)
		same(t, "dead letters of both ticks", d.queue("dead").Live[task.DeadLetter], 2*size)

		d.do(&task.SetQueueMode{Queue: "q"})
		made := d.backfill(nil)
		same(t, "dead letters of the other tick", d.queue("dead").Live[task.DeadLetter], size)
		d.do(&task.Tick{})
		d.reload()
		same(t, "those and the new run", d.view().LiveTasks(), 2*size)
		if kind := task.GroupKind(made.Other); kind != task.NoGroup && !d.view().RunHasFailed("s", run, kind) {
			t.Error("the replaced group no longer counts as failed")
		}
	})
}

func TestBackfillReplacesDeadLettersAfterTheirBatchIsDropped(t *testing.T) {
	withDeadRun(t, task.SupportedLevel, func(t *testing.T, d *direct, run task.ID, _ uint64) {
		d.clock += 2 * task.BatchTTL
		d.do(&task.Tick{})
		if _, ok := d.view().Batch(run); ok {
			t.Fatal("the batch is still there")
		}
		d.backfill(nil)
		same(t, "dead letters", d.queue("dead").Live[task.DeadLetter], uint64(0))
	})
}

// TestBackfillSparesRetriedTask retries a dead letter after the leader has decided to fire its tick.
func TestBackfillSparesRetriedTask(t *testing.T) {
	withDeadRun(t, task.SupportedLevel, func(t *testing.T, d *direct, _ task.ID, size uint64) {
		s, _ := d.view().Schedule("s")
		dead, _ := d.view().List(task.ListFilter{Queue: "dead", Limit: 9, Scan: 99})
		retried := min(dead[0].ID, dead[len(dead)-1].ID)
		d.do(&task.Retry{IDs: []task.ID{retried}})

		same(t, "a guarded tick", d.backfill(&task.BackfillGuard{LedgerNext: s.LedgerNext, Skip: []bool{false}}), task.Item{})
		same(t, "tasks", d.view().LiveTasks(), size)
		same(t, "a rerun", d.backfill(nil).Code, task.OK)
		same(t, "the retried task", d.view().LiveState(retried), task.Pending)
		same(t, "it and the new run", d.view().LiveTasks(), 1+size)
	})
}

func TestBackfillKeepsDeadLettersBelowItsLevel(t *testing.T) {
	withDeadRun(t, backfillReplacesLevel-1, func(t *testing.T, d *direct, _ task.ID, size uint64) {
		same(t, "the tick", d.backfill(nil).Code, task.OK)
		same(t, "dead letters", d.queue("dead").Live[task.DeadLetter], size)
	})
}

// TestBackfillBoundsReplacements checks that a tick beyond either bound does not fire, and that the next backfill can fire it.
func TestBackfillBoundsReplacements(t *testing.T) {
	large := &task.TaskGroup{Kind: task.BatchGroup, Tasks: make([]task.NewTask, task.MaxGraphTasks)}
	for i := range large.Tasks {
		large.Tasks[i] = task.NewTask{Queue: "q", TTL: second}
	}
	for name, c := range map[string]struct {
		old  task.PutSchedule
		fits int
	}{
		"count": {task.PutSchedule{Group: large}, task.MaxBackfillTasks / task.MaxGraphTasks},
		"bytes": {task.PutSchedule{Template: task.NewTask{Queue: "q", TTL: second, Payload: make([]byte, task.WorkBytes/16)}}, 16},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDirect(t)
			c.old.Name = "s"
			c.old.Spec.Expression = "@every 1s"
			d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel}, &c.old)
			var ticks []task.Time
			for i := range c.fits + 1 {
				ticks = append(ticks, start+task.Time(i)*second)
				d.do(&task.BackfillSchedule{Name: "s", Nominals: ticks[i:]})
			}
			d.clock += second
			d.settle()
			d.do(&task.PutSchedule{Name: "s", Spec: c.old.Spec, Template: task.NewTask{Queue: "q"}})

			items := d.do(&task.BackfillSchedule{Name: "s", Nominals: ticks})[0].Items
			same(t, "the last two ticks", []task.Code{items[c.fits-1].Code, items[c.fits].Code}, []task.Code{task.OK, task.WrongState})
			d.do(&task.BackfillSchedule{Name: "s", Nominals: ticks[c.fits:]})
			same(t, "dead letters", d.queue("q").Live[task.DeadLetter], uint64(0))
			same(t, "new runs", d.view().LiveTasks(), uint64(len(ticks)))
		})
	}
}

// TestBackfillsMatchTheModel repeats the same ticks while their tasks die and are retried.
func TestBackfillsMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(1)
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel},
			&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}, {Queue: "r", Weight: 1}, {Queue: "s", Weight: 1}}})
		r := random{t, g.model}
		put := func() task.Command { return r.putSchedule("sync") }
		backfill := func() task.Command { return r.backfill("sync") }
		lease := func() task.Command { return &task.Lease{Session: 1, Max: 5} }
		kill := func() task.Command {
			c := &task.Finish{}
			for _, l := range g.model.liveWhere(func(l *modelTask) bool { return l.State == task.Running }) {
				c.Outcomes = append(c.Outcomes, task.Outcome{ID: l.ID, Token: l.Token, Kind: task.OutcomeFailPermanent})
			}
			return c
		}
		draws := []func() task.Command{
			backfill, backfill, backfill, lease, lease, kill, kill, put, r.finish, r.tick, r.retry, r.tighten, r.move, r.purge, r.cancelWorkflow,
		}
		g.apply(t, 1, put())
		for range r.number("entries", 10, 40) {
			g.apply(t, 1, draws[r.number("command", 0, len(draws)-1)]())
			g.check(t)
		}
	})
}
