package task_test

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// This file has the model's rules for work that runs again: copies, and the guard on unique keys.

// rerunLevel is the feature level of these rules.
const rerunLevel = 15

// guard returns the code with which KeepDependencies refuses to retry a task, or OK.
func (m *model) guard(id task.ID) task.Code {
	if m.lacksParent(id) {
		return task.DependencyFailed
	}
	return m.keyRefusal(id)
}

func (m *model) keyRefusal(id task.ID) task.Code {
	t := m.live[id]
	if m.level < rerunLevel || t == nil || t.State != task.DeadLetter {
		return task.OK
	}
	if t.Outdated {
		return task.KeyOutdated
	}
	if q := m.queue(cmp.Or(t.OriginQueue, t.Queue)); q != nil && t.UniqueKey != "" {
		if h, taken := m.hold(modelKey{q.Number, t.UniqueKey}); taken && h.holder != id {
			return task.UniqueTaken
		}
	}
	return task.OK
}

// outdate marks the earlier tasks whose payloads a new one supersedes. merged is the task that has received its payload, or nil.
func (m *model) outdate(n task.NewTask, merged *modelTask) {
	if m.level < rerunLevel || n.UniqueKey == "" || n.UniqueMode != task.UniqueReplace && n.UniqueMode != task.UniqueDebounce {
		return
	}
	key := modelKey{m.queue(n.Queue).Number, n.UniqueKey}
	for _, t := range m.live {
		hadKey := t.State == task.DeadLetter && t.UniqueKey == n.UniqueKey && cmp.Or(t.OriginQueue, t.Queue) == n.Queue
		hasKey := m.keys[key].holder == t.ID && m.owns(t.ID, key)
		if (hadKey || hasKey) && isKindOf(t.Kind, n) && len(t.Journal.Entries) == 0 {
			t.Outdated = t != merged
		}
	}
}

// checkRetriedKeys panics if a command has retried a dead letter beside another task with its key, and the guard was not overridden. It
// does not use guard, so that it also finds a path that does not ask it.
func (m *model) checkRetriedKeys(c task.Command, dead []*modelTask) {
	if m.level < rerunLevel || !m.isGuarded(c) {
		return
	}
	for _, t := range dead {
		if m.live[t.ID] != t || t.State == task.DeadLetter || t.UniqueKey == "" {
			continue
		}
		key := modelKey{t.QueueNumber, t.UniqueKey}
		if holders := m.liveWhere(func(o *modelTask) bool { return m.owns(o.ID, key) }); !slices.Equal(holders, []*modelTask{t}) {
			panic(fmt.Sprintf("task %d was retried, but is not the only holder of its key, which has %d", t.ID, len(holders)))
		}
	}
}

// enterInputs gives a copy the tick and the parents of its original.
func (m *model) enterInputs(t *modelTask, in *task.Inputs) {
	if t.copied = in; in == nil {
		return
	}
	for _, p := range in.Parents {
		t.Parents = append(t.Parents, task.Edge{Parent: p.ID, When: task.OnAny})
		if o, kept := m.kept[p.ID]; m.live[p.ID] == nil && (!kept || o.Omitted && !p.Omitted) {
			m.kept[p.ID] = p
		}
	}
	if in.Schedule != "" {
		t.Schedule, t.NominalTime, t.backfilled = in.Schedule, in.NominalTime, true
	}
	if s := m.schedule(in.Schedule); s != nil && in.WholeRun {
		m.note(s, modelTick{in.NominalTime, m.now, task.FromRetry}, task.LedgerEntry{Outcome: task.TickFired, Task: t.ID})
	}
}

// receive records the inputs of a lease. It panics if a copy receives other inputs than its original did. A parent that had not finished
// may have run again since, and an import may have replaced any.
func (m *model) receive(t *modelTask) {
	got := task.Inputs{Schedule: t.Schedule, NominalTime: t.NominalTime, Parents: m.outcomes(t.Task)}
	m.received[t.ID] = got
	if t.copied == nil || m.imports != 0 {
		return
	}
	want := m.received[t.RetryOf]
	isSame := func(got, want task.ParentOutcome) bool {
		return got.ID == want.ID && (!want.State.Finished() || got.Omitted || want.Omitted || reflect.DeepEqual(got, want))
	}
	if got.Schedule != want.Schedule || got.NominalTime != want.NominalTime || !slices.EqualFunc(got.Parents, want.Parents, isSame) {
		panic(fmt.Sprintf("copy %d receives %+v, but its original received %+v", t.ID, got, want))
	}
}

