package task_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestSearchOfManyKinds checks that when every task has its own kind, a search evaluates cohorts lazily and finds the same tasks.
func TestSearchOfManyKinds(t *testing.T) {
	d := newDirect(t)
	const tasks = 10_500
	for i := 0; i < tasks; i += 500 {
		c := &task.Enqueue{}
		for k := i; k < i+500; k++ {
			c.Tasks = append(c.Tasks, task.NewTask{Queue: []string{"a", "b", "c"}[k%3], Kind: fmt.Sprint(k)})
		}
		d.do(c)
	}
	d.do(&task.Lease{Session: d.session("a"), Max: 5})
	m := d.machine()
	x := expression{
		func(s *task.Sort) task.Chance { return chance(len(s.Kind)%2 == 0) },
		func(t *task.Task) bool { return len(t.Kind)%2 == 0 },
	}
	of := func(queue string, states ...task.State) task.ListFilter {
		return task.ListFilter{Scan: 1000, Queue: queue, States: states}
	}
	even := uint64(90 + 9000) // numbers with two or four digits
	for _, c := range []struct {
		f             task.ListFilter
		visits, finds uint64
	}{
		{of(""), tasks, even},
		{of("b"), tasks / 3, even / 3},
		{of("a", task.Pending), tasks/3 - 5, even/3 - 1}, // 0, 3, 6, 9 and 12 are running
		{of("a", task.Running), 5, 1},
		{of("d"), 0, 0},
		{of("c", task.DeadLetter), 0, 0},
	} {
		same(t, fmt.Sprintf("%+v", c.f), found(t, m, c.f, x), [2]uint64{c.visits, c.finds})
	}
	if p := m.View().Poll(&task.ListFilter{}); p != nil {
		t.Error("the search evaluates every kind before it finds the first task")
	}
}

// TestPollIgnoresReusedKindNumber checks that a poll's result for one kind is not applied to another kind that has since taken its number.
func TestPollIgnoresReusedKindNumber(t *testing.T) {
	d := newDirect(t)
	enqueue := func(kind string) task.ID {
		return d.do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: kind}}})[0].Items[0].ID
	}
	old := enqueue("old")
	m := d.machine()
	p := m.View().Poll(&task.ListFilter{})
	p.Ask(func(s *task.Sort) task.Chance { return chance(s.Kind == "old") })
	d.do(&task.Delete{IDs: []task.ID{old}})
	for range modelEvents { // events also hold references to kinds
		d.do(&task.Delete{IDs: []task.ID{enqueue("other")}})
	}
	enqueue("new")
	s := task.Search{ListFilter: task.ListFilter{Scan: 100}, Poll: p, Tally: true}
	looked := 0
	m.View().Search(&s, func(*task.Sight) bool { looked++; return true })
	if looked != 1 || s.Sure != 0 {
		t.Errorf("%d tasks were examined, and %d counted as certain matches", looked, s.Sure)
	}
}

// TestFillLastError checks that FillLastError returns a task's last error, whichever other cold fields it has.
func TestFillLastError(t *testing.T) {
	d := newDirect(t)
	retry := task.Backoff{Delays: []task.Duration{1}}
	for _, n := range []task.NewTask{
		{Queue: "q", MaxAttempts: 3, Backoff: retry, UniqueKey: "u", FairKey: "f", Labels: []task.Label{{Key: "a", Value: "b"}}, SingletonKey: "s", TraceContext: "t"},
		{Queue: "q", MaxAttempts: 1},
		{Queue: "q", MaxAttempts: 2, Backoff: retry, Labels: []task.Label{{Key: "c", Value: "d"}}},
	} {
		d.enqueue(1, n)
		session := d.session("q")
		for i := range n.MaxAttempts {
			d.clock += 10
			d.do(&task.Tick{})
			l := d.do(&task.Lease{Session: session, Max: 1})[0].Leased[0]
			d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: task.OutcomeFail, Data: fmt.Append(nil, "error ", i)}}})
		}
	}
	d.enqueue(1, task.NewTask{Queue: "q"})
	var got, want []string
	d.view().Search(&task.Search{ListFilter: task.ListFilter{Scan: 100}}, func(s *task.Sight) bool {
		s.FillLastError()
		for _, e := range s.Errors {
			got = append(got, fmt.Sprint(s.ID, e))
		}
		full := s.Copy(false)
		if all := full.Errors; len(all) > 0 {
			want = append(want, fmt.Sprint(s.ID, all[len(all)-1]))
		}
		return true
	})
	if len(want) != 3 {
		t.Fatalf("%d tasks have errors: %v", len(want), want)
	}
	same(t, "last errors", fmt.Sprint(got), fmt.Sprint(want))
}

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
					n, next = m.View().Count(f)
					f.Limit = 1000
					tasks, after := m.View().List(f)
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
	if n, next := m.View().Count(task.ListFilter{Queue: "a", Scan: 20}); n != 20 || next != 0 {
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
		if n, _ := d.view().Count(task.ListFilter{Queue: queue, States: []task.State{task.DeadLetter}, Scan: 100}); n != want {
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
			tasks, next := d.view().List(f)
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
		if state, ok := d.view().Task(found); ok && state.State == task.Running {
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
	if tasks, next := d.view().List(task.ListFilter{States: []task.State{task.Running}, Limit: 100, Scan: 60, Backwards: true, Below: 1 << 63}); len(tasks) != 60 || next != 0 {
		t.Errorf("a scan of 60 tasks found %d with the cursor %d", len(tasks), next)
	}
}
