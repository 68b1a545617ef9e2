package task_test

import (
	"fmt"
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
	if p := m.Poll(&task.ListFilter{}); p != nil {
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
	p := m.Poll(&task.ListFilter{})
	p.Ask(func(s *task.Sort) task.Chance { return chance(s.Kind == "old") })
	d.do(&task.Delete{IDs: []task.ID{old}})
	for range modelEvents { // events also hold references to kinds
		d.do(&task.Delete{IDs: []task.ID{enqueue("other")}})
	}
	enqueue("new")
	s := task.Search{ListFilter: task.ListFilter{Scan: 100}, Poll: p, Tally: true}
	looked := 0
	m.Search(&s, func(*task.Sight) bool { looked++; return true })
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
	d.machine().Search(&task.Search{ListFilter: task.ListFilter{Scan: 100}}, func(s *task.Sight) bool {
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
