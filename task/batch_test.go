package task_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// TestCallbacksAreBounded ends more batches in one command than it may enqueue callbacks for. The next Tick must enqueue the rest, even
// after a restart, before the batches are dropped.
func TestCallbacksAreBounded(t *testing.T) {
	const n = 300
	d := newDirect(t)
	done := &task.NewTask{Queue: "q", Kind: "done"}
	var ids []task.ID
	for range n {
		id := d.do(&task.CreateBatch{Callbacks: [3]*task.NewTask{done, nil, done}})[0].Items[0].ID
		ids = append(ids, d.do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "work", Batch: id}}})[0].Items[0].ID)
		d.do(&task.CloseBatch{ID: id})
	}
	d.do(&task.Cancel{IDs: ids})
	if got := d.queue("q").Live[task.Pending]; got != 256 {
		t.Fatalf("%d callbacks were enqueued at once, want 256", got)
	}
	if err := d.replicas[0].checkpoint(); err != nil {
		t.Fatal(err)
	}
	if err := d.replicas[0].restart(); err != nil {
		t.Fatal(err)
	}
	d.clock += 2 * day
	d.settle()
	if got := d.queue("q").Live[task.Pending]; got != n {
		t.Errorf("%d callbacks were enqueued in the end, want %d", got, n)
	}
	d.clock += day
	d.settle()
	if got := d.view().Batches(0, 10); len(got) != 0 {
		t.Errorf("%d batches remain after their retention, want 0", len(got))
	}
}

// TestBatchesAreBounded checks the limits on the number of batches and the size of their callbacks, and that dropped batches free capacity.
func TestBatchesAreBounded(t *testing.T) {
	d := newDirect(t)
	large := &task.NewTask{Queue: "q", Payload: make([]byte, task.MaxBatchCallbackBytes)}
	for name, c := range map[string]*task.NewTask{
		"too large": large, "in a batch": {Queue: "q", Batch: 1}, "depends": {Queue: "q", DependsOn: []task.ID{1}}, "a retry": {Queue: "q", RetryOf: 1},
	} {
		if got := d.do(&task.CreateBatch{Callbacks: [3]*task.NewTask{c}})[0].Code; got != task.Invalid {
			t.Errorf("a callback that is %s: %v, want %v", name, got, task.Invalid)
		}
	}
	const most = 100_000
	create := slices.Repeat([]task.Command{&task.CreateBatch{}}, 1000)
	for range most / len(create) {
		for _, r := range d.do(create...) {
			if r.Code != task.OK {
				t.Fatalf("got %v, want %v", r.Code, task.OK)
			}
		}
	}
	if got := d.do(&task.CreateBatch{})[0].Code; got != task.TooManyBatches {
		t.Errorf("batch beyond the limit: %v, want %v", got, task.TooManyBatches)
	}
	d.do(&task.CloseBatch{ID: 7})
	d.clock += day
	d.do(&task.Tick{})
	if got := d.do(&task.CreateBatch{}, &task.CreateBatch{}); got[0].Code != task.OK || got[1].Code != task.TooManyBatches {
		t.Errorf("after a batch was dropped: %v, %v", got[0].Code, got[1].Code)
	}
	large.Payload = large.Payload[:len(large.Payload)-64]
	d = newDirect(t)
	for n := 1; ; n++ {
		code := d.do(&task.CreateBatch{Callbacks: [3]*task.NewTask{large}})[0].Code
		if code == task.TooManyBatches && n > 4096 {
			break
		}
		if code != task.OK || n > 4200 {
			t.Fatalf("large batch %d: %v", n, code)
		}
	}
}

// TestBatchWaitsForExistingTask checks that a batch counts the existing task that a unique key returns, and succeeds when that task
// completes.
func TestBatchWaitsForExistingTask(t *testing.T) {
	for _, mode := range []task.UniqueMode{task.UniqueReturn, task.UniqueDebounce} {
		atLevels(t, func(d *direct, right bool) {
			t := d.t
			var ids [2]task.ID
			for i := range ids {
				report := [3]*task.NewTask{task.CallbackSuccess: {Queue: "reports"}}
				ids[i] = d.do(&task.CreateBatch{Callbacks: report})[0].Items[0].ID
			}
			n := task.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: mode}
			existing := d.add(n)
			for _, id := range []task.ID{ids[0], ids[0], ids[1]} {
				n.Batch = id
				same(t, "response", d.do(&task.Enqueue{Tasks: []task.NewTask{n}})[0].Items[0].ID, existing)
			}
			d.do(&task.CloseBatch{ID: ids[0]}, &task.CloseBatch{ID: ids[1]})
			reports := func() uint64 { q, _ := d.view().Queue("reports"); return q.Enqueued }
			if !right {
				same(t, "reports at once", reports(), uint64(2))
				return
			}
			same(t, "reports at once", reports(), uint64(0))
			d.checkInvariants()
			d.reload()
			d.do(&task.CancelBatch{ID: ids[1]}) // does not cancel a task that only joined the batch
			d.settle()
			d.do(&task.Lease{Session: d.session("q"), Max: 1})
			d.end(existing, task.OutcomeComplete, 0)
			same(t, "reports in the end", reports(), uint64(1))
			b, _ := d.view().Batch(ids[0])
			same(t, "counts", b.Counts, task.Counts{Completed: 1})
			b, _ = d.view().Batch(ids[1])
			same(t, "the cancelled batch has ended", b.EndedAt, d.clock)
			d.checkInvariants()
		})
	}
}

// TestJoinedBatchesAreBounded checks that a task joins at most maxJoined batches, and that further enqueues are refused.
func TestJoinedBatchesAreBounded(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	n := task.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueReturn}
	d.add(n)
	enqueue := func() task.Code {
		n.Batch = d.do(&task.CreateBatch{})[0].Items[0].ID
		return d.do(&task.Enqueue{Tasks: []task.NewTask{n}})[0].Items[0].Code
	}
	for range 1000 {
		same(t, "one of those that it may join", enqueue(), task.Existing)
	}
	same(t, "one too many", enqueue(), task.TooManyBatches)
}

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
			b, _ := d.view().Batch(batch)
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

// A batch from level 4 has no hold for its early members, even after a later member has added one.
func TestHistoryRangeCoversMembersWithoutAHold(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: 4})
	batch := d.created(&task.CreateBatch{})
	d.finishMembers(batch, 1, 0)
	d.droppedAfter(second)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	d.finishMembers(batch, 1, 0)

	queue := d.queue("q")
	from, before := d.view().HistoryRange(&queue, batch)
	same(t, "from", from, queue.History.First)
	same(t, "before", before, queue.History.Next)
}

func TestHistoryRangeOfADroppedBatchIsTheWholeHistory(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel}, setRetention("q", task.QueueSettings{RetentionAge: 100 * day}))
	batch := d.created(&task.CreateBatch{})
	d.finishMembers(0, 3, 0)
	d.finishMembers(batch, 2, 0)
	d.finishMembers(0, 3, 0)
	d.do(&task.CloseBatch{ID: batch})
	length := func() uint64 {
		queue := d.queue("q")
		from, before := d.view().HistoryRange(&queue, batch)
		return before - from
	}
	same(t, "tasks to read", length(), 2)
	d.droppedAfter(2 * task.BatchTTL)
	same(t, "tasks to read without the batch", length(), 8)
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
