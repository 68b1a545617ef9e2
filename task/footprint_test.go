package task_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// growthSources returns, for each way in which the state can grow, a command that adds the i-th item.
func growthSources() map[string]func(i int) task.Command {
	key := func(i int) string { return fmt.Sprintf("customer-%016d", i) }
	one := func(t task.NewTask) task.Command {
		t.Queue = "q"
		return &task.Enqueue{Tasks: []task.NewTask{t}}
	}
	labels := func(value string) []task.Label { return []task.Label{{Key: "k", Value: value}} }
	return map[string]func(int) task.Command{
		"plain":           func(int) task.Command { return one(task.NewTask{}) },
		"delayed":         func(int) task.Command { return one(task.NewTask{Delay: hour}) },
		"kinds":           func(i int) task.Command { return one(task.NewTask{Kind: key(i)}) },
		"timeouts":        func(i int) task.Command { return one(task.NewTask{Timeout: task.Duration(i) * second}) },
		"labels":          func(i int) task.Command { return one(task.NewTask{Labels: labels(strings.Repeat(key(i), 10))}) },
		"unique keys":     func(i int) task.Command { return one(task.NewTask{UniqueKey: key(i), UniqueWindow: hour}) },
		"fair keys":       func(i int) task.Command { return one(task.NewTask{FairKey: key(i)}) },
		"singleton keys":  func(i int) task.Command { return one(task.NewTask{SingletonKey: key(i)}) },
		"sticky keys":     func(i int) task.Command { return one(task.NewTask{StickyKey: key(i)}) },
		"required labels": func(i int) task.Command { return one(task.NewTask{Require: labels(key(i))}) },
		"request IDs":     func(i int) task.Command { return &task.Request{ID: key(i), Command: &task.SetQueueMode{Queue: "q"}} },
		"producers":       func(i int) task.Command { return &task.OpenProducer{Name: key(i)} },
		"queues":          func(i int) task.Command { return &task.Enqueue{Tasks: []task.NewTask{{Queue: key(i)}}} },
		"unacknowledged responses": func(i int) task.Command {
			if i%64 == 0 {
				return &task.OpenProducer{}
			}
			duplicate := task.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueReturn}
			return &task.Enqueue{Producer: uint64(i/64 + 1), Sequence: uint64(i), Tasks: []task.NewTask{duplicate}}
		},
		"sessions": func(i int) task.Command {
			return &task.OpenSession{
				Worker: key(i), Queues: []task.QueueWeight{{Queue: "q"}, {Queue: key(i) + "*"}}, Kinds: slices.Repeat([]string{key(i)}, 40),
			}
		},
		"fair weights": func(i int) task.Command {
			c := &task.SetQueue{Queue: key(i), Fields: task.FieldFairWeights}
			for k := range 50 {
				c.Settings.FairWeights = append(c.Settings.FairWeights, task.KeyWeight{Key: key(k), Weight: 2})
			}
			return c
		},
		"holds": func(i int) task.Command {
			return &task.HoldTasks{Queue: "q", Target: task.HoldTarget{Scope: task.HoldKey, Name: key(i)}, For: hour, Reason: key(i)}
		},
		"key limits": func(i int) task.Command {
			return &task.SetKeyLimits{Queue: "q", Keys: []task.KeyChange{{Key: key(i), SetMaxRunning: true, Limits: task.KeyLimits{MaxRunning: 2}}}}
		},
		"batches": func(i int) task.Command {
			return &task.CreateBatch{Name: key(i), Callbacks: [3]*task.NewTask{{Queue: "q"}}}
		},
		"workflows": func(i int) task.Command {
			return &task.EnqueueGraph{Name: key(i), Tasks: []task.NewTask{{Queue: "q"}, {Queue: "q", Edges: []task.Edge{{Member: 1}}}}}
		},
		"schedules": func(i int) task.Command {
			return &task.PutSchedule{
				Name: key(i), Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: task.SchedulePolicy{Grace: second},
				Template: task.NewTask{Queue: "q", Payload: make([]byte, 300)}, Next: start + hour, Due: start + hour,
			}
		},
	}
}

// TestFootprintTracksHeap compares the estimate with the real heap. An estimate that is too low lets a member run out of memory.
func TestFootprintTracksHeap(t *testing.T) {
	const warmUp, items = 1024, 8192
	for name, command := range growthSources() {
		m := task.NewMachine()
		add := func(from, to int) (heap, estimate float64) {
			for ; from < to; from += 256 {
				entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: start}), &task.RaiseFeatureLevel{Level: task.SupportedLevel})
				for i := range 256 {
					entry = task.AppendCommand(entry, command(from+i))
				}
				if _, _, err := m.Apply(1, entry, false); err != nil {
					t.Fatal(err)
				}
				m.Freeze()
				m.Capture(items)
				m.Frozen()
				m.Committed(0)
			}
			var stats runtime.MemStats
			runtime.GC()
			runtime.GC()
			runtime.ReadMemStats(&stats)
			return float64(stats.HeapAlloc), float64(m.View().MemoryFootprint().Total())
		}
		heap0, estimate0 := add(0, warmUp)
		heap1, estimate1 := add(warmUp, warmUp+items)
		heap, estimate := (heap1-heap0)/items, (estimate1-estimate0)/items
		t.Logf("%s: %.0f bytes each, estimated %.0f", name, heap, estimate)
		if estimate == 0 || estimate < 0.85*heap || estimate > 2.5*heap {
			t.Errorf("%s: the estimate is too far from the heap", name)
		}
	}
}

