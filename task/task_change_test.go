package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestMoveKeepsWindowInOriginalQueue checks that a unique window continues in the queue where its task was enqueued, and that the task can
// move back.
func TestMoveKeepsWindowInOriginalQueue(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		throttled := task.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueReturn, UniqueWindow: hour}
		id := d.add(throttled)
		move := func(to string) task.Code { return d.do(&task.Move{Queue: to, IDs: []task.ID{id}})[0].Items[0].Code }
		same(t, "move", move("r"), task.OK)
		d.reload()
		again := d.do(&task.Enqueue{Tasks: []task.NewTask{throttled}})[0].Items[0]
		if !right {
			same(t, "an enqueue within the window", again.Code, task.OK)
			return
		}
		same(t, "an enqueue within the window", again, task.Item{ID: id, Code: task.Existing})
		same(t, "move back", move("q"), task.OK)
		d.checkInvariants()
		same(t, "move again", move("r"), task.OK)
		d.clock += hour
		d.settle()
		same(t, "an enqueue after the window", d.do(&task.Enqueue{Tasks: []task.NewTask{throttled}})[0].Items[0].Code, task.OK)
		same(t, "move to where another has the key", move("q"), task.UniqueTaken)
		d.checkInvariants()
	})
}

// TestRetriedTaskCanMoveBack checks that a dead letter that was moved and retried does not conflict with its own window in the original
// queue.
func TestRetriedTaskCanMoveBack(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		id := d.add(task.NewTask{Queue: "q", UniqueKey: "k", UniqueWindow: hour})
		d.do(&task.Lease{Session: d.session("q"), Max: 1})
		d.end(id, task.OutcomeFailPermanent, 0)
		d.do(&task.Move{Queue: "r", IDs: []task.ID{id}}, &task.Retry{IDs: []task.ID{id}})
		want := task.OK
		if !right {
			want = task.UniqueTaken
		}
		same(t, "move back", d.do(&task.Move{Queue: "q", IDs: []task.ID{id}})[0].Items[0].Code, want)
		d.checkInvariants()
	})
}

// TestFinishedTaskIsDeletedOnce checks that two deletions of the same finished task count once, even across a restart.
func TestFinishedTaskIsDeletedOnce(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		d.enqueue(3, task.NewTask{Queue: "q"})
		d.do(&task.Cancel{IDs: []task.ID{1, 2, 3}})
		erase := func(sequence uint64) task.Code {
			ref := task.FinishedRef{ID: task.ID(sequence), Queue: 1, Sequence: sequence}
			return d.do(&task.DeleteFinished{Refs: []task.FinishedRef{ref}})[0].Items[0].Code
		}
		again := task.OK
		if right {
			again = task.NotLive
		}
		same(t, "the first call", [3]task.Code{erase(3), erase(1), erase(2)}, [3]task.Code{})
		d.reload()
		same(t, "the second call", [3]task.Code{erase(1), erase(2), erase(3)}, [3]task.Code{again, again, again})
		same(t, "deleted", d.queue("q").Deleted, uint64(3*(1+b2i(!right))))
		d.checkInvariants()
	})
}
