package task_test

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// longRun drives a machine without a log or a disk, so that the heap has nothing else that grows.
type longRun struct {
	t       *testing.T
	machine *task.Machine
	clock   task.Time
	index   uint64
	names   int
	written map[task.Kind]int // the number of records that checkpoints have written
}

func newLongRun(t *testing.T) *longRun {
	r := &longRun{t: t, machine: task.NewMachine(), clock: start, written: map[task.Kind]int{}}
	r.machine.TightenAudit(16)
	r.machine.TightenLostSessions(16)
	r.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	return r
}

// do applies one command, which must succeed.
func (r *longRun) do(c task.Command) task.Result {
	r.t.Helper()
	r.index++
	r.machine.BeginEntry(r.index)
	results, _, err := r.machine.Apply(1, task.AppendCommand(task.AppendHeader(nil, task.Header{Time: r.clock}), c), true)
	if err != nil || results[0].Code != task.OK {
		r.t.Fatalf("%T: got %v and %v", c, results, err)
	}
	for _, item := range results[0].Items {
		if item.Code != task.OK {
			r.t.Fatalf("%T: %v", c, item.Code)
		}
	}
	return results[0]
}

func (r *longRun) id(c task.Command) task.ID {
	r.t.Helper()
	return r.do(c).Items[0].ID
}

// name returns a name that has not been used.
func (r *longRun) name() string {
	r.names++
	return fmt.Sprintf("name-%020d", r.names)
}

func (r *longRun) add(t task.NewTask) task.ID {
	r.t.Helper()
	return r.id(&task.Enqueue{Tasks: []task.NewTask{t}})
}

func (r *longRun) session(queue string) uint64 {
	r.t.Helper()
	return uint64(r.id(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: queue, Weight: 1}}}))
}

func (r *longRun) lease(session uint64) task.Leased {
	r.t.Helper()
	return r.do(&task.Lease{Session: session, Max: 1}).Leased[0]
}

func (r *longRun) finish(l task.Leased, kind task.OutcomeKind, data []byte) {
	r.t.Helper()
	r.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: kind, Data: data}}})
}

// checkpoint also hashes the state, as members do regularly.
func (r *longRun) checkpoint() {
	m := r.machine
	m.Hash()
	m.Prepare(1 << 30)
	m.Freeze()
	m.Capture(1 << 30)
	for _, record := range m.Frozen().Records {
		r.written[record.Kind]++
	}
	m.Committed(1 << 30)
}

// maintain does what a member does every few seconds.
func (r *longRun) maintain() {
	r.checkpoint()
	for !r.machine.Compact(256) {
	}
}

// rest returns the size of the heap once the machine has been idle for a while.
func (r *longRun) rest() int {
	for range 3 {
		r.maintain()
	}
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&stats)
	runtime.KeepAlive(r)
	return int(stats.HeapAlloc)
}

// expire advances the time until every record with a retention is gone.
func (r *longRun) expire() {
	for range 3 {
		r.clock += 100 * 24 * hour
		r.do(&task.Tick{})
		for at, due := r.machine.View().NextTimer(); due && at <= r.clock; at, due = r.machine.View().NextTimer() {
			r.do(&task.Tick{})
		}
	}
}

func (r *longRun) check() {
	r.t.Helper()
	same(r.t, "problems", r.machine.Check(5), []task.Problem(nil))
}

// churner adds one record, and returns the command that removes it, or nil if it expires.
type churner struct {
	kinds []task.Kind // of the records that it writes
	add   func(r *longRun, session uint64) task.Command
}

func cancelOf(ids ...task.ID) task.Command { return &task.Cancel{IDs: ids} }

