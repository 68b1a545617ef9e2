package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestBulkRetryOfFailingParent checks that if a task dies again during a bulk retry, its direct and indirect dependents stay dead letters.
// A dependent that is retried individually still runs.
func TestBulkRetryOfFailingParent(t *testing.T) {
	atLevels(t, func(d *direct, corrected bool) {
		line := &task.EnqueueGraph{Tasks: []task.NewTask{
			{Ref: "a", Queue: "q"}, {Ref: "b", Queue: "q", Edges: []task.Edge{{Member: 1}}}, {Ref: "c", Queue: "q", Edges: []task.Edge{{Member: 2}}},
		}}
		a := d.do(line)[0].Items[0].ID
		b, c := a+1, a+2
		w := d.session("q")
		die := func() {
			l := d.do(&task.Lease{Session: w, Max: 9})[0].Leased
			if len(l) != 1 || l[0].ID != a {
				t.Fatalf("%+v run, want the first one", l)
			}
			d.clock += second
			d.do(&task.Finish{Outcomes: []task.Outcome{{ID: a, Token: l[0].Token, Kind: task.OutcomeFailPermanent}}}, &task.Tick{})
		}
		die()
		d.clock += second
		op := d.do(&task.StartOperation{Plan: task.OperationPlan{Action: task.OperationRetry, States: []task.State{task.DeadLetter}}})[0].Items[0].ID
		step := func(end bool, ids ...task.ID) {
			o, _ := d.machine().Operation(op)
			s := &task.StepOperation{ID: op, From: o.Cursor, To: task.OperationCursor{A: uint64(ids[len(ids)-1])}, End: end}
			for _, id := range ids {
				s.Tasks = append(s.Tasks, task.OperationTask{ID: id, State: task.DeadLetter})
			}
			d.do(s)
		}
		step(false, a)
		die()
		step(false, b)
		step(true, c)
		want, failed := task.DeadLetter, uint64(2)
		if !corrected {
			want, failed = task.Pending, 0
		}
		first, _ := d.machine().Task(b)
		same(t, "the one that needs it", first.State, want)
		if o, _ := d.machine().Operation(op); o.Failed != failed {
			t.Errorf("%d failed, want %d", o.Failed, failed)
		}
		if last, _ := d.machine().Task(c); corrected && last.State != task.DeadLetter {
			t.Errorf("the last task of the chain is %s", last.State)
		}
		d.do(&task.Retry{IDs: []task.ID{b}})
		first, _ = d.machine().Task(b)
		same(t, "retried by itself", first.State, task.Pending)
	})
}
