package task_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

const (
	graphLevel         = 3
	retriedStepsLevel  = 14
	workflowStateLevel = 14
	workflowKept       = day
	maxParentResults   = 256 << 10
)

// edgesOf returns all dependencies of a new task.
func edgesOf(n task.NewTask) []task.Edge {
	var edges []task.Edge
	for _, id := range n.DependsOn {
		edges = append(edges, task.Edge{Parent: id})
	}
	return append(edges, n.Edges...)
}

// foundEnded returns the outcome that the proposer found for a parent in the history.
func foundEnded(n task.NewTask, id task.ID) (done, gone bool) {
	done = slices.Contains(n.ParentsDone, id)
	for _, o := range n.Ended {
		done = done || o.ID == id && o.State == task.Completed
		gone = gone || o.ID == id && o.State == task.Cancelled
	}
	return done, gone
}

// enterDependencies records a new task's parents and workflow. never is a completed parent whose failure the task requires.
func (m *model) enterDependencies(t *modelTask, n task.NewTask, workflow task.ID) (never task.ID) {
	t.OnParentFailure = n.OnParentFailure
	if workflow != 0 {
		t.Workflow, t.Ref = workflow, n.Ref
	}
	for _, e := range edgesOf(n) {
		_, live := m.live[e.Parent]
		done, _ := foundEnded(n, e.Parent)
		if !live && done && e.When == task.OnFailure && never == 0 {
			never = e.Parent
		}
		if m.level < graphLevel && len(n.Edges) == 0 {
			continue
		}
		known := slices.ContainsFunc(t.Parents, func(p task.Edge) bool { return p.Parent == e.Parent })
		if known {
			continue
		}
		t.Parents = append(t.Parents, e)
		if _, kept := m.kept[e.Parent]; live || kept {
			continue
		}
		o := task.ParentOutcome{ID: e.Parent, State: task.Completed}
		for _, found := range slices.Backward(n.Ended) {
			if found.ID == e.Parent && found.State.Finished() {
				o = found
			}
		}
		m.kept[e.Parent] = o
	}
	return never
}

// when returns the condition of the task's dependency on parent.
func (t *modelTask) when(parent task.ID) task.EdgeWhen {
	for _, e := range t.Parents {
		if e.Parent == parent {
			return e.When
		}
	}
	return task.OnSuccess
}

func (m *model) hasChild(id task.ID) bool {
	return len(m.liveWhere(func(c *modelTask) bool {
		return slices.ContainsFunc(c.Parents, func(e task.Edge) bool { return e.Parent == id })
	})) > 0
}

// retainOutcome stores the outcome of a task that ends while others depend on it.
func (m *model) retainOutcome(t *modelTask, to task.State) {
	if !m.hasChild(t.ID) {
		return
	}
	if to == task.None && t.State == task.DeadLetter {
		to = task.DeadLetter
	}
	o := task.ParentOutcome{ID: t.ID, Ref: t.Ref, State: to}
	if to == task.Completed {
		o.Result = slices.Concat(t.Result, t.ResultTypes)
		o.TypesLen = uint32(len(t.ResultTypes))
	}
	m.kept[t.ID] = o
}

// forgetOutcomes drops the outcomes that no live task depends on.
func (m *model) forgetOutcomes() {
	for id := range m.kept {
		if !m.hasChild(id) {
			delete(m.kept, id)
		}
	}
}

// outcomes returns the outcomes of a task's parents.
func (m *model) outcomes(t task.Task) []task.ParentOutcome {
	var out []task.ParentOutcome
	remaining := maxParentResults
	for _, e := range t.Parents {
		if p, live := m.live[e.Parent]; live {
			out = append(out, task.ParentOutcome{ID: p.ID, Ref: p.Ref, State: p.State})
			continue
		}
		o := m.kept[e.Parent]
		if len(o.Result) > remaining {
			o.Omit()
		}
		remaining -= len(o.Result)
		out = append(out, o)
	}
	return out
}

// modelWorkflow is the model's record of a workflow.
type modelWorkflow struct {
	id, last   task.ID
	name       string
	queues     []string
	created    task.Time
	ended      map[task.ID]task.State
	endedAt    task.Time // when the last of its tasks left memory
	cancelled  bool
	cancelling bool
	completed  []task.Task
}