// copyFinished draws the copy of a task that has run, as the server proposes it.
func (r random) copyFinished() task.Command {
	originals := slices.DeleteFunc(slices.Sorted(maps.Keys(r.m.received)), func(id task.ID) bool { return r.m.live[id] != nil })
	if r.m.level < rerunLevel || len(originals) == 0 {
		return r.enqueue()
	}
	n := r.newTask()
	n.Batch, n.DependsOn, n.ParentsDone, n.Edges, n.Ended = 0, nil, nil, nil, nil
	n.RetryOf = some(r, "original", originals...)
	n.Inputs = new(r.m.received[n.RetryOf])
	n.Inputs.WholeRun = some(r, "whole run", true, false)
	n.Inputs.Parents = slices.Clone(n.Inputs.Parents)
	for i := range n.Inputs.Parents {
		switch p := &n.Inputs.Parents[i]; {
		case p.State != task.None && !p.State.Finished():
			p.State = task.DeadLetter
		case p.State == task.Completed && r.number("result is gone", 0, 3) == 3:
			p.Omit()
		}
	}
	if r.number("lacks its original", 0, 19) == 19 {
		n.RetryOf = 0
	}
	return &task.Enqueue{Tasks: []task.NewTask{n}}
}

// keyed draws tasks that meet on one unique key, and soon fail or time out.
func (r random) keyed() task.Command {
	c := &task.Enqueue{}
	for range r.number("tasks", 1, 2) {
		c.Tasks = append(c.Tasks, task.NewTask{
			Queue:           "q",
			Kind:            some(r, "kind", "a", "a", "b"),
			UniqueKey:       some(r, "key", "k", "k", ""),
			UniqueMode:      some(r, "mode", task.UniqueDebounce, task.UniqueDebounce, task.UniqueReplace, task.UniqueReject),
			UniqueWindow:    some(r, "window", 0, 0, 5*second),
			MaxAttempts:     some[uint16](r, "attempts", 1, 2, 4),
			MaxWorkerDeaths: some[uint8](r, "deaths", 1, 3, 6),
			Timeout:         some(r, "timeout", 0, second),
			Backoff:         task.Backoff{Delays: []task.Duration{0}},
		})
		if last := &c.Tasks[len(c.Tasks)-1]; last.UniqueKey == "" {
			last.UniqueMode, last.UniqueWindow = task.UniqueReject, 0
		}
	}
	return c
}

// TestRerunsMatchTheModel concentrates random commands on retries, copies, canaries, predecessors and timeouts, while one replica restarts.
// The level may rise on the way.
func TestRerunsMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		open := func() task.Command {
			return &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "*", Weight: 1}}}
		}
		start := func() task.Command {
			c := retryDead()
			c.Plan.KeepDependencies = r.keepDependencies()
			c.Plan.Expected = 300
			c.Plan.CanaryWait = 2 * second
			c.Plan.CanaryFailures = some[uint16](r, "canary failures", 0, 500, 1000)
			return c
		}
		raise := func() task.Command { return &task.RaiseFeatureLevel{Level: task.SupportedLevel} }
		trigger := func() task.Command { return &task.TriggerSchedule{Name: "s"} }
		backfill := func() task.Command { return r.backfill("s") }
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: some(r, "level", task.SupportedLevel, task.SupportedLevel, rerunLevel-1)},
			&task.SetQueue{Queue: "r"},
			&task.SetQueue{Queue: "q", Fields: task.FieldDeadLetterQueue, Settings: task.QueueSettings{DeadLetterQueue: some(r, "dead", "", "r")}},
			&task.PutSchedule{Name: "s", Template: task.NewTask{Queue: "q"}},
			open(), trigger(), r.plainGraph())

		draws := []func() task.Command{
			r.retry, r.stepOperation, r.stepOperation, start, r.copyFinished, r.debounceRunning, r.correct, r.cancel, r.move, r.progress,
			r.expireSessions, r.recordStarts, r.closeSession, backfill, trigger, raise,
		}
		saving := g.replicas[1]
		for range r.number("rounds", 5, 20) {
			if len(g.model.sessions) == 0 {
				g.apply(t, 1, open())
			}
			g.apply(t, 1, &task.Lease{Session: r.session(), Max: 4}, r.keyed())
			g.clock += some(r, "run time", 0, second)
			g.apply(t, 1, &task.Tick{})
			g.apply(t, 1, some(r, "outcomes", r.finish, r.work, r.stepOperation)(), some(r, "command", draws...)(), r.stepOperation())
			same(t, "saving", some(r, "then", saving.checkpoint, saving.restart)(), nil)
			compareOperations(t, saving, g.model)
		}
		g.check(t)
	})
}
