package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

// runNext leases the next task of a queue and reports an outcome for it.
func (d *direct) runNext(queue string, kind task.OutcomeKind) task.ID {
	l := d.do(&task.Lease{Session: d.session(queue), Max: 1})[0].Leased[0]
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: kind}}})
	return l.ID
}

// droppedAfter lets time pass across a restart, and reports whether the first task of queue q has left the history.
func (d *direct) droppedAfter(wait task.Duration) bool {
	d.checkInvariants()
	d.reload()
	d.clock += wait
	d.settle()
	return d.queue("q").History.First > 1
}

func setRetention(queue string, s task.QueueSettings) task.Command {
	return &task.SetQueue{Queue: queue, Fields: task.FieldRetentionAge | task.FieldRetentionTasks | task.FieldRetentionBytes, Settings: s}
}

// finishMembers puts n members of a batch into the history of queue q.
func (d *direct) finishMembers(batch task.ID, n, payloadBytes int) {
	for range n {
		d.do(&task.Cancel{IDs: []task.ID{d.add(task.NewTask{Queue: "q", Batch: batch, Payload: make([]byte, payloadBytes)})}})
	}
}

func TestBatchResultsAreKeptUntilCallbacksFinish(t *testing.T) {
	for name, retention := range map[string]task.QueueSettings{
		"age": {RetentionAge: second}, "tasks": {RetentionAge: 100 * day, RetentionTasks: 1}, "bytes": {RetentionAge: 100 * day, RetentionBytes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			d := newEvicting(t, 10)
			d.do(setRetention("q", retention))
			batch := d.created(&task.CreateBatch{Callbacks: [3]*task.NewTask{task.CallbackComplete: {Queue: "sum"}}})
			d.finishMembers(batch, 6, 256<<10)
			same(t, "dropped while the batch is open", d.droppedAfter(2*day), false)
			d.do(&task.SetQueueMode{Queue: "sum", Mode: task.QueueDraining}, &task.CloseBatch{ID: batch})
			same(t, "dropped while the callback is refused", d.droppedAfter(2*day), false)
			d.do(&task.SetQueueMode{Queue: "sum", Mode: task.QueueOpen})
			same(t, "dropped while the callback is pending", d.droppedAfter(2*day), false)
			callback := d.runNext("sum", task.OutcomeFailPermanent)
			same(t, "dropped while the callback is a dead letter", d.droppedAfter(2*day), false)
			d.do(&task.Retry{IDs: []task.ID{callback}})
			d.runNext("sum", task.OutcomeComplete)
			same(t, "dropped after the callback has completed", d.droppedAfter(0), true)
			b, _ := d.machine().Batch(batch)
			same(t, "the batch reports it", b.ResultsDropped, true)
		})
	}
}

func TestBatchResultsAreNotHeldAtLevel4(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: 4}, setRetention("q", task.QueueSettings{RetentionAge: second}))
	d.finishMembers(d.created(&task.CreateBatch{}), 1, 0)
	same(t, "dropped", d.droppedAfter(second), true)
}

func TestResultHoldIsBounded(t *testing.T) {
	open := func(t *testing.T, retention task.QueueSettings) (*direct, task.ID) {
		d := newEvicting(t, 10)
		d.do(setRetention("q", retention))
		return d, d.created(&task.CreateBatch{IdleTimeout: task.MaxBatchIdle})
	}
	t.Run("age", func(t *testing.T) {
		d, batch := open(t, task.QueueSettings{RetentionAge: second})
		d.finishMembers(batch, 1, 0)
		same(t, "dropped before the bound", d.droppedAfter(resultHoldAge), false)
		same(t, "dropped at the bound", d.droppedAfter(second), true)
	})
	t.Run("bytes", func(t *testing.T) {
		d, batch := open(t, task.QueueSettings{RetentionBytes: 1 << 20})
		d.machine().TightenHeldBytes(2 << 20)
		d.finishMembers(batch, 11, 256<<10)
		same(t, "first sequence below the bound", d.queue("q").History.First, 1)
		d.finishMembers(batch, 1, 256<<10)
		same(t, "first sequence above the bound", d.queue("q").History.First, 5)
	})
	t.Run("blocks", func(t *testing.T) {
		d, batch := open(t, task.QueueSettings{RetentionTasks: 1})
		d.finishMembers(batch, 2000, 0)
		if n := d.machine().IndexEntries(); n > 300 {
			t.Errorf("2,000 held results take %d index entries", n)
		}
	})
}

// TestBatchResultsModel concentrates random commands on batches and short retentions, while one replica restarts. It compares the
// replicas with the model, or, with tiny limits, with each other.
func TestBatchResultsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := tightGroup{newGroup(2)}
		apply, check := func(c task.Command) { g.group.apply(t, 1, c) }, g.group.check
		if rapid.Bool().Draw(t, "tiny limits") {
			g = newTightGroup(2)
			apply, check = func(c task.Command) { g.apply(t, 1, c) }, g.check
		}
		apply(&task.RaiseFeatureLevel{Level: rapid.SampledFrom([]uint32{4, 5, 5}).Draw(t, "level")})
		apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}, {Queue: "r", Weight: 1}}})
		apply(setRetention("q", task.QueueSettings{RetentionAge: second}))
		apply(setRetention("r", task.QueueSettings{RetentionTasks: 1}))
		for range 50 {
			r := random{t, g.model}
			member := func() task.Command {
				n := task.NewTask{Queue: some(r, "queue", "q", "r"), Batch: r.batch()}
				n.UniqueKey, n.UniqueMode = some(r, "key", "", "k"), task.UniqueReturn
				return &task.Enqueue{Tasks: []task.NewTask{n}}
			}
			lease := func() task.Command { return &task.Lease{Session: 1, Max: 3} }
			draws := []func() task.Command{
				member, r.createBatch, r.cancel, r.closeOpen, lease, r.completeRunning, r.tick, member, member, r.die, r.retry, r.delete, r.replace,
				r.move, r.cancelBatch, r.deleteQueue, r.evictFinished, r.raiseLevel, r.enqueueGraph, r.cancelWorkflow, r.openProducer,
			}
			g.clock += some(r, "time passes", 0, second, 0, second, hour, day, 15*day)
			apply(draws[r.number("command", 0, len(draws)-1)]())
			if r.number("restart", 0, 4) == 4 {
				g.save(t)
				g.restart(t)
			}
			check(t)
		}
	})
}
