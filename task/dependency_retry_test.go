package task_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

const keepDependenciesLevel = 12

// lacksParent reports whether KeepDependencies leaves a task a dead letter.
func (m *model) lacksParent(id task.ID) bool {
	t, live := m.live[id]
	if !live || t.State != task.DeadLetter || t.Reason != task.ReasonDependency {
		return false
	}
	return slices.ContainsFunc(m.outcomes(t.Task), func(p task.ParentOutcome) bool {
		failed := p.State == task.DeadLetter || p.State == task.Cancelled || p.State == task.None
		return failed && t.when(p.ID) == task.OnSuccess
	})
}

// TestKeptDependenciesMatchTheModel retries parts of failing graphs in every way, with cancellations, deletions and restarts.
func TestKeptDependenciesMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		worker := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, worker)
		r := random{t, g.model}
		start := func() task.Command {
			c := retryDead()
			c.Plan.KeepDependencies = r.keepDependencies()
			return c
		}
		draws := []func() task.Command{r.stepOperation, r.stepOperation, r.retry, r.correct, r.cancel, r.delete, r.plainGraph, start}
		g.apply(t, 1, r.plainGraph(), start())
		for range r.number("entries", 5, 20) {
			g.clock += second
			g.apply(t, 1, &task.Lease{Session: 1, Max: 5})
			g.apply(t, 1, r.work(), &task.Tick{})
			g.apply(t, 1, draws[r.number("command", 0, len(draws)-1)]())
			err := g.replicas[1].checkpoint()
			if err == nil && r.number("restart", 0, 4) == 0 {
				err = g.replicas[1].restart()
			}
			if err != nil {
				t.Fatal(err)
			}
			g.check(t)
		}
	})
}

// The tasks of failedOrder.
const (
	orderCharge task.ID = iota + 1
	orderStock
	orderShip    // needs the charge and the stock
	orderNotify  // needs the shipment
	orderRefund  // runs if the shipment fails
	orderCleanUp // needs the stock, and runs however the charge ends
)

// failedOrder runs a graph in which only orderStock completes. orderShip and orderNotify never start.
func failedOrder(t *testing.T) *direct {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: keepDependenciesLevel}, &task.EnqueueGraph{Tasks: []task.NewTask{
		{Queue: "q"},
		{Queue: "q"},
		{Queue: "q", Edges: []task.Edge{{Member: 2}, {Member: 1}}},
		{Queue: "q", Edges: []task.Edge{{Member: 3}}},
		{Queue: "q", Edges: []task.Edge{{Member: 3, When: task.OnFailure}}},
		{Queue: "q", Edges: []task.Edge{{Member: 2}, {Member: 1, When: task.OnAny}}},
	}})
	session := d.session("q")
	for range 2 {
		for _, l := range d.do(&task.Lease{Session: session, Max: 9})[0].Leased {
			outcome := task.Outcome{ID: l.ID, Token: l.Token}
			if l.ID != orderStock {
				outcome.Kind = task.OutcomeFailPermanent
			}
			d.do(&task.Finish{Outcomes: []task.Outcome{outcome}}, &task.Tick{})
		}
	}
	d.clock += second
	return d
}

func TestBulkRetryKeepsDependencies(t *testing.T) {
	charge := []task.ID{orderCharge}
	for name, c := range map[string]struct {
		before  task.Command
		first   []task.ID  // the tasks of the first step
		want    task.State // of orderShip and orderNotify
		skipped uint64
	}{
		"dead parent":            {before: &task.Tick{}, want: task.DeadLetter, skipped: 2},
		"cancelled parent":       {before: &task.Cancel{IDs: charge}, want: task.DeadLetter, skipped: 2},
		"deleted parent":         {before: &task.Delete{IDs: charge}, want: task.DeadLetter, skipped: 2},
		"parent retried earlier": {before: &task.Retry{IDs: charge}, want: task.Blocked},
		"parent retried too":     {before: &task.Tick{}, first: charge, want: task.Blocked},
	} {
		t.Run(name, func(t *testing.T) {
			d := failedOrder(t)
			start := retryDead()
			start.Plan.KeepDependencies = true
			id := d.do(c.before, start)[1].Items[0].ID
			for _, ids := range [][]task.ID{c.first, {orderShip}, {orderNotify, orderRefund, orderCleanUp}} {
				step := &task.StepOperation{ID: id}
				for _, id := range ids {
					step.Tasks = append(step.Tasks, task.OperationTask{ID: id, State: task.DeadLetter})
				}
				d.do(step)
				if err := d.replicas[0].checkpoint(); err != nil {
					t.Fatal(err)
				}
				if err := d.replicas[0].restart(); err != nil {
					t.Fatal(err)
				}
			}
			for _, id := range []task.ID{orderShip, orderNotify} {
				got, _ := d.machine().Task(id)
				same(t, "a dependent of the charge", got.State, c.want)
			}
			o, _ := d.machine().Operation(id)
			same(t, "skipped", o.DependencyFailed, c.skipped)
			same(t, "changed, with the refund and the clean-up", o.Changed, o.Matched-c.skipped)
			same(t, "problems that the check finds", len(d.machine().Check(5)), 0)
		})
	}
}

// A task that was forced to run has since failed for a reason of its own.
func TestKeepDependenciesRetriesForcedTask(t *testing.T) {
	d := failedOrder(t)
	ship := []task.ID{orderShip}
	keep := &task.Retry{IDs: ship, KeepDependencies: true}
	same(t, "before it has run", d.do(keep)[0].Items[0].Code, task.DependencyFailed)
	l := d.do(&task.Retry{IDs: ship}, &task.Lease{Session: d.session("q"), Max: 1})[1].Leased[0]
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: task.OutcomeFailPermanent}}})
	same(t, "after it has failed", d.do(keep)[0].Items[0].State, task.Pending)
}

func TestKeepDependenciesEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := random{t, newModel()}
		keep := rapid.Bool().Draw(t, "keep")
		retry := r.retry().(*task.Retry)
		retry.KeepDependencies = keep
		correct := r.correct().(*task.Correct)
		correct.KeepDependencies = keep
		start := retryDead()
		start.Team = some(r, "team", task.Team(""), "a.*")
		start.Plan.KeepDependencies = keep

		commands := []task.Command{retry, correct, start, &task.Request{ID: "r", Command: start}}
		_, entry := (&group{}).encode(commands)
		_, decoded, err := task.ReadEntry(entry)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "decoded commands", show(decoded), show(commands))
		for _, c := range decoded {
			same(t, "requires level 12", task.LevelOf(c) == keepDependenciesLevel, keep)
		}
	})
}
