package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestLongTimeoutIsNotCapped checks that an attempt may run for its full timeout, however long that is.
func TestLongTimeoutIsNotCapped(t *testing.T) {
	atLevels(t, func(d *direct, right bool) {
		t := d.t
		const asked, cut = 2400 * hour, (1<<32 - 1) * second / 1000
		id := d.add(task.NewTask{Queue: "q", Timeout: asked})
		d.do(&task.Lease{Session: d.session("q"), Max: 1})
		d.reload()
		want := asked
		if !right {
			want = cut
		}
		v, _ := d.machine().Task(id)
		same(t, "timeout", v.Timeout, want)
		same(t, "deadline", v.Deadline, d.clock+want)
		d.do(&task.Cancel{IDs: []task.ID{id}})
		if err := d.replicas[0].checkpoint(); err != nil {
			t.Fatal(err)
		}
		f, _, err := d.replicas[0].disk.finished(1, 1)
		same(t, "timeout in the history", f.Timeout, want)
		same(t, "error", err, nil)
	})
}
