package task_test

import (
	"runtime"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func newEvicting(t *testing.T, limit int) *direct {
	d := newDirect(t)
	d.machine().TightenEviction(limit)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelEviction})
	return d
}

// created applies a command that must succeed, and returns the ID in its result.
func (d *direct) created(c task.Command) task.ID {
	d.t.Helper()
	r := d.do(c)[0]
	same(d.t, "result", r.Code, task.OK)
	return r.Items[0].ID
}

func oneTaskWorkflow() task.Command { return &task.EnqueueGraph{Tasks: []task.NewTask{{Queue: "q"}}} }

// TestUpgradeLiftsTheFixedLimits fills a level 4 state to its real limits.
func TestUpgradeLiftsTheFixedLimits(t *testing.T) {
	for refusal, create := range map[task.Code]task.Command{
		task.TooManyWorkflows: oneTaskWorkflow(), task.TooManyBatches: &task.CreateBatch{}, task.TooManyProducers: &task.OpenProducer{},
	} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: 4})
		for range 100 {
			d.do(slices.Repeat([]task.Command{create}, 1000)...)
		}
		same(t, "at level 4", d.do(create)[0].Code, refusal)
		d.do(&task.RaiseFeatureLevel{Level: task.LevelEviction})
		same(t, "at level 5", d.do(create)[0].Code, task.OK)
	}
}

func TestEvictionFollowsFinishOrderAcrossRestarts(t *testing.T) {
	d := newEvicting(t, 2)
	var workflows, batches []task.ID
	for range 4 {
		workflows, batches = append(workflows, d.created(oneTaskWorkflow())), append(batches, d.created(&task.CreateBatch{}))
	}
	for _, i := range []int{2, 1, 3} {
		d.reload()
		d.machine().TightenEviction(2)
		d.clock += second
		d.do(&task.Cancel{IDs: workflows[i : i+1]}, &task.CloseBatch{ID: batches[i]})
	}
	d.reload()
	for i, want := range []bool{true, true, false, true} {
		_, workflow := d.view().Workflow(workflows[i])
		_, batch := d.view().Batch(batches[i])
		same(t, "workflow and batch are kept", []bool{workflow, batch}, []bool{want, want})
	}
	d.checkInvariants()
}

func TestWorkflowIsEvictedDuringItsCancellation(t *testing.T) {
	d := newEvicting(t, 0)
	id := d.created(oneTaskWorkflow())
	d.do(&task.CancelWorkflow{ID: id}, &task.Cancel{IDs: []task.ID{id}}, &task.Tick{})
	same(t, "workflows", len(d.view().Workflows(0, 10)), 0)
	d.checkInvariants()
}

func TestBatchWithDeadLetterIsNotEvicted(t *testing.T) {
	d := newEvicting(t, 0)
	batch := d.created(&task.CreateBatch{Callbacks: [3]*task.NewTask{task.CallbackSuccess: {Queue: "sum"}}})
	member := d.add(task.NewTask{Queue: "q", Batch: batch})
	d.do(&task.CloseBatch{ID: batch})
	d.runNext("q", task.OutcomeFailPermanent)
	d.do(&task.EvictFinished{}, &task.Retry{IDs: []task.ID{member}})
	d.runNext("q", task.OutcomeComplete)
	same(t, "on_success callbacks", d.queue("sum").Enqueued, 1)
}

func TestLeastRecentlyUsedProducerIsEvicted(t *testing.T) {
	d := newEvicting(t, 2)
	enqueue := func(producer task.ID) task.Code {
		d.clock += second
		return d.do(&task.Enqueue{Producer: uint64(producer), Sequence: 1, Tasks: []task.NewTask{{Queue: "q"}}})[0].Code
	}
	busy, unused := d.created(&task.OpenProducer{}), d.created(&task.OpenProducer{})
	enqueue(unused)
	enqueue(busy)
	d.created(&task.OpenProducer{})
	same(t, "retry by the evicted producer", enqueue(unused), task.UnknownProducer)
	same(t, "retry by the busy producer", enqueue(busy), task.OK)
	same(t, "tasks", d.view().LiveTasks(), 2)
}

func TestEvictedRequestIDsAreReportedAsForgotten(t *testing.T) {
	d := newEvicting(t, 10)
	sent := d.clock
	d.do(&task.Request{ID: "old", Command: oneTaskWorkflow()})
	same(t, "evictable within the retry window", d.view().CanEvict(&task.EvictFinished{}, sent+retryWindow-1), false)
	same(t, "evictable after it", d.view().CanEvict(&task.EvictFinished{}, sent+retryWindow), true)
	same(t, "evictable within the budget", d.view().CanEvict(&task.EvictFinished{KeepBytes: 1000}, sent+retryWindow), false)
	d.clock += retryWindow
	d.do(&task.Request{ID: "recent", Command: oneTaskWorkflow()}, &task.EvictFinished{})
	d.reload()
	same(t, "the old request", d.view().MayHaveForgotten("old", sent), true)
	same(t, "the recent request", d.view().MayHaveForgotten("recent", sent), false)
	same(t, "a new request", d.view().MayHaveForgotten("new", d.clock), false)
}

