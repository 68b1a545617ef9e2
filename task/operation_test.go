package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

func retryDead() *task.StartOperation {
	return &task.StartOperation{Plan: task.OperationPlan{Action: task.OperationRetry, States: []task.State{task.DeadLetter}}}
}

// TestOperationLimits checks the limits on unfinished and ended operations, including across a restart.
func TestOperationLimits(t *testing.T) {
	d := newDirect(t)
	var first, last task.ID
	for range maxOperations {
		last = d.do(retryDead())[0].Items[0].ID
	}
	same(t, "one too many", d.do(retryDead())[0].Code, task.TooManyOperations)
	for id := last - maxOperations + 1; id <= last; id++ {
		d.do(&task.AbortOperation{ID: id})
	}
	for range maxEndedOperations {
		id := d.do(retryDead())[0].Items[0].ID
		if first == 0 {
			first = id
		}
		d.do(&task.StepOperation{ID: id, End: true})
	}
	for _, restart := range []bool{false, true} {
		if restart {
			hash := d.machine().Hash()
			if err := d.replicas[0].checkpoint(); err != nil {
				t.Fatal(err)
			}
			if err := d.replicas[0].restart(); err != nil {
				t.Fatal(err)
			}
			same(t, "state hash after a restart", d.machine().Hash(), hash)
		}
		kept := d.view().Operations(0, 1<<20)
		same(t, "kept", len(kept), maxEndedOperations)
		same(t, "the oldest that is kept", kept[len(kept)-1].ID, first)
	}
}

// TestOversizedOperationStepIsRefused checks that a step with too many tasks changes nothing.
func TestOversizedOperationStepIsRefused(t *testing.T) {
	d := newDirect(t)
	d.enqueue(task.MaxOperationStep+1, task.NewTask{Queue: "q", Kind: "a"})
	id := d.do(&task.StartOperation{Plan: task.OperationPlan{Action: task.OperationCancel, States: []task.State{task.Pending}}})[0].Items[0].ID
	step := &task.StepOperation{ID: id, To: task.OperationCursor{A: task.MaxOperationStep + 1}}
	for i := range task.MaxOperationStep + 1 {
		step.Tasks = append(step.Tasks, task.OperationTask{ID: task.ID(i + 1), State: task.Pending})
	}
	same(t, "one too many", d.do(step)[0].Code, task.Invalid)
	same(t, "cancelled", d.queue("q").Cancelled, uint64(0))
	step.Tasks = step.Tasks[1:]
	same(t, "as many as may be", d.do(step)[0].Code, task.OK)
	same(t, "cancelled", d.queue("q").Cancelled, uint64(task.MaxOperationStep))
}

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
			o, _ := d.view().Operation(op)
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
		first, _ := d.view().Task(b)
		same(t, "the one that needs it", first.State, want)
		if o, _ := d.view().Operation(op); o.Failed != failed {
			t.Errorf("%d failed, want %d", o.Failed, failed)
		}
		if last, _ := d.view().Task(c); corrected && last.State != task.DeadLetter {
			t.Errorf("the last task of the chain is %s", last.State)
		}
		d.do(&task.Retry{IDs: []task.ID{b}})
		first, _ = d.view().Task(b)
		same(t, "retried by itself", first.State, task.Pending)
	})
}

func TestExclusionsAndCausesRequireTheirLevel(t *testing.T) {
	excluding := retryDead()
	excluding.Plan.Exclude = []task.ID{1}
	named := retryDead()
	named.Plan.Cause = "HTTP 503"
	for _, start := range []*task.StartOperation{excluding, named} {
		same(t, "required level", task.LevelOf(start), task.LevelSelections)
		d := newDirect(t)
		same(t, "result below its level", d.do(&task.RaiseFeatureLevel{Level: task.LevelSelections - 1}, start)[1].Code, task.Invalid)
		same(t, "result at its level", d.do(&task.RaiseFeatureLevel{Level: task.LevelSelections}, start)[1].Code, task.OK)
	}
}
