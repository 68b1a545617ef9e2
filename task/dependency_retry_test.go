package task_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

const (
	keepDependenciesLevel = 12
	guardedExpiryLevel    = 13
	retryGuardLevel       = 14
)

// lacksParent reports whether KeepDependencies leaves a task a dead letter.
func (m *model) lacksParent(id task.ID) bool {
	t, live := m.live[id]
	if !live || t.State != task.DeadLetter {
		return false
	}
	if m.level >= retryGuardLevel {
		original, isLive := m.live[cmp.Or(t.Failure, &task.FailedTask{}).ID]
		if t.Failure != nil && (!isLive || original.State != task.DeadLetter) {
			return true
		}
		if m.isCompensated(t) {
			return true
		}
		if len(t.Parents) == 0 {
			return t.Reason == task.ReasonDependency
		}
	}
	expiredBlocked := m.level >= guardedExpiryLevel && t.Reason == task.ReasonExpired && len(t.DependsOn) > 0
	if m.level < retryGuardLevel && t.Reason != task.ReasonDependency && !expiredBlocked {
		return false
	}
	return slices.ContainsFunc(m.outcomes(t.Task), func(p task.ParentOutcome) bool {
		failed := p.State == task.DeadLetter || p.State == task.Cancelled || p.State == task.None
		notNeeded := m.level >= guardedExpiryLevel && p.State == task.Completed && t.when(p.ID) == task.OnFailure
		return notNeeded || (failed && t.when(p.ID) == task.OnSuccess)
	})
}

// modelOrder is what checkOrder remembers about a task.
type modelOrder struct {
	seen, dead bool      // at the last check
	exempt     bool      // it was imported, or was enqueued or retried without the guard
	met        []task.ID // parents that have ended as it requires, since it was enqueued or last was a dead letter
}

// checkOrder runs after each command. It panics if a task runs with an unmet dependency, and the guard was not overridden. It does not use
// lacksParent, so that it also finds a path that does not ask the guard.
func (m *model) checkOrder(c task.Command) {
	for _, t := range m.live {
		o := &t.order
		dead := t.State == task.DeadLetter
		switch _, imported := task.Inner(c).(*task.ImportTasks); {
		case !o.seen:
			o.exempt = imported || t.copied != nil || m.level < retryGuardLevel
		case dead:
			o.met = nil
		case o.dead:
			o.exempt = !m.isGuarded(c)
		}
		o.seen, o.dead = true, dead

		for _, p := range m.outcomes(t.Task) {
			failed := p.State == task.DeadLetter || p.State == task.Cancelled || p.State == task.None
			when := t.when(p.ID)
			isMet := (failed && when != task.OnSuccess) || (p.State == task.Completed && when != task.OnFailure)
			switch {
			case slices.Contains(o.met, p.ID):
			case isMet:
				o.met = append(slices.Clip(o.met), p.ID)
			case t.State == task.Running && !o.exempt:
				panic(fmt.Sprintf("task %d runs although it requires the outcome %q of task %d, which is %v", t.ID, when, p.ID, p.State))
			}
		}
	}
}

// isGuarded reports whether a command that has retried a dead letter was subject to the whole guard.
func (m *model) isGuarded(c task.Command) bool {
	if m.level < retryGuardLevel {
		return false
	}
	switch c := task.Inner(c).(type) {
	case *task.Retry:
		return c.KeepDependencies
	case *task.Correct:
		return c.KeepDependencies
	case *task.StepOperation:
		return slices.ContainsFunc(m.operations, func(o *task.Operation) bool { return o.ID == c.ID && o.KeepDependencies })
	}
	_, replaces := task.Inner(c).(*task.Replace) // no server proposes it any more
	return !replaces
}