// churners returns the ways to add and remove records. The session serves the queue q.
func churners() map[string]churner {
	tasks := func(of func(name string) task.NewTask, kinds ...task.Kind) churner {
		return churner{kinds, func(r *longRun, _ uint64) task.Command {
			t := of(r.name())
			t.Queue = "q"
			return cancelOf(r.add(t))
		}}
	}
	label := func(value string) []task.Label { return []task.Label{{Key: "k", Value: value}} }
	large := make([]byte, 300)

	return map[string]churner{
		"tasks": tasks(func(name string) task.NewTask {
			return task.NewTask{Payload: large, Labels: label(name), Delay: hour}
		}, task.KindMeta),
		"kinds":           tasks(func(name string) task.NewTask { return task.NewTask{Kind: name} }),
		"fair keys":       tasks(func(name string) task.NewTask { return task.NewTask{FairKey: name} }, task.KindTenant),
		"singleton keys":  tasks(func(name string) task.NewTask { return task.NewTask{SingletonKey: name} }),
		"required labels": tasks(func(name string) task.NewTask { return task.NewTask{Require: label(name)} }),
		"unique keys": tasks(func(name string) task.NewTask {
			return task.NewTask{UniqueKey: name, UniqueWindow: hour}
		}, task.KindUnique),
		"sticky keys": {[]task.Kind{task.KindSticky}, func(r *longRun, session uint64) task.Command {
			r.add(task.NewTask{Queue: "q", StickyKey: r.name()})
			r.finish(r.lease(session), task.OutcomeComplete, nil)
			return nil
		}},
		"queues": {[]task.Kind{task.KindQueue}, func(r *longRun, _ uint64) task.Command {
			name := r.name()
			r.do(cancelOf(r.add(task.NewTask{Queue: name, Labels: label(name)})))
			return &task.DeleteQueue{Queue: name}
		}},
		"sessions": {[]task.Kind{task.KindSession, task.KindLostSession}, func(r *longRun, _ uint64) task.Command {
			return &task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: r.session(r.name() + "*")}}}
		}},
		"producers": {[]task.Kind{task.KindProducer}, func(r *longRun, _ uint64) task.Command {
			r.do(&task.OpenProducer{Name: r.name(), Owner: r.name()})
			return nil
		}},
		"request IDs": {[]task.Kind{task.KindRequest}, func(r *longRun, _ uint64) task.Command {
			return cancelOf(r.id(&task.Request{ID: r.name(), Command: &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}}))
		}},
		"schedules": {[]task.Kind{task.KindSchedule, task.KindScheduleState, task.KindScheduleLedger}, func(r *longRun, _ uint64) task.Command {
			name := r.name()
			r.do(&task.PutSchedule{
				Name: name, Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: task.SchedulePolicy{Grace: second},
				Template: task.NewTask{Queue: "q"}, Next: r.clock + hour, Due: r.clock + hour,
			})
			r.do(cancelOf(r.id(&task.TriggerSchedule{Name: name})))
			return &task.DeleteSchedule{Name: name}
		}},
		"operations": {[]task.Kind{task.KindOperation}, func(r *longRun, _ uint64) task.Command {
			id := r.id(&task.StartOperation{Plan: task.OperationPlan{Action: task.OperationCancel, States: []task.State{task.Pending}}})
			r.do(&task.AbortOperation{ID: id, Why: "churn"})
			return nil
		}},
		"workflows": {[]task.Kind{task.KindWorkflow, task.KindParent}, func(r *longRun, session uint64) task.Command {
			r.do(&task.EnqueueGraph{Name: r.name(), Tasks: []task.NewTask{{Queue: "q"}, {Queue: "later", Edges: []task.Edge{{Member: 1}}}}})
			parent := r.lease(session)
			r.finish(parent, task.OutcomeComplete, large)
			return cancelOf(parent.ID + 1)
		}},
		"blocked tasks": {nil, func(r *longRun, _ uint64) task.Command {
			parent := r.add(task.NewTask{Queue: "q"})
			return cancelOf(r.add(task.NewTask{Queue: "q", DependsOn: []task.ID{parent}}), parent)
		}},
		"batches": {[]task.Kind{task.KindBatch}, func(r *longRun, _ uint64) task.Command {
			return &task.CloseBatch{ID: r.id(&task.CreateBatch{Name: r.name()})}
		}},
		"imports": {[]task.Kind{task.KindImport}, func(r *longRun, _ uint64) task.Command {
			id, imports := r.machine.View().ImportMark()
			imported := task.ImportedTask{ID: id, NewTask: task.NewTask{Queue: "q"}, State: task.Pending, EnqueuedAt: r.clock}
			r.do(&task.ImportTasks{Next: id, Imports: imports, Tasks: []task.ImportedTask{imported}})
			return cancelOf(id)
		}},
		"archive positions": {[]task.Kind{task.KindArchived}, func(r *longRun, _ uint64) task.Command {
			return &task.NoteArchived{Index: r.index}
		}},
		"documents": {[]task.Kind{task.KindDocument}, func(r *longRun, _ uint64) task.Command {
			name := r.name()
			r.do(&task.PutDocument{Space: task.SpaceView, Name: name, Body: large})
			return &task.DeleteDocument{Space: task.SpaceView, Name: name}
		}},
		"audit records": {[]task.Kind{task.KindAudit}, func(r *longRun, _ uint64) task.Command {
			return &task.Audited{Note: task.AuditNote{Who: r.name()}}
		}},
		"journals": {[]task.Kind{task.KindJournalValue}, func(r *longRun, _ uint64) task.Command {
			id := r.add(task.NewTask{Queue: "q"})
			r.do(&task.Signal{ID: id, Name: "s", Payload: large})
			return &task.Delete{IDs: []task.ID{id}}
		}},
		"holds and key limits": {[]task.Kind{task.KindHold}, func(r *longRun, _ uint64) task.Command {
			key := r.name()
			r.do(&task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldKey, Name: key}, For: hour})
			r.do(&task.SetKeyLimits{Queue: "q", Keys: []task.KeyChange{{Key: key, SetMaxRunning: true, Limits: task.KeyLimits{MaxRunning: 2}}}})
			return &task.SetKeyLimits{Queue: "q", Keys: []task.KeyChange{{Key: key, SetMaxRunning: true}}}
		}},
		"breakers": {[]task.Kind{task.KindBreaker}, func(r *longRun, session uint64) task.Command {
			r.do(&task.SetQueue{Queue: "q", Fields: task.FieldBreaker, Settings: task.QueueSettings{Breaker: task.BreakerKey}})
			id := r.add(task.NewTask{Queue: "q", FairKey: r.name(), MaxAttempts: 1})
			r.finish(r.lease(session), task.OutcomeFail, []byte("down"))
			return &task.Delete{IDs: []task.ID{id}}
		}},
	}
}

