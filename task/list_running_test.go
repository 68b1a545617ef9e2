package task_test

import (
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestListRunningSkipsWaitingTasks checks that listing running tasks does not scan waiting ones, and that the result is the same when too
// many are running and the index is scanned instead.
func TestListRunningSkipsWaitingTasks(t *testing.T) {
	d := newDirect(t)
	d.enqueue(200, task.NewTask{Queue: "q"})
	for range 3 {
		d.do(&task.Lease{Session: d.session("q"), Max: 20})
	}
	d.enqueue(100, task.NewTask{Queue: "q"})
	list := func(f task.ListFilter) (ids []task.ID) {
		for pages := 0; ; pages++ {
			tasks, next := d.machine().List(f)
			for _, found := range tasks {
				ids = append(ids, found.ID)
			}
			if next == 0 {
				return ids
			}
			if pages > 1000 {
				t.Fatal("the list doesn't end")
			}
			if f.Backwards {
				f.Below = next
			} else {
				f.After = next
			}
		}
	}
	var want []task.ID
	for _, found := range list(task.ListFilter{Limit: 1000, Scan: 1000}) {
		if state, ok := d.machine().Task(found); ok && state.State == task.Running {
			want = append(want, found)
		}
	}
	if len(want) != 60 {
		t.Fatalf("%d tasks run", len(want))
	}
	for _, scan := range []int{7, 60, 1000} { // below, at and above the number of running tasks
		f := task.ListFilter{States: []task.State{task.Running}, Limit: 25, Scan: scan}
		if got := list(f); !slices.Equal(got, want) {
			t.Errorf("looking at %d at a time: %v, not %v", scan, got, want)
		}
		f.Backwards, f.Below = true, 1<<63
		got := list(f)
		slices.Reverse(got)
		if !slices.Equal(got, want) {
			t.Errorf("backwards, looking at %d at a time: %v, not %v", scan, got, want)
		}
	}
	if tasks, next := d.machine().List(task.ListFilter{States: []task.State{task.Running}, Limit: 100, Scan: 60, Backwards: true, Below: 1 << 63}); len(tasks) != 60 || next != 0 {
		t.Errorf("a scan of 60 tasks found %d with the cursor %d", len(tasks), next)
	}
}