// TestKeptDependenciesMatchTheModel retries parts of failing graphs in every way, with expiries, cancellations, deletions and restarts.
func TestKeptDependenciesMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		level := some(r, "level", task.SupportedLevel, task.SupportedLevel, guardedExpiryLevel, keepDependenciesLevel)
		worker := &task.OpenSession{Worker: "w", Kinds: []string{"a"}, Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: level}, worker)
		graph := func() task.Command {
			c := r.plainGraph().(*task.EnqueueGraph)
			for i := range c.Tasks {
				c.Tasks[i].OnFailure.Kind = some(r, "failure handler", "", "", "a")
				if len(c.Tasks[i].Edges) > 0 {
					c.Tasks[i].TTL = some(r, "ttl", 1, 0, 2*second)
					c.Tasks[i].GiveUpAfter = some(r, "give up after", 0, 1, 2*second)
				}
			}
			return c
		}
		start := func() task.Command {
			c := retryDead()
			c.Plan.KeepDependencies = r.keepDependencies()
			return c
		}
		guarded := func() task.Command {
			return &task.Retry{IDs: r.ids("retry", task.DeadLetter), KeepDependencies: true}
		}
		draws := []func() task.Command{guarded, r.stepOperation, r.stepOperation, r.retry, r.correct, r.cancel, r.delete, r.cancelWorkflow, graph, start}
		g.apply(t, 1, graph(), start())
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
				got, _ := d.view().Task(id)
				same(t, "a dependent of the charge", got.State, c.want)
			}
			o, _ := d.view().Operation(id)
			same(t, "skipped", o.Guarded.DependencyFailed, c.skipped)
			same(t, "changed, with the refund and the clean-up", o.Changed, o.Matched-c.skipped)
			same(t, "problems that the check finds", len(d.machine().Check(5)), 0)
		})
	}
}

// Below level 14, a task that was forced to run, and has since failed for a reason of its own, is not guarded.
func TestKeepDependenciesRetriesForcedTask(t *testing.T) {
	d := failedOrder(t)
	ship := []task.ID{orderShip}
	keep := &task.Retry{IDs: ship, KeepDependencies: true}
	same(t, "before it has run", d.do(keep)[0].Items[0].Code, task.DependencyFailed)
	l := d.do(&task.Retry{IDs: ship}, &task.Lease{Session: d.session("q"), Max: 1})[1].Leased[0]
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: task.OutcomeFailPermanent}}})
	same(t, "after it has failed", d.do(keep)[0].Items[0].State, task.Pending)
}

// The tasks of blockChild.
const (
	lateParent task.ID = iota + 1
	lateChild
)

// blockChild enqueues a parent, and a child in another queue that depends on it.
func blockChild(t *testing.T, level uint32, child task.NewTask, when task.EdgeWhen) *direct {
	d := newDirect(t)
	child.Queue = "children"
	child.Edges = []task.Edge{{Member: 1, When: when}}
	d.do(&task.RaiseFeatureLevel{Level: level}, &task.EnqueueGraph{Tasks: []task.NewTask{{Queue: "parents"}, child}})
	return d
}

// endNext runs the next task of a queue.
func (d *direct) endNext(queue string, kind task.OutcomeKind) {
	l := d.do(&task.Lease{Session: d.session(queue), Max: 1})[0].Leased[0]
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: kind}}}, &task.Tick{})
}

// expireChild lets the limit of lateChild pass.
func (d *direct) expireChild(t *testing.T) {
	d.clock += 2 * second
	d.do(&task.Tick{})
	same(t, "why the child died", d.get(lateChild).Reason, task.ReasonExpired)
}

func (d *direct) retryChildGuarded() task.Code {
	return d.do(&task.Retry{IDs: []task.ID{lateChild}, KeepDependencies: true})[0].Items[0].Code
}

func TestKeepDependenciesGuardsTaskThatExpiredWhileBlocked(t *testing.T) {
	const completes, fails = task.OutcomeComplete, task.OutcomeFailPermanent
	for name, c := range map[string]struct {
		when    task.EdgeWhen
		parent  task.OutcomeKind
		skipped bool
	}{
		"unpaid shipment":      {task.OnSuccess, fails, true},
		"paid shipment":        {task.OnSuccess, completes, false},
		"unnecessary refund":   {task.OnFailure, completes, true},
		"necessary refund":     {task.OnFailure, fails, false},
		"clean-up of success":  {task.OnAny, completes, false},
		"clean-up of failures": {task.OnAny, fails, false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, child := range []task.NewTask{{TTL: second}, {GiveUpAfter: second}} {
				for _, level := range []uint32{keepDependenciesLevel, guardedExpiryLevel} {
					d := blockChild(t, level, child, c.when)
					d.expireChild(t)
					d.endNext("parents", c.parent)
					want := c.skipped && level >= guardedExpiryLevel
					same(t, fmt.Sprint("skipped at level ", level), d.retryChildGuarded() == task.DependencyFailed, want)
				}
			}
		})
	}
}

