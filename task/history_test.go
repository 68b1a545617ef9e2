package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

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
