package task_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// groupOf returns whether id identifies a workflow, a batch or neither.
func (m *model) groupOf(id task.ID) task.GroupKind {
	if m.workflow(id) != nil {
		return task.WorkflowGroup
	}
	if _, ok := m.batches[id]; ok {
		return task.BatchGroup
	}
	return task.NoGroup
}

// runOf returns the ID under which a schedule would track a task: that of the workflow or batch that a tick created, or its own.
func (s *modelSchedule) runOf(t *modelTask) task.ID {
	switch {
	case t.Workflow != 0:
		return t.Workflow
	case t.Schedule == s.Name && t.Batch != 0 && slices.Contains(s.Live, t.Batch):
		return t.Batch
	}
	return t.ID
}

// tasksOf returns a schedule's unfinished tasks. Those of a workflow or batch are in descending order.
func (m *model) tasksOf(s *modelSchedule) []*modelTask {
	var found []*modelTask
	for _, id := range s.Live {
		tasks := m.liveWhere(func(t *modelTask) bool { return t.State != task.DeadLetter && t.Schedule == s.Name && s.runOf(t) == id })
		if b, ok := m.batches[id]; ok { // a tick looks only at the IDs that follow the batch's
			tasks = slices.DeleteFunc(tasks, func(t *modelTask) bool { return t.ID > id+task.ID(len(b.members)) })
		}
		slices.Reverse(tasks)
		found = append(found, tasks...)
	}
	return found
}

// supersede cancels a task for a later tick.
func (m *model) supersede(s *modelSchedule, t *modelTask) {
	m.markCancelled(s.runOf(t))
	m.toHistory(t, task.Cancelled, task.ReasonSuperseded)
}

// markCancelled marks a run as cancelled, if it is a workflow or batch.
func (m *model) markCancelled(id task.ID) {
	switch m.groupOf(id) {
	case task.WorkflowGroup:
		m.workflow(id).cancelled = true
	case task.BatchGroup:
		m.batches[id].Cancelled = true
	}
}

// groupEnd returns the state in which a workflow or batch has ended.
func (m *model) groupEnd(id task.ID) task.State {
	w := m.workflow(id)
	if w != nil && m.level >= workflowStateLevel {
		return m.workflowView(w).State
	}
	var dead, cancelled bool
	if w != nil {
		dead, cancelled = m.workflowView(w).Counts.DeadLetter > 0, w.cancelled
	} else {
		dead, cancelled = m.batchCounts(m.batches[id]).DeadLetter > 0, m.batches[id].Cancelled
	}
	switch {
	case dead:
		return task.DeadLetter
	case cancelled:
		return task.Cancelled
	}
	return task.Completed
}

// groupAt returns the group to create for a tick.
func (s *modelSchedule) groupAt(t modelTick) task.TaskGroup {
	g := *s.Group
	fill := func(n task.NewTask) task.NewTask {
		o := modelSchedule{}
		o.Name, o.Template = s.Name, n
		return o.task(t)
	}
	g.Tasks = slices.Clone(g.Tasks)
	for i := range g.Tasks {
		g.Tasks[i] = fill(g.Tasks[i])
	}
	for k, c := range g.Callbacks {
		if c != nil {
			filled := fill(*c)
			g.Callbacks[k] = &filled
		}
	}
	return g
}