func TestKeepDependenciesGuardsTaskThatExpiredBeforeTheUpgrade(t *testing.T) {
	d := blockChild(t, keepDependenciesLevel, task.NewTask{TTL: second}, task.OnSuccess)
	d.expireChild(t)
	d.endNext("parents", task.OutcomeFailPermanent)
	d.do(&task.RaiseFeatureLevel{Level: guardedExpiryLevel})
	same(t, "without its parent", d.retryChildGuarded(), task.DependencyFailed)

	d.do(&task.Retry{IDs: []task.ID{lateParent}})
	same(t, "after its parent", d.retryChildGuarded(), task.OK)
	same(t, "state", d.get(lateChild).State, task.Blocked)
}

// What counts is whether the task was blocked when it expired, and not whether it has ever started.
func TestKeepDependenciesAfterForcedRun(t *testing.T) {
	d := blockChild(t, guardedExpiryLevel, task.NewTask{GiveUpAfter: second}, task.OnSuccess)
	d.endNext("parents", task.OutcomeFailPermanent)
	d.do(&task.Retry{IDs: []task.ID{lateChild}})
	d.expireChild(t)
	same(t, "after it was forced, and found no worker", d.retryChildGuarded(), task.OK)

	d.endNext("children", task.OutcomeFailPermanent)
	d.do(&task.Retry{IDs: []task.ID{lateParent, lateChild}})
	d.expireChild(t)
	d.endNext("parents", task.OutcomeFailPermanent)
	same(t, "after it was blocked again", d.retryChildGuarded(), task.DependencyFailed)
}

func TestGuardRefusesFailedRefundOfShippedOrder(t *testing.T) {
	for level, want := range map[uint32]task.Code{guardedExpiryLevel: task.OK, retryGuardLevel: task.DependencyFailed} {
		d := blockChild(t, level, task.NewTask{}, task.OnFailure)
		d.endNext("parents", task.OutcomeFailPermanent)
		d.endNext("children", task.OutcomeFailPermanent)
		d.do(&task.Retry{IDs: []task.ID{lateParent}})
		d.endNext("parents", task.OutcomeComplete)
		same(t, "result", d.retryChildGuarded(), want)
	}
}

// The refund needs the charge, and died with it. The order has since been paid and shipped.
func TestKeepDependenciesSkipsRefundWhoseDependencyFailed(t *testing.T) {
	const charge, ship, refund = 1, 2, 3
	for level, want := range map[uint32]task.Code{keepDependenciesLevel: task.OK, guardedExpiryLevel: task.DependencyFailed} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: level}, &task.EnqueueGraph{Tasks: []task.NewTask{
			{Queue: "q"},
			{Queue: "q", Edges: []task.Edge{{Member: charge}}},
			{Queue: "q", Edges: []task.Edge{{Member: charge}, {Member: ship, When: task.OnFailure}}},
		}})
		d.endNext("q", task.OutcomeFailPermanent)
		d.do(&task.Retry{IDs: []task.ID{charge, ship}})
		d.endNext("q", task.OutcomeComplete)
		d.endNext("q", task.OutcomeComplete)
		same(t, "result", d.do(&task.Retry{IDs: []task.ID{refund}, KeepDependencies: true})[0].Items[0].Code, want)
	}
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

		rewind := &task.Rewind{ID: 1, Name: "step", Only: rapid.Bool().Draw(t, "only"), KeepDependencies: keep}
		commands := []task.Command{retry, correct, rewind, start, &task.Request{ID: "r", Command: start}}
		_, entry := (&group{}).encode(commands)
		_, decoded, err := task.ReadEntry(entry)
		if err != nil {
			t.Fatal(err)
		}
		same(t, "decoded commands", show(decoded), show(commands))
	})
}