// churn adds n records, and then removes them.
func (r *longRun) churn(c churner, n int) {
	r.t.Helper()
	session := r.session("q")
	var removals []task.Command
	for range n {
		if remove := c.add(r, session); remove != nil {
			removals = append(removals, remove)
		}
	}
	r.maintain()

	for _, remove := range removals {
		r.do(remove)
	}
	r.do(&task.CloseSession{Session: session})
	r.checkpoint()
	r.expire()
}

// TestMemoryFollowsTheState adds and removes thousands of records of each kind, with a quota that meters them.
func TestMemoryFollowsTheState(t *testing.T) {
	const records = 3000
	const maxResidue = 160 << 10 // for buffers, whose sizes have fixed limits
	churned := map[task.Kind]bool{}
	for name, c := range churners() {
		for _, kind := range c.kinds {
			churned[kind] = true
		}
		t.Run(name, func(t *testing.T) {
			r := newLongRun(t)
			r.do(task.PutQuota("*", task.QuotaLimits{MemoryBytes: 1 << 40}, "", task.AnyRevision))
			r.churn(churner{add: func(r *longRun, _ uint64) task.Command { // allocates the spare pages
				return cancelOf(r.add(task.NewTask{Queue: "q", Kind: r.name(), Delay: hour}))
			}}, 1100)
			r.churn(c, 50)
			heap := r.rest()
			footprint := r.machine.View().MemoryFootprint()

			clear(r.written)
			r.churn(c, records)
			growth := r.rest() - heap
			t.Logf("the heap has grown by %d bytes", growth)
			if growth > maxResidue {
				t.Errorf("the heap has grown by %d bytes, or %d for each record", growth, growth/records)
			}
			same(t, "footprint", r.machine.View().MemoryFootprint(), footprint)
			r.check()

			for _, kind := range c.kinds {
				if r.written[kind] == 0 {
					t.Errorf("no record of kind %d was written", kind)
				}
			}
		})
	}

	for _, kind := range task.Kinds {
		if !churned[kind] {
			t.Errorf("nothing churns the records of kind %d: add a churner", kind)
		}
	}
}

// TestEveryMapShrinks finds a map that the function shrink of its kind of record does not list.
func TestEveryMapShrinks(t *testing.T) {
	same(t, "maps that never shrink", task.NewMachine().UnshrunkMaps(), []string{
		"Machine.documents.spaces",          // has at most 256 entries
		"Machine.quotas.detail",             // lasts for one entry
		"Machine.audit.costByTeam",          // is bounded by the audit log
		"Machine.compaction.shrinker.sizes", // has only the large maps
		"Machine.events.deletedQueues",      // is replaced when it is pruned
	})
}

