package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// state returns a task's state, or None if it is not live.
func (d *direct) state(id task.ID) task.State {
	v, _ := d.view().Task(id)
	return v.State
}

// add enqueues one task.
func (d *direct) add(n task.NewTask) task.ID {
	d.t.Helper()
	item := d.do(&task.Enqueue{Tasks: []task.NewTask{n}})[0].Items[0]
	if item.Code != task.OK {
		d.t.Fatalf("enqueue: %v, want %v", item.Code, task.OK)
	}
	return item.ID
}

// end reports an outcome for a running task.
func (d *direct) end(id task.ID, how task.OutcomeKind, delay task.Duration) {
	d.t.Helper()
	v, _ := d.view().Task(id)
	if item := d.do(&task.Finish{Outcomes: []task.Outcome{{ID: id, Token: v.Token, Kind: how, Delay: delay}}})[0].Items[0]; item.Code != task.OK {
		d.t.Fatalf("task %d: %v, want %v", id, item.Code, task.OK)
	}
}

// checkInvariants fails the test if Check finds a problem.
func (d *direct) checkInvariants() {
	d.t.Helper()
	if found := d.machine().Check(10); len(found) > 0 {
		d.t.Errorf("Check found problems: %v", found)
	}
}

// TestPurgeSparesLaterTasks checks that a purge keeps the tasks that start waiting while it is in progress, even across a restart. The next
// purge deletes them.
func TestPurgeSparesLaterTasks(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		d.enqueue(maxTransitions+1, task.NewTask{Queue: "q", Priority: 1})
		runs, dies := d.add(task.NewTask{Queue: "q", Priority: 9}), d.add(task.NewTask{Queue: "q", Priority: 8})
		moved := d.add(task.NewTask{Queue: "other"})
		s := d.session("q")
		d.do(&task.Lease{Session: s, Max: 2})
		d.end(dies, task.OutcomeFailPermanent, 0)

		d.do(&task.PurgeQueue{Queue: "q"})
		d.do(&task.Tick{})
		d.end(runs, task.OutcomeFail, hour)
		d.do(&task.Retry{IDs: []task.ID{dies}}, &task.Move{Queue: "q", IDs: []task.ID{moved}})
		d.reload()
		d.settle()
		want := [3]task.State{}
		if right {
			want = [3]task.State{task.Scheduled, task.Pending, task.Pending}
		}
		same(t, "what failed, was retried and was moved in meanwhile", [3]task.State{d.state(runs), d.state(dies), d.state(moved)}, want)
		d.checkInvariants()
		d.do(&task.PurgeQueue{Queue: "q"})
		d.settle()
		same(t, "left by another purge", d.queue("q").Live, [8]uint64{})
	})
}

// TestSweptDependentsAreNotDeadLettered checks that a purge or cancellation that covers a task and its dependents removes them all, however
// many Ticks it takes, without making any a dead letter.
func TestSweptDependentsAreNotDeadLettered(t *testing.T) {
	const n = maxTransitions + 2000
	for name, begin := range map[string]func(d *direct, child task.NewTask){
		"purge": func(d *direct, child task.NewTask) {
			child.DependsOn = []task.ID{d.add(task.NewTask{Queue: "q"})}
			d.enqueue(n, child)
			d.do(&task.PurgeQueue{Queue: "q"})
		},
		"purge of two queues": func(d *direct, child task.NewTask) {
			child.DependsOn = []task.ID{d.add(task.NewTask{Queue: "parents"})}
			d.enqueue(n, child)
			d.do(&task.PurgeQueue{Queue: "parents"}, &task.PurgeQueue{Queue: "q"})
		},
		"batch": func(d *direct, child task.NewTask) {
			alarm := [3]*task.NewTask{task.CallbackDeath: {Queue: "alarms"}}
			child.Batch = d.do(&task.CreateBatch{Callbacks: alarm})[0].Items[0].ID
			child.DependsOn = []task.ID{d.add(task.NewTask{Queue: "q", Batch: child.Batch})}
			d.enqueue(n, child)
			d.do(&task.CancelBatch{ID: child.Batch})
		},
		"batch whose parent times out": func(d *direct, child task.NewTask) {
			alarm := [3]*task.NewTask{task.CallbackDeath: {Queue: "alarms"}}
			child.Batch = d.do(&task.CreateBatch{Callbacks: alarm})[0].Items[0].ID
			child.DependsOn = []task.ID{d.add(task.NewTask{Queue: "q", Batch: child.Batch, Timeout: second, MaxAttempts: 1})}
			d.do(&task.Lease{Session: d.session("q"), Max: 1})
			d.enqueue(n, child)
			d.clock += second
			d.do(&task.CancelBatch{ID: child.Batch})
		},
	} {
		t.Run(name, func(t *testing.T) {
			atLevels(t, func(d *direct, right bool) {
				t := d.t
				begin(d, task.NewTask{Queue: "q"})
				d.do(&task.Tick{})
				d.reload()
				d.settle()
				q := d.queue("q")
				alarms, _ := d.view().Queue("alarms")
				if dead := q.Live[task.DeadLetter] + alarms.Live[task.Pending]; (dead == 0) != right {
					t.Errorf("%d dead letters and alarms", dead)
				}
				same(t, "left that waits", q.Live[task.Blocked]+q.Live[task.Pending]+q.Live[task.Scheduled], uint64(0))
				d.checkInvariants()
			})
		})
	}
}

