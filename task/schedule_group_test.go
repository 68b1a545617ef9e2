package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

// groups returns templates for a workflow and a batch with the same two tasks. The workflow's tasks run in sequence.
func groups() map[string]*task.TaskGroup {
	return map[string]*task.TaskGroup{
		"workflow": {Kind: task.WorkflowGroup, Name: "w", Tasks: []task.NewTask{
			{Queue: "q", Ref: "a", Payload: []byte("{{nominal_unix}}")}, {Queue: "r", Ref: "b", Edges: []task.Edge{{Member: 1}}},
		}},
		"batch": {Kind: task.BatchGroup, Name: "b", Tasks: []task.NewTask{{Queue: "q", Payload: []byte("{{nominal_unix}}")}, {Queue: "r"}}},
	}
}

// withGroups runs a test for both kinds of group, at a feature level that supports them.
func withGroups(t *testing.T, policy task.SchedulePolicy, test func(t *testing.T, d *direct, g *task.TaskGroup)) {
	for name, g := range groups() {
		t.Run(name, func(t *testing.T) {
			d := newDirect(t)
			d.do(&task.RaiseFeatureLevel{Level: task.LevelCorrected})
			d.do(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}, {Queue: "r", Weight: 1}}})
			policy.Grace = 60 * second
			next := d.clock + 60*second
			d.do(&task.PutSchedule{Name: "s", Spec: task.ScheduleSpec{Expression: "@every 60s"}, Policy: policy, Group: g, Next: next, Due: next})
			test(t, d, g)
		})
	}
}

// attempt leases the next task and ends its attempt.
func (d *direct) attempt(as task.OutcomeKind) {
	d.t.Helper()
	d.do(&task.Tick{})
	leased := d.do(&task.Lease{Session: 1, Max: 1})[0].Leased
	if len(leased) != 1 {
		d.t.Fatal("nothing to lease")
	}
	d.do(&task.Finish{Outcomes: []task.Outcome{{ID: leased[0].ID, Token: leased[0].Token, Kind: as}}})
	d.do(&task.Tick{})
}

// TestTickCreatesGroup checks that a tick creates all tasks of a workflow or batch and records its ID. The group overlaps with later ticks
// until all its tasks have ended, even across a restart.
func TestTickCreatesGroup(t *testing.T) {
	withGroups(t, task.SchedulePolicy{}, func(t *testing.T, d *direct, g *task.TaskGroup) {
		first := d.fire()
		same(t, "the first tick", []any{first.Code, first.Other}, []any{task.OK, uint64(g.Kind)})
		if _, ok := d.view().Workflow(first.ID); ok != (g.Kind == task.WorkflowGroup) {
			t.Errorf("it is a workflow: %v", ok)
		}
		if b, ok := d.view().Batch(first.ID); ok != (g.Kind == task.BatchGroup) || ok && (b.ClosedAt == 0 || b.Counts.Total() != 2) {
			t.Errorf("it is a batch: %v, %+v", ok, b)
		}
		same(t, "tasks", d.view().LiveTasks(), uint64(2))
		s, _ := d.view().Schedule("s")
		same(t, "queues, which decide who may trigger it", s.Queues(), []string{"q", "r"})
		made, _ := d.view().List(task.ListFilter{Queue: "q", Limit: 9, Scan: 99})
		same(t, "payload", string(made[0].Payload), "1700000060")
		same(t, "made by", []any{made[0].Schedule, made[0].NominalTime}, []any{"s", start + 60*second})
		d.attempt(task.OutcomeComplete)
		d.reload()
		same(t, "a tick while one task hasn't ended", d.fire(), task.Item{ID: first.ID, Code: task.ScheduleOverlap, Other: uint64(g.Kind)})
		d.attempt(task.OutcomeComplete)
		if last := d.fire(); last.Code != task.OK || last.ID == first.ID {
			t.Errorf("a tick after the last task ended: %+v", last)
		}
		for _, e := range d.ledger() {
			same(t, "kind in the history", e.Group, g.Kind)
		}
	})
}

// TestGroupIsCreatedAtomically checks that if one task is refused, the tick creates none and cancels none.
func TestGroupIsCreatedAtomically(t *testing.T) {
	withGroups(t, task.SchedulePolicy{Overlap: task.OverlapTerminate}, func(t *testing.T, d *direct, _ *task.TaskGroup) {
		d.fire()
		d.do(&task.SetQueueMode{Queue: "r", Mode: task.QueueDraining})
		same(t, "a tick", d.fire().Code, task.Draining)
		same(t, "tasks", d.view().LiveTasks(), uint64(2))
		s, _ := d.view().Schedule("s")
		same(t, "what hasn't ended", len(s.Live), 1)
	})
}