// TestEvictedQueuesLeaveNothing uses new names until the limit has evicted thousands of queues.
func TestEvictedQueuesLeaveNothing(t *testing.T) {
	r := newLongRun(t)
	r.machine.TightenQueues(10)
	use := func(n int) task.Footprint {
		for range n {
			r.do(&task.Delete{IDs: []task.ID{r.add(task.NewTask{Queue: r.name()})}})
		}
		return r.machine.View().MemoryFootprint()
	}
	before := use(10)
	same(t, "footprint", use(2000), before)
	r.check()
}

// TestQueueFootprint compares the estimate with the heap, for queues that have each run a task. The estimate is somewhat higher,
// because a server also keeps statistics of each queue.
func TestQueueFootprint(t *testing.T) {
	const queues = 2000
	r := newLongRun(t)
	session := r.session("*")
	use := func(n int) (heap, estimate int) {
		for range n {
			r.add(task.NewTask{Queue: r.name()})
			r.finish(r.lease(session), task.OutcomeComplete, nil)
		}
		return r.rest(), int(r.machine.View().MemoryFootprint().Total())
	}
	heap0, estimate0 := use(100)
	heap1, estimate1 := use(queues)
	heap := (heap1 - heap0) / queues
	estimate := (estimate1 - estimate0) / queues
	t.Logf("%d bytes each, estimated %d", heap, estimate)
	if estimate < heap || estimate > heap*125/100 {
		t.Errorf("a queue takes %d bytes, but its estimate is %d", heap, estimate)
	}
}

// TestSurvivorsDoNotPinMemory keeps one task in forty of several backlogs, each with values of another size.
func TestSurvivorsDoNotPinMemory(t *testing.T) {
	const backlogs, tasks, keepOneIn = 4, 3000, 40
	r := newLongRun(t)
	r.do(task.PutQuota("*", task.QuotaLimits{MemoryBytes: 1 << 40}, "", task.AnyRevision))
	session := r.session("parents")
	heap := r.rest()

	values := map[task.ID][]byte{}
	for backlog := range backlogs {
		var gone []task.ID
		for i := range tasks {
			value := bytes.Repeat([]byte(r.name()), 12+4*backlog)
			parent := r.add(task.NewTask{Queue: "parents"})
			id := r.add(task.NewTask{
				Queue: "q", Payload: value, Labels: []task.Label{{Key: "k", Value: string(value)}}, DependsOn: []task.ID{parent},
				FairKey: r.name(), TTL: hour,
			})
			r.finish(r.lease(session), task.OutcomeComplete, value)
			r.do(&task.Tick{})
			r.do(&task.Signal{ID: id, Name: "s", Payload: value})
			if i%keepOneIn == 0 {
				values[id] = value
			} else {
				gone = append(gone, id)
			}
		}
		r.machine.Prepare(0)
		for ids := range slices.Chunk(gone, 1000) {
			r.do(&task.Delete{IDs: ids})
		}
	}

	// A checkpoint is in progress, and has yet to capture the survivors.
	r.checkpoint()
	for id := range values {
		r.do(&task.Signal{ID: id, Name: "later"})
	}
	hash := r.machine.Hash()
	stored := strings.Join(r.machine.Stored(), "\n")
	r.machine.Freeze()
	steps := 1
	for !r.machine.Compact(64) {
		steps++
	}
	r.machine.Capture(1 << 30)
	same(t, "saved tasks", len(r.machine.Frozen().Tasks), len(values))
	r.machine.Committed(1 << 30)
	same(t, "hash", r.machine.Hash(), hash)
	same(t, "records", strings.Join(r.machine.Stored(), "\n") == stored, true)
	r.check()
	if steps < len(values)/64 {
		t.Errorf("%d tasks were moved in %d steps of 64", len(values), steps)
	}
	if waste := r.machine.ArenaWaste(); waste > len(values)*1000 {
		t.Errorf("the arena wastes %d bytes for %d tasks", waste, len(values))
	}

	worker := r.session("q")
	growth := r.rest() - heap
	t.Logf("%d tasks take %d bytes", len(values), growth)
	if growth > 3<<20 {
		t.Errorf("%d tasks take %d bytes", len(values), growth)
	}
	for range len(values) {
		l := r.lease(worker)
		value := values[l.ID]
		same(t, "values", [][]byte{l.Payload, []byte(l.Labels[0].Value), l.Parents[0].Result, l.Journal.Entries[0].Value},
			[][]byte{value, value, value, value})
	}
}
