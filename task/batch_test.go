package task_test

import (
	"slices"
	"testing"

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
	if got := d.machine().Batches(0, 10); len(got) != 0 {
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

// TestBatchesRequireFeatureLevel checks the feature level of the batch commands.
func TestBatchesRequireFeatureLevel(t *testing.T) {
	for _, c := range []task.Command{
		&task.CreateBatch{}, &task.CloseBatch{}, &task.CancelBatch{}, &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}, {Queue: "q", Batch: 1}}},
		&task.Request{Command: &task.CreateBatch{}},
	} {
		if got := task.LevelOf(c); got != 3 {
			t.Errorf("%T requires level %d, want 3", c, got)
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
			reports := func() uint64 { q, _ := d.machine().Queue("reports"); return q.Enqueued }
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
			b, _ := d.machine().Batch(ids[0])
			same(t, "counts", b.Counts, task.Counts{Completed: 1})
			b, _ = d.machine().Batch(ids[1])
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