// TestGroupIsSuperseded checks that OverlapTerminate cancels all tasks of the previous group, which frees their quota and does not count as
// a completion.
func TestGroupIsSuperseded(t *testing.T) {
	withGroups(t, task.SchedulePolicy{Overlap: task.OverlapTerminate}, func(t *testing.T, d *direct, g *task.TaskGroup) {
		first := d.fire()
		d.do(&task.SetQueue{Queue: "r", Fields: task.FieldMaxTasks, Settings: task.QueueSettings{MaxTasks: 1}}, &task.Lease{Session: 1, Max: 1})
		second := d.fire()
		same(t, "the next tick", second.Code, task.OK)
		same(t, "tasks", d.view().LiveTasks(), uint64(2))
		w, _ := d.view().Workflow(first.ID)
		b, _ := d.view().Batch(first.ID)
		same(t, "cancelled", []any{w.Cancelled || b.Cancelled, w.Counts.Cancelled + b.Counts.Cancelled}, []any{true, uint64(2)})
	})
}

// TestFailedGroupsEndSchedule checks that a workflow or batch with any number of dead letters counts as one failure.
func TestFailedGroupsEndSchedule(t *testing.T) {
	withGroups(t, task.SchedulePolicy{MaxFailures: 2}, func(t *testing.T, d *direct, g *task.TaskGroup) {
		for i, want := range []task.ScheduleEnd{task.NotEnded, task.EndedByFailures} {
			same(t, "tick", d.fire().Code, task.OK)
			d.attempt(task.OutcomeFailPermanent)
			if g.Kind == task.BatchGroup { // in the workflow, the second task dies with the first
				d.attempt(task.OutcomeFailPermanent)
			}
			s, _ := d.view().Schedule("s")
			same(t, "failures", []any{s.Failures, s.Ended}, []any{uint32(i + 1), want})
		}
	})
}

// TestBackfillOfGroupsIsBounded checks the limit on backfilled tasks per command, and that backfilled groups do not block ticks.
func TestBackfillOfGroupsIsBounded(t *testing.T) {
	withGroups(t, task.SchedulePolicy{}, func(t *testing.T, d *direct, g *task.TaskGroup) {
		res := d.do(&task.BackfillSchedule{Name: "s", Nominals: []task.Time{start, start + 60*second}})[0]
		same(t, "backfilled", []any{len(res.Items), res.Items[1].Other}, []any{2, uint64(g.Kind)})
		same(t, "a tick", d.fire().Code, task.OK)
		large := *g
		large.Tasks = make([]task.NewTask, task.MaxGraphTasks)
		for i := range large.Tasks {
			large.Tasks[i].Queue = "q"
		}
		s, _ := d.view().Schedule("s")
		d.do(&task.PutSchedule{Name: "s", Spec: s.Spec, Policy: s.Policy, Group: &large, Next: s.Next, Due: s.Next})
		same(t, "eleven ticks of 1,000 tasks", d.do(&task.BackfillSchedule{Name: "s", Nominals: make([]task.Time, 11)})[0].Code, task.Invalid)
	})
}

// TestScheduleGroups compares the machine with the model while schedules create workflows and batches under all policies, and workers end
// some of their tasks.
func TestScheduleGroups(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel},
			&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}, {Queue: "r", Weight: 1}, {Queue: "s", Weight: 1}}})
		r := random{t, g.model}
		lease := func() task.Command { return &task.Lease{Session: 1, Max: uint32(r.number("max", 1, 5))} }
		fire := func() task.Command { return &task.FireSchedules{Ticks: []task.ScheduleTick{r.scheduleTick()}} }
		put := func() task.Command {
			c := r.putSchedule(some(r, "schedule", scheduleNames...)).(*task.PutSchedule)
			if c.Group == nil && r.number("one task", 0, 3) > 0 {
				c.Template, c.Group = task.NewTask{}, r.taskGroup()
			}
			return c
		}
		trigger := func() task.Command { return &task.TriggerSchedule{Name: some(r, "schedule", scheduleNames...)} }
		draws := []func() task.Command{
			put, put, fire, fire, fire, trigger, trigger, lease, lease, r.work, r.work, r.finish, r.tick, r.cancel, r.delete, r.retry, r.cancelWorkflow,
			r.cancelBatch, r.scheduleCommand, r.tighten, r.setMode, r.move, r.purge, r.importTasks,
		}
		for range r.number("entries", 5, 40) {
			g.clock += some(r, "clock goes on", 0, second, 5*second)
			g.apply(t, 1, draws[r.number("command", 0, len(draws)-1)]())
			switch saving := g.replicas[1]; r.number("then", 0, 5) {
			case 0:
				if err := saving.checkpointStep(r.number("max", 1, 3), 0); err != nil {
					t.Fatalf("checkpoint: %v", err)
				}
			case 1:
				if err := saving.restart(); err != nil {
					t.Fatalf("restart: %v", err)
				}
			}
			g.check(t)
		}
		for _, s := range g.model.schedules {
			for _, e := range s.ledger {
				if e.Group != task.NoGroup {
					seen[e.Outcome.String()]++
				}
			}
		}
	})
	t.Logf("ticks of workflows and batches, by outcome: %v", seen)
}
