package task

import "slices"

// GroupKind specifies whether a tick creates a single task, a workflow or a batch.
type GroupKind uint8

// The kinds. Their numbers are part of the on-disk formats.
const (
	// NoGroup means that a tick creates one task.
	NoGroup GroupKind = iota
	// WorkflowGroup means that a tick creates a workflow, whose ID is that of its first task.
	WorkflowGroup
	// BatchGroup means that a tick creates a batch, which is closed immediately.
	BatchGroup

	groupKinds
)

// TaskGroup is the template of a workflow or batch. A tick creates either all of its tasks or none.
type TaskGroup struct {
	Kind      GroupKind
	Name      string
	Tasks     []NewTask               // as in EnqueueGraph; a batch's tasks have no edges
	Callbacks [callbackKinds]*NewTask // as in CreateBatch; only for a batch
}

const (
	// MaxScheduleGroupLive limits the total tasks in a schedule's unfinished workflows and batches.
	MaxScheduleGroupLive = 2 * MaxGraphTasks
	// MaxBackfillTasks is how many tasks one command may backfill in workflows or batches.
	MaxBackfillTasks = 10_000
)

func (g *TaskGroup) append(b []byte) []byte {
	b = append(b, byte(g.Kind))
	b = appendBytes(b, g.Name)
	b = appendUint(b, uint64(len(g.Tasks)))
	for i := range g.Tasks {
		b = g.Tasks[i].append(b)
	}
	if g.Kind == BatchGroup {
		for _, t := range g.Callbacks {
			b = appendBool(b, t != nil)
			if t != nil {
				b = t.append(b)
			}
		}
	}
	return b
}

func (g *TaskGroup) read(r *reader) {
	g.Kind = GroupKind(r.byteMax(byte(groupKinds - 1)))
	if g.Kind == NoGroup {
		r.fail()
	}
	g.Name = r.string()
	g.Tasks = make([]NewTask, r.uintMax(uint64(min(len(r.b)/minNewTask, MaxGraphTasks))))
	for i := range g.Tasks {
		g.Tasks[i].read(r)
	}
	if g.Kind == BatchGroup {
		for i := range g.Callbacks {
			if r.bool() {
				g.Callbacks[i] = new(NewTask)
				g.Callbacks[i].read(r)
			}
		}
	}
}

// valid checks the conditions that the machine relies on.
func (g *TaskGroup) valid() bool {
	if len(g.Tasks) == 0 || len(g.Tasks) > MaxGraphTasks || g.Kind == NoGroup || g.Kind >= groupKinds {
		return false
	}
	for i := range g.Tasks {
		t := &g.Tasks[i]
		outside := func(e Edge) bool { return e.Parent != 0 || e.Member == 0 || int(e.Member) > i }
		if !t.isTemplate() || t.Batch != 0 || t.UniqueMode == UniqueDebounce || slices.ContainsFunc(t.Edges, outside) || (g.Kind == BatchGroup && len(t.Edges) > 0) {
			return false
		}
	}
	size := 0
	for _, t := range g.Callbacks {
		if t != nil {
			size += len(t.append(nil))
			if !t.isTemplate() || !t.validCallback() || len(t.Edges) > 0 {
				return false
			}
		}
	}
	return size <= MaxBatchCallbackBytes && (size == 0 || g.Kind == BatchGroup)
}

// isTemplate reports whether t can be enqueued repeatedly: its payload is within the limit, and it
// has no absolute run time, RetryOf, DependsOn or ParentsDone.
func (t *NewTask) isTemplate() bool {
	return len(t.Payload) <= maxPayload && t.RunAt == 0 && t.RetryOf == 0 && len(t.DependsOn) == 0 && len(t.ParentsDone) == 0
}

// group decodes a template that is a TaskGroup. The result aliases the template.
func (s *schedule) group() *TaskGroup {
	r := reader{b: s.template}
	g := &TaskGroup{}
	g.read(&r)
	if r.done() != nil {
		panic("task: a schedule's template in memory doesn't decode")
	}
	return g
}

// groupAt returns the group to create for a tick, with its placeholders expanded.
func (s *schedule) groupAt(o occurrence) *TaskGroup {
	g := s.group()
	for i := range g.Tasks {
		s.policy.Expand(&g.Tasks[i], s.name, o.nominal, o.offset)
	}
	for _, t := range g.Callbacks {
		if t != nil {
			s.policy.Expand(t, s.name, o.nominal, o.offset)
		}
	}
	return g
}

// makeGroup creates a tick's workflow or batch, either completely or not at all.
//
// Invariant: the IDs of the tasks are consecutive. They start at the workflow's ID, or immediately
// after the batch's.
func (m *Machine) makeGroup(s *schedule, o occurrence) Item {
	g := s.groupAt(o)
	if o.origin != FromBackfill && len(s.live) > 0 && m.countLive(s)+len(g.Tasks) > MaxScheduleGroupLive {
		return Item{ID: s.oldest(), Code: ScheduleFull}
	}
	if g.Kind == WorkflowGroup && m.workflowsFull() {
		return Item{Code: TooManyWorkflows}
	}
	check := newGraphCheck()
	if res := m.checkGraph(&check, g.Tasks); res.Code != OK {
		return refusalOf(res)
	}
	tick := m.tickRefOf(s, o)
	if g.Kind == WorkflowGroup {
		return Item{ID: m.acceptGraph(g.Name, g.Tasks, tick).Items[0].ID, Other: uint64(WorkflowGroup)}
	}
	create := CreateBatch{Name: g.Name, Callbacks: g.Callbacks, Owner: &BatchOwner{Queues: distinctQueues(g.Tasks)}}
	res := create.apply(m)
	if res.Code != OK {
		return Item{Code: res.Code}
	}
	id := res.Items[0].ID
	for i := range g.Tasks {
		t := g.Tasks[i]
		t.Batch = id
		if m.acceptFor(&t, source{tick: tick}).Code != OK {
			panic("task: a batch that was checked is refused")
		}
	}
	m.markBatchClosed(m.batches.byID[id])
	return Item{ID: id, Other: uint64(BatchGroup)}
}