// TestPurgedTaskIsTreatedAsDeleted checks that a task that a purge has not reached yet is never leased, and does not block its unique key.
func TestPurgedTaskIsTreatedAsDeleted(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		d.enqueue(maxTransitions+1, task.NewTask{Queue: "q"})
		old := d.add(task.NewTask{Queue: "q", UniqueKey: "k"})
		s := d.session("q")
		d.do(&task.PurgeQueue{Queue: "q"})
		again := d.do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueReturn}}})[0].Items[0]
		leased := d.do(&task.Lease{Session: s, Max: 1})[0].Leased
		if !right {
			same(t, "the response", again, task.Item{ID: old, Code: task.Existing})
			same(t, "leases", len(leased), 1)
			return
		}
		same(t, "the response", again.Code, task.OK)
		same(t, "leases, as all that one command may end was in the way", len(leased), 0)
		if got := d.do(&task.Lease{Session: s, Max: 1})[0].Leased; len(got) != 1 || got[0].ID != again.ID {
			t.Errorf("leased %+v, want the new task", got)
		}
		d.settle()
		same(t, "live tasks", d.view().LiveTasks(), uint64(1))
		d.checkInvariants()
	})
}

// TestChildRetriedWithParentWaitsAgain checks that a child that is retried with its parent waits for the parent's new run, while other
// children are still notified of its death.
func TestChildRetriedWithParentWaitsAgain(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		parent := d.add(task.NewTask{Queue: "q"})
		first := d.add(task.NewTask{Queue: "q", DependsOn: []task.ID{parent}})
		d.enqueue(maxTransitions+10, task.NewTask{Queue: "q", DependsOn: []task.ID{parent}})
		s := d.session("q")
		d.do(&task.Lease{Session: s, Max: 1})
		d.end(parent, task.OutcomeFailPermanent, 0)
		d.do(&task.Tick{})
		d.do(&task.Retry{IDs: []task.ID{parent, first}})
		d.reload()
		d.settle()
		d.checkInvariants()
		same(t, "others", d.queue("q").Live[task.DeadLetter], uint64(maxTransitions+10+b2i(!right)))
		if !right {
			same(t, "the child", d.state(first), task.DeadLetter)
			return
		}
		same(t, "the child", d.state(first), task.Blocked)
		d.do(&task.Lease{Session: s, Max: 1})
		d.end(parent, task.OutcomeComplete, 0)
		d.settle()
		same(t, "the child of the parent that completed", d.state(first), task.Pending)
		d.checkInvariants()
	})
}

// TestMovedChildIsNotified checks that a task that is moved into a queue during a purge is still notified when its parent ends.
func TestMovedChildIsNotified(t *testing.T) {
	atLevels(t, func(d *direct, _ bool) {
		parent := d.add(task.NewTask{Queue: "other"})
		child := d.add(task.NewTask{Queue: "other", DependsOn: []task.ID{parent}})
		d.enqueue(maxTransitions+1, task.NewTask{Queue: "q"})
		d.do(&task.PurgeQueue{Queue: "q"}, &task.Cancel{IDs: []task.ID{parent}}, &task.Move{Queue: "q", IDs: []task.ID{child}})
		d.reload()
		d.checkInvariants()
		d.settle()
		same(d.t, "the child", d.state(child), task.DeadLetter)
	})
}

// TestTimeToLiveEndsWithTheFirstLease checks that a task that was leased in time never expires, however the attempt ended.
func TestTimeToLiveEndsWithTheFirstLease(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		s := d.session("q")
		for _, how := range []task.OutcomeKind{task.OutcomeFail, task.OutcomeSnooze, task.OutcomeRelease} {
			id := d.add(task.NewTask{Queue: "q", TTL: 10 * second})
			d.do(&task.Lease{Session: s, Max: 1})
			if v, _ := d.view().Task(id); (v.ExpiresAt == 0) != right {
				t.Errorf("a running task expires at %d", v.ExpiresAt)
			}
			d.clock += 9 * second
			d.end(id, how, hour)
			d.clock += 2 * second
			d.do(&task.Tick{})
			if v, _ := d.view().Task(id); (v.Reason != task.ReasonExpired) != right {
				t.Errorf("after outcome %d the task is %v (%v)", how, v.State, v.Reason)
			}
			d.do(&task.Cancel{IDs: []task.ID{id}})
		}
		late := d.add(task.NewTask{Queue: "q", TTL: second})
		d.clock += second
		d.do(&task.Tick{})
		same(t, "a task that was never leased", d.state(late), task.DeadLetter)
	})
}

// TestTimeToLiveOfAnEarlierLevel checks that a task that started before the feature level was raised does not expire either.
func TestTimeToLiveOfAnEarlierLevel(t *testing.T) {
	d := newDirect(t)
	s := d.session("q")
	id := d.add(task.NewTask{Queue: "q", TTL: 10 * second})
	d.do(&task.Lease{Session: s, Max: 1})
	d.end(id, task.OutcomeRelease, 0)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
	d.clock += 11 * second
	d.settle()
	same(t, "the task", d.state(id), task.Pending)
	d.checkInvariants()
}
