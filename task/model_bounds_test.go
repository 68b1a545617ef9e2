package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// direct drives a machine without the model, where the model would be too slow.
type direct struct {
	*group
	t *testing.T
}

func newDirect(t *testing.T) *direct {
	return &direct{&group{clock: start, replicas: []*replica{newReplica()}}, t}
}

func (d *direct) machine() *task.Machine { return d.replicas[0].machine }
func (d *direct) view() task.View        { return d.machine().View() }

func (d *direct) do(commands ...task.Command) []task.Result {
	d.t.Helper()
	_, entry := d.encode(commands)
	results, _, err := d.replicas[0].apply(1, entry)
	if err != nil {
		d.t.Fatalf("apply: %v", err)
	}
	return results
}

func (d *direct) enqueue(n int, of task.NewTask) {
	d.t.Helper()
	c := &task.Enqueue{Tasks: make([]task.NewTask, n)}
	for i := range c.Tasks {
		c.Tasks[i] = of
	}
	for _, item := range d.do(c)[0].Items {
		if item.Code != task.OK {
			d.t.Fatalf("enqueue: %v, want %v", item.Code, task.OK)
		}
	}
}

func (d *direct) queue(name string) task.Queue {
	d.t.Helper()
	q, ok := d.view().Queue(name)
	if !ok {
		d.t.Fatalf("no queue %s", name)
	}
	return q
}

// settle applies Ticks while one is due immediately, and checks that none changes more tasks of queue q than the limit.
func (d *direct) settle() {
	d.t.Helper()
	for range 100 {
		at, ok := d.view().NextTimer()
		if !ok || at > d.clock {
			return
		}
		before := d.queue("q").Live
		d.do(&task.Tick{})
		for s, n := range d.queue("q").Live {
			if n := max(n, before[s]) - min(n, before[s]); n > maxTransitions {
				d.t.Fatalf("a Tick made %d transitions, the bound is %d", n, maxTransitions)
			}
		}
	}
	d.t.Fatalf("a Tick is still due after 100 of them")
}

// TestTickIsBounded makes more work due at once than one Tick may do, and checks that restarts between Ticks lose none of it.
func TestTickIsBounded(t *testing.T) {
	const n = 3*maxTransitions + 5
	plain := task.NewTask{Queue: "q", Kind: "a"}
	delayed, mortal := plain, plain
	delayed.Delay, mortal.TTL = second, second
	child := plain
	child.DependsOn = []task.ID{1}
	scenarios := []struct {
		name  string
		begin func(*direct)
		end   [8]uint64 // by state
	}{
		{"scheduled", func(d *direct) { d.enqueue(n, delayed); d.clock += second }, [8]uint64{task.Pending: n}},
		{"expired", func(d *direct) { d.enqueue(n, mortal); d.clock += second }, [8]uint64{task.DeadLetter: n}},
		{"purged", func(d *direct) { d.enqueue(n, plain); d.do(&task.PurgeQueue{Queue: "q"}) }, [8]uint64{}},
		{"batch cancelled", func(d *direct) {
			member := plain
			member.Batch = d.do(&task.CreateBatch{})[0].Items[0].ID
			d.enqueue(n, member)
			d.enqueue(7, plain)
			d.do(&task.CancelBatch{ID: member.Batch})
		}, [8]uint64{task.Pending: 7}},
		{"parent cancelled", func(d *direct) {
			d.enqueue(1, plain)
			d.enqueue(n, child)
			d.do(&task.Cancel{IDs: []task.ID{1}})
		}, [8]uint64{task.DeadLetter: n}},
		{"parent completed", func(d *direct) {
			d.enqueue(1, plain)
			d.enqueue(n, child)
			d.do(&task.OpenSession{Worker: "w1", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}, &task.Lease{Session: 1, Max: 1})
			d.do(&task.Finish{Outcomes: []task.Outcome{{ID: 1, Token: 1}}})
		}, [8]uint64{task.Pending: n}},
	}
	for _, scenario := range scenarios {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart %v", scenario.name, restart), func(t *testing.T) {
				d := newDirect(t)
				scenario.begin(d)
				if restart {
					d.do(&task.Tick{})
					if err := d.replicas[0].checkpoint(); err != nil {
						t.Fatal(err)
					}
					if err := d.replicas[0].restart(); err != nil {
						t.Fatal(err)
					}
				}
				d.settle()
				same(t, "live tasks by state", d.queue("q").Live, scenario.end)
			})
		}
	}
}