func (m *model) workflow(id task.ID) *modelWorkflow {
	for _, w := range m.workflows {
		if w.id == id {
			return w
		}
	}
	return nil
}

// enqueueGraph validates each task as if the preceding ones had been accepted, and then creates them all.
func (m *model) enqueueGraph(c *task.EnqueueGraph) task.Result {
	if len(c.Tasks) == 0 || len(c.Tasks) > task.MaxGraphTasks {
		return task.Result{Code: task.Invalid}
	}
	if r := m.refusesGraph(c.Tasks); r.Code != task.OK {
		return r
	}
	return m.acceptGraph(c)
}

// refusesGraph returns the reason why tasks cannot be accepted together, if any.
func (m *model) refusesGraph(tasks []task.NewTask) task.Result {
	for i := range tasks {
		if it := m.refusesMember(tasks, i); it.Code == task.ResolveAgain {
			return task.Result{Code: it.Code}
		} else if it.Code != task.OK {
			it.Other = uint64(i + 1)
			return task.Result{Code: it.Code, Items: []task.Item{it}}
		}
	}
	if it := m.replacesParent(tasks); it.Code != task.OK {
		return task.Result{Code: it.Code, Items: []task.Item{it}}
	}
	return task.Result{}
}

func (m *model) acceptGraph(c *task.EnqueueGraph) task.Result {
	w := &modelWorkflow{id: m.lastID + 1, name: c.Name, created: m.now, ended: map[task.ID]task.State{}}
	w.last = m.lastID + task.ID(len(c.Tasks))
	for _, n := range c.Tasks {
		if m.level >= 5 && !slices.Contains(w.queues, n.Queue) {
			w.queues = append(w.queues, n.Queue)
		}
	}
	slices.Sort(w.queues)
	m.workflows = append(m.workflows, w)
	return items(c.Tasks, func(n task.NewTask) task.Item {
		n.Edges = slices.Clone(n.Edges)
		for i, e := range n.Edges {
			if e.Member != 0 {
				n.Edges[i] = task.Edge{Parent: w.id + task.ID(e.Member) - 1, When: e.When}
			}
		}
		return m.enqueueFor(n, w.id)
	})
}

// refusesMember returns the reason why one task of a graph cannot be accepted, if any.
func (m *model) refusesMember(tasks []task.NewTask, i int) task.Item {
	n := tasks[i]
	q := m.queue(n.Queue)
	if q != nil && q.Mode == task.QueueDraining {
		return task.Item{Code: task.Draining}
	}
	if n.Batch != 0 {
		if b, ok := m.batches[n.Batch]; !ok {
			return task.Item{Code: task.NoSuchBatch}
		} else if b.ClosedAt != 0 {
			return task.Item{Code: task.BatchClosed}
		}
	}
	if n.UniqueMode == task.UniqueDebounce {
		return task.Item{Code: task.Invalid}
	}
	if q != nil && m.level < task.LevelCorrected && m.overflows(q, tasks[:i+1]) {
		return task.Item{Code: task.QueueFull}
	}
	outside := n
	outside.Edges = nil
	for _, e := range n.Edges {
		switch {
		case e.Member == 0:
			outside.Edges = append(outside.Edges, e)
		case int(e.Member) > i || e.Parent != 0:
			return task.Item{Code: task.Invalid}
		}
	}
	if _, code := m.unfinishedParents(outside); code != task.OK {
		return task.Item{Code: code}
	}
	if it := m.refusesKey(tasks, i); it.Code != task.OK {
		return it
	}
	if q != nil && m.level >= task.LevelCorrected && m.overflows(q, tasks[:i+1]) {
		return task.Item{Code: task.QueueFull}
	}
	return task.Item{}
}

