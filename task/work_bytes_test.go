package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

const largeTasks = 20

var largest = make([]byte, 1<<20)

// atByteBudgets runs a test at the last level without byte budgets, and at the first with them.
func atByteBudgets(t *testing.T, test func(d *direct, bounded bool)) {
	for _, level := range []uint32{5, 6} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: level})
			test(d, level == 6)
		})
	}
}

func (d *direct) enqueueLarge(of task.NewTask) {
	of.Queue, of.Payload = "q", largest
	for range largeTasks {
		d.add(of)
	}
}

func TestTickIsBoundedByBytes(t *testing.T) {
	for name, start := range map[string]func(d *direct){
		"purge": func(d *direct) {
			d.enqueueLarge(task.NewTask{})
			d.do(&task.PurgeQueue{Queue: "q"})
		},
		"purge of tasks with large records": func(d *direct) {
			for range largeTasks {
				d.add(task.NewTask{Queue: "q", Labels: []task.Label{{Key: "k", Value: string(largest)}}})
			}
			d.do(&task.PurgeQueue{Queue: "q"})
		},
		"batch": func(d *direct) {
			batch := d.created(&task.CreateBatch{})
			d.enqueueLarge(task.NewTask{Batch: batch})
			d.do(&task.CancelBatch{ID: batch})
		},
		"dependents": func(d *direct) {
			parent := d.add(task.NewTask{Queue: "parents"})
			d.enqueueLarge(task.NewTask{DependsOn: []task.ID{parent}, OnParentFailure: task.ParentFailureCancel})
			d.do(&task.Cancel{IDs: []task.ID{parent}})
		},
		"children": func(d *direct) {
			parent := d.add(task.NewTask{Queue: "parents"})
			l := d.do(&task.Lease{Session: d.session("parents"), Max: 1})[0].Leased[0]
			for i := range largeTasks {
				w := childWrite(fmt.Sprint(i))
				w.ID, w.Token, w.Child.Queue, w.Child.Payload = l.ID, l.Token, "q", largest
				d.do(&task.WriteJournal{Writes: []task.JournalWrite{w}})
			}
			d.do(&task.Cancel{IDs: []task.ID{parent}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			atByteBudgets(t, func(d *direct, bounded bool) {
				start(d)
				step := largeTasks
				if bounded {
					step = task.WorkBytes / len(largest)
				}
				for left := largeTasks; left > 0; {
					d.do(&task.Tick{})
					if left = max(left-step, 0); d.view().LiveTasks() != uint64(left) {
						d.t.Fatalf("got %d live tasks after a Tick, want %d", d.view().LiveTasks(), left)
					}
				}
				d.checkInvariants()
			})
		})
	}
}

// A timer does not move a large payload, but it does rewrite a small one with its task.
func TestTimersCountWhatTheyRewrite(t *testing.T) {
	atByteBudgets(t, func(d *direct, bounded bool) {
		d.enqueueLarge(task.NewTask{Delay: second})
		d.enqueue(3000, task.NewTask{Queue: "q", Delay: second, Payload: largest[:task.InlinePayload]})
		d.clock += hour
		d.do(&task.Tick{})
		want := uint64(largeTasks + 3000)
		if bounded {
			want = largeTasks + task.WorkBytes/task.InlinePayload
		}
		if got := d.queue("q").Live[task.Pending]; got != want {
			d.t.Errorf("got %d pending tasks after one Tick, want %d", got, want)
		}
	})
}

func TestScheduleTicksAreBoundedByBytes(t *testing.T) {
	atByteBudgets(t, func(d *direct, bounded bool) {
		next, fire := d.clock+60*second, &task.FireSchedules{}
		for i := range largeTasks {
			put := &task.PutSchedule{Name: fmt.Sprint("s", i), Template: task.NewTask{Queue: "q", Payload: largest}, Next: next, Due: next}
			put.Spec.Expression, put.Policy.Grace = "@every 60s", hour
			revision := d.do(put)[0].Items[0].Other
			fire.Ticks = append(fire.Ticks, task.ScheduleTick{Schedule: put.Name, Revision: revision, Nominal: next})
		}
		d.clock = next
		step := largeTasks
		if bounded {
			step = task.WorkBytes / len(largest)
		}
		for fired := 0; fired < largeTasks; {
			d.do(fire)
			if fired = min(fired+step, largeTasks); d.view().LiveTasks() != uint64(fired) {
				d.t.Fatalf("got %d tasks, want %d", d.view().LiveTasks(), fired)
			}
		}
	})
}

func TestLeaseIsBoundedByBytes(t *testing.T) {
	const quarter = 1 << 18
	for name, fill := range map[string]func(d *direct, session uint64){
		"payloads": func(d *direct, _ uint64) { d.enqueue(largeTasks, task.NewTask{Queue: "q", Payload: largest[:quarter]}) },
		"parent results": func(d *direct, session uint64) {
			parent := d.add(task.NewTask{Queue: "q"})
			d.enqueue(largeTasks, task.NewTask{Queue: "q", DependsOn: []task.ID{parent}})
			l := d.do(&task.Lease{Session: session, Max: 1})[0].Leased[0]
			d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Data: largest[:quarter]}}}, &task.Tick{})
		},
		"journals": func(d *direct, session uint64) {
			d.enqueue(largeTasks, task.NewTask{Queue: "q"})
			for _, l := range d.do(&task.Lease{Session: session, Max: largeTasks})[0].Leased {
				w := task.JournalWrite{ID: l.ID, Token: l.Token, Kind: task.EntryStep, Name: "step", Value: largest[:quarter-200]}
				d.do(&task.WriteJournal{Writes: []task.JournalWrite{w}})
				d.end(l.ID, task.OutcomeRelease, 0)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			atByteBudgets(t, func(d *direct, bounded bool) {
				session := d.session("q")
				fill(d, session)
				d.checkpointAndRestart() // the bound must not depend on which values are in memory
				got := d.do(&task.Lease{Session: session, Max: 1000})[0]
				least, most := largeTasks, largeTasks
				if bounded {
					least, most = task.LeaseBytes/quarter, task.LeaseBytes/quarter+1
				}
				if n := len(got.Leased); n < least || n > most || got.Partial != bounded {
					d.t.Errorf("got %d tasks and partial %v, want %d to %d and %v", n, got.Partial, least, most, bounded)
				}
			})
		})
	}
}

func TestListIsBoundedByBytes(t *testing.T) {
	d := newDirect(t)
	d.enqueueLarge(task.NewTask{})
	tasks, next := d.view().List(task.ListFilter{Limit: 1000, Scan: 1000, Bytes: 3 << 20})
	if len(tasks) != 3 || next != tasks[2].ID {
		t.Errorf("got %d tasks and the cursor %v, want 3 and the last one's ID", len(tasks), next)
	}
}

func TestLongPurgeTakesSmallSteps(t *testing.T) {
	for level, want := range map[uint32]string{6: "[1100 0 0 0]", 7: "[1100 588 76 0]"} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: level})
		d.enqueue(maxTransitions+1100, task.NewTask{Queue: "q"})
		d.do(&task.PurgeQueue{Queue: "q"})
		var left [4]uint64
		for i := range left {
			d.do(&task.Tick{})
			left[i] = d.queue("q").Live[task.Pending]
		}
		same(t, fmt.Sprint("tasks left after each Tick at level ", level), fmt.Sprint(left), want)
	}
}
