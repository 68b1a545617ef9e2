package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestCountMatchesList checks that Count agrees with List for any scan limit, and that both stop after the last task of the selected queue
// and states.
func TestCountMatchesList(t *testing.T) {
	d := newDirect(t)
	d.enqueue(20, task.NewTask{Queue: "a", Kind: "x"})
	d.do(&task.Lease{Session: d.session("a"), Max: 5})
	for range 10 {
		d.enqueue(7, task.NewTask{Queue: "b", Kind: "x"})
		d.enqueue(3, task.NewTask{Queue: "b", Kind: "y"})
	}
	m := d.machine()
	for _, c := range []struct {
		f    task.ListFilter
		want uint64
	}{
		{task.ListFilter{}, 120},
		{task.ListFilter{Kind: "x"}, 90},
		{task.ListFilter{Kind: "z"}, 0},
		{task.ListFilter{Queue: "b", Kind: "y"}, 30},
		{task.ListFilter{Queue: "c"}, 0},
		{task.ListFilter{Queue: "a", States: []task.State{task.Pending}}, 15},
		{task.ListFilter{States: []task.State{task.Running, task.Pending}, Kind: "x"}, 90},
		{task.ListFilter{States: []task.State{task.Running}}, 5},
		{task.ListFilter{States: []task.State{task.DeadLetter}}, 0},
	} {
		for _, scan := range []int{1, 13, 1000} {
			for _, backwards := range []bool{false, true} {
				f := c.f
				f.Scan, f.Backwards = scan, backwards
				if backwards {
					f.Below = 1 << 63
				}
				counted, listed := uint64(0), uint64(0)
				for next := task.ID(1); next != 0; setCursor(&f, next) {
					var n uint64
					n, next = m.Count(f)
					f.Limit = 1000
					tasks, after := m.List(f)
					if after != next {
						t.Fatalf("%+v: Count returned the cursor %d, want %d as from List", f, next, after)
					}
					counted, listed = counted+n, listed+uint64(len(tasks))
				}
				if counted != c.want || listed != c.want {
					t.Errorf("%+v: counted %d and listed %d, want %d", c.f, counted, listed, c.want)
				}
			}
		}
	}
	// Queue a has the oldest tasks, so the scan stops before the others.
	if n, next := m.Count(task.ListFilter{Queue: "a", Scan: 20}); n != 20 || next != 0 {
		t.Errorf("a scan of 20 tasks counted %d with the cursor %d, want 20 and 0", n, next)
	}
}

// TestCountOfDeadLetters checks that dead letters are counted in their dead letter queue.
func TestCountOfDeadLetters(t *testing.T) {
	d := newDirect(t)
	d.do(&task.SetQueue{Queue: "a", Fields: task.FieldDeadLetterQueue, Settings: task.QueueSettings{DeadLetterQueue: "dead"}})
	d.enqueue(3, task.NewTask{Queue: "a", TTL: second})
	d.clock += 2 * second
	d.do(&task.Tick{})
	for queue, want := range map[string]uint64{"a": 0, "dead": 3, "": 3} {
		if n, _ := d.machine().Count(task.ListFilter{Queue: queue, States: []task.State{task.DeadLetter}, Scan: 100}); n != want {
			t.Errorf("%d dead letters are in queue %q, want %d", n, queue, want)
		}
	}
}

// setCursor makes a filter continue after a cursor.
func setCursor(f *task.ListFilter, next task.ID) {
	if f.Backwards {
		f.Below = next
	} else {
		f.After = next
	}
}