func TestRequestIDsAreEvictedBySize(t *testing.T) {
	d := newEvicting(t, 10)
	tasks := make([]task.NewTask, 1000)
	for i := range tasks { // every other task is deduplicated, so the response has no runs to compress
		tasks[i] = task.NewTask{Queue: "q", UniqueKey: []string{"k", ""}[i%2], UniqueMode: task.UniqueReturn}
	}
	sent := d.clock
	d.do(&task.Request{ID: "a", Command: &task.Enqueue{Tasks: tasks}}, &task.Request{ID: "b", Command: oneTaskWorkflow()})
	same(t, "a large response is evictable", d.view().CanEvict(&task.EvictFinished{KeepBytes: 2000}, sent+retryWindow), true)
	d.do(&task.EvictFinished{KeepBytes: 2000, MaxRequestBytes: 1 << 20})
	same(t, "forgotten below the maximum", d.view().MayHaveForgotten("a", sent), false)
	d.do(&task.EvictFinished{KeepBytes: 2000, MaxRequestBytes: 2000})
	d.reload()
	same(t, "the oldest is forgotten above the maximum", d.view().MayHaveForgotten("a", sent), true)
	same(t, "the newest is forgotten", d.view().MayHaveForgotten("b", sent), false)
}

// turnover runs workflows, batches and producers through a machine from start to finish.
type turnover struct {
	tb      testing.TB
	machine *task.Machine
	now     task.Time
}

func newTurnover(tb testing.TB) *turnover {
	u := &turnover{tb, task.NewMachine(), start}
	u.apply(&task.RaiseFeatureLevel{Level: task.LevelEviction})
	u.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
	return u
}

func (u *turnover) apply(c task.Command) task.Result {
	u.now += 10
	results, _, err := u.machine.Apply(1, task.AppendCommand(task.AppendHeader(nil, task.Header{Time: u.now}), c), true)
	if err != nil || results[0].Code != task.OK {
		u.tb.Fatalf("%T: %v, %v", c, results, err)
	}
	return results[0]
}

// run completes n two-task workflows and n batches with one member and one callback, opens n producers, and takes a checkpoint.
func (u *turnover) run(n int) {
	for range n {
		u.apply(&task.OpenProducer{})
		u.apply(&task.EnqueueGraph{Name: "order", Tasks: []task.NewTask{{Queue: "q"}, {Queue: "q", Edges: []task.Edge{{Member: 1}}}}})
		batch := u.apply(&task.CreateBatch{Name: "pages", Callbacks: [3]*task.NewTask{{Queue: "q"}}}).Items[0].ID
		u.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Batch: batch}}})
		u.apply(&task.CloseBatch{ID: batch})
	}
	for u.machine.View().LiveTasks() > 0 {
		finish := &task.Finish{}
		for _, l := range u.apply(&task.Lease{Session: 1, Max: 1000}).Leased {
			finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token})
		}
		u.apply(finish)
		u.apply(&task.Tick{})
	}
	u.machine.Freeze()
	for !u.machine.Capture(1 << 20) {
	}
	u.machine.Frozen()
	u.machine.Committed(0)
}

func TestEvictedRecordsLeaveNothingBehind(t *testing.T) {
	u := newTurnover(t)
	u.machine.TightenEviction(10)
	for range 2000 {
		u.run(1)
		plan := task.OperationPlan{Action: task.OperationCancel, States: []task.State{task.Pending}}
		u.apply(&task.AbortOperation{ID: u.apply(&task.StartOperation{Plan: plan}).Items[0].ID})
	}
	if n := u.machine.IndexEntries(); n >= 2000 { // 1,000 finished operations are kept
		t.Errorf("%d index entries remain after 2,000 rounds", n)
	}
	same(t, "problems", u.machine.Check(10), []task.Problem{})
}

// BenchmarkTurnover passes two million workflows, batches and producers through a machine, with the real limits and before any can
// expire. It reports the live heap after each quarter, and fails if the heap keeps growing.
func BenchmarkTurnover(b *testing.B) {
	for b.Loop() {
		u := newTurnover(b)
		var heap []float64
		for _, unit := range []string{"MiB@0.5M", "MiB@1.0M", "MiB@1.5M", "MiB@2.0M"} {
			for range 1000 {
				u.run(500)
			}
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			heap = append(heap, float64(stats.HeapAlloc)/(1<<20))
			b.ReportMetric(heap[len(heap)-1], unit)
		}
		runtime.KeepAlive(u)
		if slices.Max(heap) > 1.1*heap[0] {
			b.Errorf("the heap grew: %.0f MiB", heap)
		}
	}
}