// TestProducerResponsesAreBounded checks that a producer keeps the responses to 1,024 sequences.
func TestProducerResponsesAreBounded(t *testing.T) {
	d := newDirect(t)
	d.do(&task.OpenProducer{Name: "p"})
	call := func(sequence uint64) task.Result {
		return d.do(&task.Enqueue{Producer: 1, Sequence: sequence, Tasks: []task.NewTask{{Queue: "q", Kind: "a"}}})[0]
	}
	for s := range uint64(producerWindow + 1) {
		if r := call(s + 1); r.Code != task.OK {
			t.Fatalf("sequence %d: %v, want %v", s, r.Code, task.OK)
		}
	}
	same(t, "the sequence that fell out", call(1).Code, task.SequenceForgotten)
	same(t, "the oldest that is kept", call(2).Items[0].ID, task.ID(2))
	same(t, "tasks", d.view().LiveTasks(), uint64(producerWindow+1))
}

// TestDeleteOnlyInState checks that a deletion with Only set skips a task that has left that state, such as a retried dead letter.
func TestDeleteOnlyInState(t *testing.T) {
	d := newDirect(t)
	d.enqueue(1, task.NewTask{Queue: "q"})
	remove := func(only task.State) task.Code {
		return d.do(&task.Delete{IDs: []task.ID{1}, Only: only})[0].Items[0].Code
	}
	same(t, "as a dead letter", remove(task.DeadLetter), task.WrongState)
	same(t, "as a pending task", remove(task.Pending), task.OK)
}

// TestQueueLimit checks that a queue beyond the limit is refused, and that existing queues keep working.
func TestQueueLimit(t *testing.T) {
	const most = 10_000
	d := newDirect(t)
	c := &task.Enqueue{}
	for i := range most + 1 {
		c.Tasks = append(c.Tasks, task.NewTask{Queue: fmt.Sprintf("q%d", i), Kind: "a"})
	}
	items := d.do(c)[0].Items
	same(t, "the last queue that fits", items[most-1].Code, task.OK)
	same(t, "one queue too many", items[most].Code, task.TooManyQueues)
	same(t, "a queue that is there", d.do(&task.Enqueue{Tasks: c.Tasks[:1]})[0].Items[0].Code, task.OK)
	same(t, "a setting", d.do(&task.SetQueue{Queue: "another"})[0].Code, task.TooManyQueues)
}

// TestRetentionDropsBlocks checks that history is dropped in blocks, by age and by count.
func TestRetentionDropsBlocks(t *testing.T) {
	const n = 10_000
	finishAll := func(d *direct) {
		d.enqueue(n, task.NewTask{Queue: "q", Kind: "a", Payload: make([]byte, 100)})
		var ids []task.ID
		for i := range n {
			ids = append(ids, task.ID(i+1))
		}
		d.do(&task.Cancel{IDs: ids})
	}
	kept := func(d *direct) uint64 { h := d.queue("q").History; return h.Next - h.First }

	d := newDirect(t)
	finishAll(d)
	same(t, "kept at first", kept(d), uint64(n))
	d.clock += day - 1
	d.do(&task.Tick{})
	same(t, "kept before a day is over", kept(d), uint64(n))
	d.clock += 2
	d.settle()
	d.do(&task.Tick{})
	d.settle()
	if k := kept(d); k >= historyBlock {
		t.Errorf("after a day %d tasks are kept, want less than a block", k)
	}

	for name, limit := range map[string]task.QueueSettings{
		"tasks": {RetentionTasks: 3000},
		"bytes": {RetentionBytes: 1 << 19},
	} {
		d := newDirect(t)
		d.do(&task.SetQueue{Queue: "q", Fields: task.FieldRetentionTasks | task.FieldRetentionBytes, Settings: limit})
		finishAll(d)
		d.do(&task.Tick{})
		h := d.queue("q").History
		if k := kept(d); name == "tasks" && (k < 3000 || k > 3000+historyBlock) {
			t.Errorf("%d tasks are kept, want 3000 within a block", k)
		}
		if k := kept(d); name == "bytes" && (h.Bytes > 1<<19+historyBlock*500 || k == n || k == 0) {
			t.Errorf("%d bytes are kept in %d tasks, want %d within a block", h.Bytes, k, 1<<19)
		}
	}
}