// TestFootprintAfterRestartAndPurge checks that the counters are rebuilt by a load, and return to zero.
func TestFootprintAfterRestartAndPurge(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel}, &task.SetQueueMode{Queue: "q"})
	d.do(&task.Cancel{IDs: []task.ID{d.add(task.NewTask{Queue: "q"})}}) // a queue's first task allocates structures that the queue keeps
	d.do(growthSources()["fair weights"](1))
	empty := d.view().MemoryFootprint()
	for name, command := range growthSources() {
		if name != "queues" && name != "fair weights" {
			d.do(command(1), command(2))
		}
	}
	d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q"})
	d.fire()
	before := d.view().MemoryFootprint()
	d.checkpointAndRestart()
	same(t, "after a restart", d.view().MemoryFootprint(), before)
	d.do(&task.PurgeQueue{Queue: "q"})
	d.settle()
	same(t, "after a purge", d.view().MemoryFootprint().Tasks, empty.Tasks)
}

func (d *direct) checkpointAndRestart() {
	d.t.Helper()
	if err := d.replicas[0].checkpoint(); err != nil {
		d.t.Fatal(err)
	}
	if err := d.replicas[0].restart(); err != nil {
		d.t.Fatal(err)
	}
}

func TestLargestQueueCountsBytes(t *testing.T) {
	d := newDirect(t)
	expect := func(want string) {
		t.Helper()
		if name, _ := d.view().LargestQueue(); name != want {
			t.Errorf("the largest queue is %q, want %q", name, want)
		}
	}
	expect("")
	d.enqueue(5, task.NewTask{Queue: "many"})
	id := d.add(task.NewTask{Queue: "heavy", Labels: []task.Label{{Key: "k", Value: strings.Repeat("x", 2000)}}})
	expect("heavy")
	d.do(&task.Move{IDs: []task.ID{id}, Queue: "moved"})
	expect("moved")
	d.do(&task.Cancel{IDs: []task.ID{id}})
	expect("many")
}

// TestLargestQueueCountsKeys compares the estimate for the only queue with the footprint, while tasks with keys come and go.
func TestLargestQueueCountsKeys(t *testing.T) {
	const n = 1000
	for name, withKey := range map[string]func(key string) task.NewTask{
		"fair":      func(key string) task.NewTask { return task.NewTask{FairKey: key} },
		"singleton": func(key string) task.NewTask { return task.NewTask{SingletonKey: key} },
		"unique":    func(key string) task.NewTask { return task.NewTask{UniqueKey: key} },
	} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
		expect := func(when, want string) {
			t.Helper()
			f := d.view().MemoryFootprint()
			queue, bytes := d.view().LargestQueue()
			if share := float64(bytes) / float64(f.Tasks+f.UniqueKeys); queue != want || share < 0.8 || share > 1.1 {
				t.Errorf("%s keys, %s: got queue %q with %.2f of the footprint, want %q with all of it", name, when, queue, share, want)
			}
		}
		var ids []task.ID
		for i := range n {
			nt := withKey(fmt.Sprint("user-", i))
			nt.Queue, nt.Delay = "q", hour
			ids = append(ids, d.add(nt))
		}
		expect("after the enqueues", "q")
		d.do(&task.Move{IDs: ids, Queue: "moved"})
		expect("after a move", "moved")
		d.reload()
		expect("after a restart", "moved")
		d.do(&task.Cancel{IDs: ids[:n/2]})
		expect("after cancellations", "moved")
	}
}

// TestTasksWithoutFailureHandlerNeedNoMoreMemory compares the memory of 1,000 tasks with what they needed in version 0.7.0.
func TestTasksWithoutFailureHandlerNeedNoMoreMemory(t *testing.T) {
	const n = 1000
	same(t, "sizes of a record, an extra and a shape", task.SlabSizes(), [3]uintptr{80, 56, 24})
	for name, tt := range map[string]struct {
		task       task.NewTask
		keys, dead bool
		released   uint64
		added      uint64
	}{
		"plain":   {released: 170_200},
		"delayed": {released: 169_896, task: task.NewTask{Delay: 1e9, Kind: "send"}},
		"labels":  {released: 186_200, task: task.NewTask{Labels: []task.Label{{Key: "tenant", Value: "acme"}}}},
		"keys":    {released: 1_001_412, keys: true},
		// The few bytes of a streakRef move these cold fields to the next size class.
		"dead letters": {released: 201_912, added: 16 * n, dead: true},
	} {
		m := task.NewMachine()
		apply := func(c task.Command) task.Result {
			results, _, err := m.Apply(1, task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1e15}), c), true)
			if err != nil {
				t.Fatal(err)
			}
			return results[0]
		}
		apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
		session := uint64(apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}).Items[0].ID)
		for i := range n {
			nt := tt.task
			if nt.Queue = "q"; tt.keys {
				nt.FairKey, nt.UniqueKey = fmt.Sprint("f", i), fmt.Sprint("u", i)
			}
			if apply(&task.Enqueue{Tasks: []task.NewTask{nt}}); tt.dead {
				l := apply(&task.Lease{Session: session, Max: 1}).Leased[0]
				apply(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: task.OutcomeFailPermanent, Data: []byte("no such mailbox")}}})
			}
		}
		const stages = 2 * 768 // that version counted the queue's stage, and an unused one, with the tasks
		if f := m.View().MemoryFootprint(); f.Tasks+f.UniqueKeys+stages != tt.released+tt.added {
			t.Errorf("%s: got %d bytes, want %d", name, f.Tasks+f.UniqueKeys+stages, tt.released+tt.added)
		}
	}
}