// refusesKey returns a refusal if a task of a graph cannot take its unique key.
func (m *model) refusesKey(tasks []task.NewTask, i int) task.Item {
	n := tasks[i]
	q := m.queue(n.Queue)
	if n.UniqueKey == "" {
		return task.Item{}
	}
	for _, other := range tasks[:i] {
		if other.Queue == n.Queue && other.UniqueKey == n.UniqueKey {
			return task.Item{Code: task.UniqueTaken}
		}
	}
	if q == nil {
		return task.Item{}
	}
	m.sweepHolder(modelKey{q.Number, n.UniqueKey}, m.outerParents(tasks[:i+1]))
	if h, taken := m.hold(modelKey{q.Number, n.UniqueKey}); taken {
		live := m.live[h.holder]
		if live != nil && slices.Contains(m.leaving, live) {
			if live = nil; m.now >= h.until {
				return task.Item{}
			}
		}
		if m.modeAgainst(h, n) != task.UniqueReplace || live != nil && live.inProgress() && m.owns(h.holder, modelKey{q.Number, n.UniqueKey}) {
			return task.Item{ID: h.holder, Code: task.UniqueTaken}
		}
	}
	return task.Item{}
}

// overflows reports whether the given tasks would exceed the quota of q. It ignores tasks for other queues.
func (m *model) overflows(q *modelQueue, tasks []task.NewTask) bool {
	n, bytes := uint64(0), uint64(0)
	for _, t := range m.liveWhere(func(t *modelTask) bool {
		return t.Queue == q.Name && t.State != task.DeadLetter && !slices.Contains(m.leaving, t)
	}) {
		n, bytes = n+1, bytes+uint64(t.PayloadLen)
	}
	for _, t := range tasks {
		if t.Queue != q.Name {
			continue
		}
		n, bytes = n+1, bytes+uint64(len(t.Payload))
		key := modelKey{q.Number, t.UniqueKey}
		if h := m.keys[key]; m.level >= task.LevelCorrected && t.UniqueKey != "" && m.owns(h.holder, key) && !slices.Contains(m.leaving, m.live[h.holder]) { // it is replaced
			n, bytes = n-1, bytes-uint64(m.live[h.holder].PayloadLen)
		}
	}
	s := q.Settings
	return s.MaxTasks > 0 && n > s.MaxTasks || s.MaxBytes > 0 && bytes > s.MaxBytes
}

// outerParents returns the tasks outside a graph that its tasks wait for.
func (m *model) outerParents(tasks []task.NewTask) (waits []task.ID) {
	for _, n := range tasks {
		n.Edges = slices.DeleteFunc(slices.Clone(n.Edges), func(e task.Edge) bool { return e.Member != 0 })
		more, _ := m.unfinishedParents(n)
		waits = append(waits, more...)
	}
	return waits
}

// replacesParent finds the first task that would replace one of the graph's parents.
func (m *model) replacesParent(tasks []task.NewTask) task.Item {
	waits := m.outerParents(tasks)
	for i, n := range tasks {
		q := m.queue(n.Queue)
		if q == nil || n.UniqueKey == "" {
			continue
		}
		h, taken := m.hold(modelKey{q.Number, n.UniqueKey})
		if taken && m.owns(h.holder, modelKey{q.Number, n.UniqueKey}) && slices.Contains(waits, h.holder) {
			return task.Item{ID: h.holder, Other: uint64(i + 1), Code: task.DependencyFailed}
		}
	}
	return task.Item{}
}

// memberEnded records the end of a workflow's task.
func (m *model) memberEnded(t *modelTask, to task.State) {
	if t.Workflow == 0 {
		return
	}
	w := m.workflow(t.Workflow)
	w.ended[t.ID] = to
	byDependency := t.Reason == task.ReasonNotNeeded || t.Reason == task.ReasonDependency
	if to == task.Cancelled && !byDependency && m.level >= workflowStateLevel {
		w.cancelled = true
	}
	if to == task.Completed && m.level >= retriedStepsLevel {
		w.completed = append(w.completed, t.Task)
	}
	if len(w.ended) == int(w.last-w.id)+1 {
		w.endedAt = m.now
	}
}

func (m *model) workflowView(w *modelWorkflow) task.Workflow {
	v := task.Workflow{
		ID: w.id, Name: w.name, Tasks: uint32(w.last-w.id) + 1, CreatedAt: w.created, EndedAt: w.endedAt,
		Cancelled: w.cancelled, Cancelling: w.cancelling,
	}
	for id := w.id; id <= w.last; id++ {
		state, ended := w.ended[id]
		if !ended {
			state = m.live[id].State
		}
		switch state {
		case task.None:
			v.Counts.Deleted++
		case task.Completed:
			v.Counts.Completed++
		case task.Cancelled:
			v.Counts.Cancelled++
		case task.DeadLetter:
			v.Counts.DeadLetter++
		case task.Running:
			v.Counts.Running++
		default:
			v.Counts.Waiting++
		}
	}
	switch c := v.Counts; {
	case c.Waiting+c.Running > 0:
		v.State = task.Running
	case c.DeadLetter > 0:
		v.State = task.DeadLetter
	case c.Completed > 0 && c.Deleted == 0 && !w.cancelled:
		v.State = task.Completed
	default:
		v.State = task.Cancelled
	}
	return v
}