// makeGroup creates a tick's workflow or batch, either completely or not at all.
func (m *model) makeGroup(s *modelSchedule, t modelTick) task.Item {
	g := s.groupAt(t)
	if r := m.refusesGraph(g.Tasks); r.Code != task.OK {
		item := task.Item{Code: r.Code}
		if len(r.Items) > 0 {
			item.ID = r.Items[0].ID
		}
		return item
	}
	item, made := task.Item{Other: uint64(g.Kind)}, []task.Item(nil)
	if g.Kind == task.WorkflowGroup {
		made = m.enqueueGraph(&task.EnqueueGraph{Name: g.Name, Tasks: g.Tasks}).Items
		item.ID = made[0].ID
	} else {
		var queues []string
		for _, n := range g.Tasks {
			queues = append(queues, n.Queue)
		}
		slices.Sort(queues)
		owner := &task.BatchOwner{Queues: slices.Compact(queues)}
		item.ID = m.createBatch(&task.CreateBatch{Name: g.Name, Callbacks: g.Callbacks, Owner: owner}).Items[0].ID
		if m.level >= task.LevelBatchOutcome && t.origin != task.FromBackfill {
			m.batches[item.ID].Schedule = s.ID
		}
		for _, n := range g.Tasks {
			n.Batch = item.ID
			made = append(made, m.enqueueOne(n))
		}
		m.closeBatch(item.ID)
	}
	for _, x := range made {
		m.setTick(m.live[x.ID], s, t)
	}
	return item
}

// taskGroup draws the template of a workflow or batch.
func (r random) taskGroup() *task.TaskGroup {
	g := &task.TaskGroup{Kind: some(r, "group", task.WorkflowGroup, task.BatchGroup), Name: some(r, "group's name", "", "g")}
	alone := func() task.NewTask {
		n := r.newTask()
		n.RunAt, n.RetryOf, n.Batch, n.DependsOn, n.ParentsDone, n.Edges, n.Ended = 0, 0, 0, nil, nil, nil, nil
		return n
	}
	for i := range r.number("members", 1, 4) {
		n := alone()
		if n.UniqueMode == task.UniqueDebounce {
			n.UniqueMode, n.MaxWait = task.UniqueReplace, 0
		}
		if g.Kind == task.WorkflowGroup {
			n.Ref = string(rune('a' + i))
			for range min(i, r.number("edges within", 0, 2)) {
				n.Edges = append(n.Edges, task.Edge{Member: uint32(r.number("member", 1, i)), When: r.when()})
			}
		}
		g.Tasks = append(g.Tasks, n)
	}
	for k := range g.Callbacks {
		if g.Kind == task.BatchGroup && r.number("callback", 0, 2) == 0 {
			n := alone()
			g.Callbacks[k] = &n
		}
	}
	return g
}

// growBatches draws tasks that the running tasks add to their batches. A unique key may return an existing task instead.
func (r random) growBatches() task.Command {
	n := task.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: task.UniqueReturn}
	c := &task.Enqueue{Tasks: []task.NewTask{n}}
	for _, t := range r.m.leases(1) {
		n.UniqueKey = some(r, "key", "k", "")
		n.Batch = t.Batch
		n.AddedBy = task.LeaseRef{ID: t.ID, Token: t.Token}
		c.Tasks = append(c.Tasks, n)
	}
	return c
}

// TestGrowingRunsMatchTheModel lets tasks add to the batches of a schedule, under each overlap policy.
func TestGrowingRunsMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(1)
		r := random{t, g.model}
		put := &task.PutSchedule{Name: "s", Group: &task.TaskGroup{Kind: task.BatchGroup, Tasks: []task.NewTask{{Queue: "q"}}}}
		put.Policy.Overlap = some(r, "overlap", task.OverlapTerminate, task.OverlapCancel, task.OverlapSkip, task.OverlapQueueOne, task.OverlapAllow)
		put.Policy.MaxFailures = 2
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, &task.OpenSession{Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}, put)
		for range r.number("rounds", 2, 5) {
			g.clock += second
			g.apply(t, 1, &task.TriggerSchedule{Name: "s"}, &task.Lease{Session: 1, Max: 2})
			g.apply(t, 1, some(r, "command", r.growBatches, r.growBatches, r.cancel, r.retry, r.delete)())
			g.apply(t, 1, r.work(), &task.Tick{})
			compareSchedules(t, g.replicas[0], g.model)
		}
		g.check(t)
	})
}