// refusalOf converts a refusal by checkGraph to an item.
func refusalOf(r Result) Item {
	if len(r.Items) == 0 {
		return Item{Code: r.Code}
	}
	return Item{ID: r.Items[0].ID, Code: r.Code}
}

// wouldAcceptGroup reports whether a tick's workflow or batch would be accepted if the schedule's
// tasks had ended.
func (m *Machine) wouldAcceptGroup(s *schedule, o occurrence) bool {
	check := newGraphCheck()
	check.endingSchedule = s
	for _, i := range m.liveTasks(s) {
		r := m.tasks.at(i)
		l := check.addedUsage[m.queueOf(r).name]
		check.addedUsage[m.queueOf(r).name] = quotaUsage{l.tasks - 1, l.bytes - uint64(r.payloadLen)}
	}
	return m.checkGraph(&check, s.groupAt(o).Tasks).Code == OK
}

// groupOf returns whether id identifies a workflow, a batch or neither.
func (m *Machine) groupOf(id ID) GroupKind {
	switch {
	case m.workflows.byID[id] != nil:
		return WorkflowGroup
	case m.batches.byID[id] != nil:
		return BatchGroup
	}
	return NoGroup
}

// membersOf returns the number of tasks in the workflow or batch id, or 1 for a single task.
func (m *Machine) membersOf(id ID) int {
	switch m.groupOf(id) {
	case WorkflowGroup:
		return int(m.workflows.byID[id].members)
	case BatchGroup:
		return int(m.batches.byID[id].counts.Total())
	}
	return 1
}

// countLive returns the total number of tasks in the schedule's unfinished runs.
func (m *Machine) countLive(s *schedule) (n int) {
	for _, id := range s.live {
		n += m.membersOf(id)
	}
	return n
}

// liveTasks returns the schedule's unfinished tasks. The tasks of a workflow or batch are in
// descending order, so that cancelling them in this order never starts or dead-letters a task
// because its parent was cancelled first.
func (m *Machine) liveTasks(s *schedule) (tasks []slot) {
	for _, id := range s.live {
		if m.groupOf(id) == NoGroup {
			tasks = append(tasks, m.index.get(id))
			continue
		}
		for member := id + ID(m.membersOf(id)); member >= id; member-- {
			i := m.index.get(member)
			if i == 0 || m.tasks.at(i).state == DeadLetter {
				continue
			}
			if at, follows := m.runOf(s, m.tasks.at(i)); follows && s.live[at] == id {
				tasks = append(tasks, i)
			}
		}
	}
	return tasks
}

// runOf returns the index in s.live of a task or of its workflow or batch, and whether the schedule
// tracks it.
func (m *Machine) runOf(s *schedule, r *record) (at int, follows bool) {
	id, _ := m.membership(r)
	if id == 0 {
		at, follows = slices.BinarySearch(s.live, r.id)
		if follows {
			return at, m.groupOf(r.id) == NoGroup
		}
		id = m.batchOf(r)
	}
	return slices.BinarySearch(s.live, id)
}

// isLive reports whether id is an unfinished task that the schedule tracks.
func (m *Machine) isLive(s *schedule, id ID) bool {
	i := m.index.get(id)
	if i == 0 || m.tasks.at(i).state == DeadLetter {
		return false
	}
	_, follows := m.runOf(s, m.tasks.at(i))
	return follows
}

// endOf reports whether the run id has ended, and in which state, after one of its tasks entered
// state to.
func (m *Machine) endOf(id ID, to State) (as State, ended bool) {
	counts := Counts{}
	cancelled := false
	switch m.groupOf(id) {
	case NoGroup:
		return to, true
	case WorkflowGroup:
		w := m.workflows.byID[id]
		counts = w.counts
		cancelled = w.cancelled
	case BatchGroup:
		b := m.batches.byID[id]
		counts = b.counts
		cancelled = b.cancelled
	}
	switch {
	case counts.Unfinished() > 0:
		return None, false
	case counts.DeadLetter > 0:
		return DeadLetter, true
	case cancelled:
		return Cancelled, true
	}
	return Completed, true
}

// isRun reports whether id is valid in schedule.live: an unfinished workflow, batch or task created
// by a schedule.
func (m *Machine) isRun(id ID) bool {
	if m.groupOf(id) != NoGroup {
		_, ended := m.endOf(id, None)
		return !ended
	}
	i := m.index.get(id)
	return i != 0 && m.tasks.at(i).flags&flagFromSchedule != 0 && m.tasks.at(i).state != DeadLetter
}

// supersede cancels a task in favor of a later tick of its schedule, and marks its workflow or
// batch as cancelled.
func (m *Machine) supersede(i slot, r *record) {
	s := m.schedules.byName[m.coldOf(r).tick.schedule]
	if at, follows := m.runOf(s, r); follows {
		switch id := s.live[at]; m.groupOf(id) {
		case WorkflowGroup:
			m.workflows.byID[id].cancelled = true
			m.touchWorkflow(m.workflows.byID[id])
		case BatchGroup:
			m.batches.byID[id].cancelled = true
			m.touchBatch(m.batches.byID[id])
		}
	}
	m.toFinished(i, r, Cancelled, ReasonSuperseded, nil)
}