// keepsStep reports whether a step is spared its cancellation, because its failed parent was neither cancelled nor deleted.
func (m *model) keepsStep(t *modelTask, parent task.ID) bool {
	return m.level >= retriedStepsLevel && t.Workflow != 0 && (m.live[parent] != nil || m.kept[parent].State == task.Completed)
}

// mayEndDeadSteps reports whether a task with children has left memory, and its workflow has dead letters.
func (m *model) mayEndDeadSteps(id task.ID) bool {
	if t := m.live[id]; m.level < retriedStepsLevel || t != nil && t.State == task.DeadLetter || !m.hasChild(id) {
		return false
	}
	return slices.ContainsFunc(m.workflows, func(w *modelWorkflow) bool {
		return w.id <= id && id <= w.last && m.workflowView(w).Counts.DeadLetter > 0
	})
}

// endDeadSteps cancels the dead steps that the end of a parent would have cancelled if they were still waiting.
func (m *model) endDeadSteps(c modelCascade) {
	if m.level < retriedStepsLevel || m.live[c.parent] != nil {
		return
	}
	for _, t := range m.liveWhere(func(t *modelTask) bool {
		isChild := slices.ContainsFunc(t.Parents, func(e task.Edge) bool { return e.Parent == c.parent })
		return isChild && t.Workflow != 0 && t.Workflow <= c.parent && t.State == task.DeadLetter && t.Reason == task.ReasonDependency
	}) {
		why := task.ReasonDependency
		switch {
		case !c.fails(t):
			continue
		case t.when(c.parent) == task.OnFailure:
			why = task.ReasonNotNeeded
		case t.OnParentFailure != task.ParentFailureCancel || m.keepsStep(t, c.parent):
			continue
		}
		if !m.sweep(t) {
			m.toHistory(t, task.Cancelled, why)
		}
	}
}

// isCompensated reports whether a step that requires the failure of t and the success of another task is unfinished or has completed.
func (m *model) isCompensated(t *modelTask) bool {
	if t.Workflow == 0 {
		return false
	}
	steps := slices.Clone(m.workflow(t.Workflow).completed)
	for _, s := range m.liveWhere(func(s *modelTask) bool { return s.Workflow == t.Workflow && s.State != task.DeadLetter }) {
		steps = append(steps, s.Task)
	}
	return slices.ContainsFunc(steps, func(s task.Task) bool {
		undoes := slices.ContainsFunc(s.Parents, func(e task.Edge) bool { return e.When == task.OnSuccess })
		return undoes && slices.Contains(s.Parents, task.Edge{Parent: t.ID, When: task.OnFailure})
	})
}

func (m *model) cancelWorkflow(c *task.CancelWorkflow) task.Result {
	w := m.workflow(c.ID)
	if w == nil {
		return task.Result{Code: task.NoSuchWorkflow}
	}
	counts := m.workflowView(w).Counts
	open := counts.Waiting + counts.Running
	if m.level >= retryGuardLevel {
		open += counts.DeadLetter
	}
	if open > 0 {
		w.cancelled, w.cancelling = true, true
	}
	return task.Result{Items: []task.Item{{ID: w.id, Other: open}}}
}

// cancelWorkflows cancels the live tasks of the cancelled workflows, last task first.
func (m *model) cancelWorkflows() {
	for _, w := range m.workflows {
		if !w.cancelling {
			continue
		}
		w.cancelling = false
		for id := w.last; id >= w.id; id-- {
			if t, live := m.live[id]; live && t.Workflow == w.id && (t.State != task.DeadLetter || m.level >= retryGuardLevel) {
				m.cancelOne(id)
			}
		}
	}
}

func (m *model) forgetWorkflows() {
	m.workflows = slices.DeleteFunc(m.workflows, func(w *modelWorkflow) bool {
		return w.endedAt != 0 && w.endedAt+workflowKept <= m.now
	})
}

// compareGraphs compares the workflows and parent outcomes with the model.
func compareGraphs(t reporter, r *replica, m *model) {
	t.Helper()
	var all []task.Workflow
	for _, w := range m.workflows {
		view := m.workflowView(w)
		all = append([]task.Workflow{view}, all...)
		got, _ := r.machine.View().Workflow(w.id)
		same(t, fmt.Sprintf("workflow %d", w.id), got, view)
		same(t, fmt.Sprintf("queues of workflow %d", w.id), r.machine.View().WorkflowQueues(w.id), w.queues)
	}
	var got []task.Workflow
	for below := task.ID(0); ; below = got[len(got)-1].ID {
		page := r.machine.View().Workflows(below, 2)
		got = append(got, page...)
		if len(page) < 2 {
			break
		}
	}
	same(t, "workflows", got, all)
	if w, ok := r.machine.View().Workflow(m.lastID + 1); ok {
		t.Fatalf("unexpected workflow: %+v", w)
	}
	for id, l := range m.live {
		same(t, fmt.Sprintf("parents of task %d", id), r.machine.View().Parents(id), m.outcomes(l.Task))
	}
}

// plainGraph draws a graph whose tasks wait only for their parents.
func (r random) plainGraph() task.Command {
	c := &task.EnqueueGraph{}
	for i := range r.number("members", 2, 7) {
		n := task.NewTask{Queue: "q", Kind: "a", Ref: string(rune('a' + i)), MaxAttempts: 1}
		n.OnParentFailure = some(r, "on parent failure", task.ParentFailureDeadLetter, task.ParentFailureCancel)
		for range min(i, r.number("edges within", 0, 3)) {
			n.Edges = append(n.Edges, task.Edge{Member: uint32(r.number("member", 1, i)), When: r.when()})
		}
		c.Tasks = append(c.Tasks, n)
	}
	return c
}

// plainChild draws a task that depends on existing tasks, as a proposer with a recent view would build it.
func (r random) plainChild() task.Command {
	n := task.NewTask{Queue: "q", Kind: "a"}
	for range r.number("edges", 1, 3) {
		id := task.ID(r.number("parent", 1, max(int(r.m.lastID), 1)))
		n.Edges = append(n.Edges, task.Edge{Parent: id, When: r.when()})
		if f, ok := r.m.finished[id]; ok {
			n.Ended = append(n.Ended, f.Outcome())
		}
	}
	return &task.Enqueue{Tasks: []task.NewTask{n}}
}

// work draws outcomes for some of the running tasks.
func (r random) work() task.Command {
	c := &task.Finish{}
	for _, l := range r.m.liveWhere(func(t *modelTask) bool { return t.State == task.Running }) {
		o := task.Outcome{ID: l.ID, Token: l.Token, Data: []byte(some(r, "data", "", "result", string(make([]byte, 1<<10))))}
		switch r.number("end", 0, 4) {
		case 0:
			continue
		case 1:
			o.Kind = task.OutcomeFailPermanent
		}
		c.Outcomes = append(c.Outcomes, o)
	}
	return c
}

// TestGraphs drives graphs to their ends, with failures, retries, deletions, cancelled workflows and restarts.
func TestGraphs(t *testing.T) {
	seen := map[task.Reason]int{}
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}})
		r := random{t, g.model}
		lease := func() task.Command { return &task.Lease{Session: 1, Max: uint32(r.number("max", 1, 5))} }
		draws := []func() task.Command{
			r.plainGraph, r.plainGraph, r.plainChild, lease, lease, r.work, r.work, r.tick, r.retry, r.delete, r.cancel, r.cancelWorkflow,
		}
		for range r.number("entries", 5, 40) {
			g.clock += second
			g.apply(t, 1, draws[r.number("command", 0, len(draws)-1)]())
			if r.number("goes on", 0, 1) == 0 {
				g.apply(t, 1, lease())
				g.apply(t, 1, r.work(), &task.Tick{})
			}
			saving := g.replicas[1]
			switch r.number("then", 0, 5) {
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
		for _, f := range g.model.finished {
			if len(f.Parents) > 0 {
				seen[f.Reason]++
			}
		}
	})
	t.Logf("children that ended, by reason: %v", seen)
}
