package task

import "slices"

// GroupKind is how the tasks of a tick belong together.
type GroupKind uint8

// The kinds. Their numbers are part of the formats.
const (
	// NoGroup is that of a tick that makes one task.
	NoGroup GroupKind = iota
	// WorkflowGroup depend on each other. The workflow's ID is that of its first task.
	WorkflowGroup
	// BatchGroup are counted together, in a batch that is closed at once.
	BatchGroup

	groupKinds
)

// TaskGroup is the template of what a tick makes, all or nothing, where that isn't one task.
type TaskGroup struct {
	Kind      GroupKind
	Name      string
	Tasks     []NewTask               // as EnqueueGraph has them; those of a batch have no edges
	Callbacks [callbackKinds]*NewTask // of a batch, as CreateBatch has them
}

const (
	// MaxScheduleGroupLive is how many tasks the workflows and batches of a schedule that haven't ended may have together.
	MaxScheduleGroupLive = 2 * MaxGraphTasks
	// MaxBackfillTasks is how many tasks one command may backfill in workflows or batches.
	MaxBackfillTasks = 10_000
)

func (g *TaskGroup) append(b []byte) []byte {
	b = appendUint(appendBytes(append(b, byte(g.Kind)), g.Name), uint64(len(g.Tasks)))
	for i := range g.Tasks {
		b = g.Tasks[i].append(b)
	}
	if g.Kind == BatchGroup {
		for _, t := range g.Callbacks {
			if b = appendBool(b, t != nil); t != nil {
				b = t.append(b)
			}
		}
	}
	return b
}

func (g *TaskGroup) read(r *reader) {
	if g.Kind = GroupKind(r.byteMax(byte(groupKinds - 1))); g.Kind == NoGroup {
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

// valid checks what the machine relies on.
func (g *TaskGroup) valid() bool {
	if len(g.Tasks) == 0 || len(g.Tasks) > MaxGraphTasks || g.Kind == NoGroup || g.Kind >= groupKinds {
		return false
	}
	for i := range g.Tasks {
		t := &g.Tasks[i]
		outside := func(e Edge) bool { return e.Parent != 0 || e.Member == 0 || int(e.Member) > i }
		if !t.isTemplate() || t.Batch != 0 || t.UniqueMode == UniqueDebounce || slices.ContainsFunc(t.Edges, outside) || g.Kind == BatchGroup && len(t.Edges) > 0 {
			return false
		}
	}
	size := 0
	for _, t := range g.Callbacks {
		if t != nil {
			size += len(t.append(nil))
			if !t.isTemplate() || !t.canCallBack() || len(t.Edges) > 0 {
				return false
			}
		}
	}
	return size <= MaxBatchCallbackBytes && (size == 0 || g.Kind == BatchGroup)
}

// isTemplate reports whether a task can be made again and again.
func (t *NewTask) isTemplate() bool {
	return len(t.Payload) <= maxPayload && t.RunAt == 0 && t.RetryOf == 0 && len(t.DependsOn) == 0 && len(t.ParentsDone) == 0
}

// group decodes the template of a schedule that makes several tasks. It aliases it.
func (s *schedule) group() *TaskGroup {
	r := reader{b: s.template}
	g := &TaskGroup{}
	if g.read(&r); r.done() != nil {
		panic("task: a schedule's template in memory doesn't decode")
	}
	return g
}

// groupAt is what a tick asks for.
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

// makeGroup makes the workflow or batch of a tick, all of it or nothing.
//
// Invariant: the IDs of a batch's tasks follow that of the batch, as those of a workflow's tasks begin with the workflow's.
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
	tick := tickRef{schedule: s.name, nominal: o.nominal}
	if g.Kind == WorkflowGroup {
		return Item{ID: m.acceptGraph(g.Name, g.Tasks, tick).Items[0].ID, Other: uint64(WorkflowGroup)}
	}
	res := m.createBatch(&CreateBatch{Name: g.Name, Callbacks: g.Callbacks, Owner: &BatchOwner{Queues: distinctQueues(g.Tasks)}})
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
	m.shutBatch(m.batches.byID[id])
	return Item{ID: id, Other: uint64(BatchGroup)}
}

// refusalOf says why no task of a graph was made.
func refusalOf(r Result) Item {
	if len(r.Items) == 0 {
		return Item{Code: r.Code}
	}
	return Item{ID: r.Items[0].ID, Code: r.Code}
}

// takesGroup reports whether a tick's workflow or batch would be made if the schedule's tasks had ended.
func (m *Machine) takesGroup(s *schedule, o occurrence) bool {
	check := newGraphCheck()
	check.leaving = s
	for _, i := range m.liveTasks(s) {
		r := m.tasks.at(i)
		l := check.fresh[m.queueOf(r).name]
		check.fresh[m.queueOf(r).name] = load{l.tasks - 1, l.bytes - uint64(r.payloadLen)}
	}
	return m.checkGraph(&check, s.groupAt(o).Tasks).Code == OK
}

// groupOf is what an ID stands for that a schedule follows, or a tick has made.
func (m *Machine) groupOf(id ID) GroupKind {
	switch {
	case m.workflows.byID[id] != nil:
		return WorkflowGroup
	case m.batches.byID[id] != nil:
		return BatchGroup
	}
	return NoGroup
}

// membersOf is how many tasks an ID stands for.
func (m *Machine) membersOf(id ID) int {
	switch m.groupOf(id) {
	case WorkflowGroup:
		return int(m.workflows.byID[id].members)
	case BatchGroup:
		return int(m.batches.byID[id].counts.Total())
	}
	return 1
}

// countLive is how many tasks a schedule has made with what hasn't ended.
func (m *Machine) countLive(s *schedule) (n int) {
	for _, id := range s.live {
		n += m.membersOf(id)
	}
	return n
}

// liveTasks are the tasks of a schedule that haven't ended: of a workflow or batch the last ones first, so that none starts, or dies, because
// the one before it was cancelled.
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

// runOf finds that by which a schedule follows a task: the task itself, or its workflow or batch.
func (m *Machine) runOf(s *schedule, r *record) (at int, follows bool) {
	id, _ := m.membership(r)
	if id == 0 {
		if at, follows = slices.BinarySearch(s.live, r.id); follows {
			return at, m.groupOf(r.id) == NoGroup
		}
		id = m.batchOf(r)
	}
	return slices.BinarySearch(s.live, id)
}

// isLive reports whether a task hasn't ended, and is a schedule's.
func (m *Machine) isLive(s *schedule, id ID) bool {
	i := m.index.get(id)
	if i == 0 || m.tasks.at(i).state == DeadLetter {
		return false
	}
	_, follows := m.runOf(s, m.tasks.at(i))
	return follows
}

// endOf reports whether what a schedule follows has ended, and how, when a task of it has come to a state.
func (m *Machine) endOf(id ID, to State) (as State, ended bool) {
	counts, cancelled := Counts{}, false
	switch m.groupOf(id) {
	case NoGroup:
		return to, true
	case WorkflowGroup:
		w := m.workflows.byID[id]
		counts, cancelled = w.counts, w.cancelled
	case BatchGroup:
		b := m.batches.byID[id]
		counts, cancelled = b.counts, b.cancelled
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

// isRun reports whether a schedule may follow an ID: it stands for tasks that haven't ended.
func (m *Machine) isRun(id ID) bool {
	if m.groupOf(id) != NoGroup {
		_, ended := m.endOf(id, None)
		return !ended
	}
	i := m.index.get(id)
	return i != 0 && m.tasks.at(i).flags&flagScheduled != 0 && m.tasks.at(i).state != DeadLetter
}

// supersede cancels a task because of a later tick of its schedule, and notes it of its workflow or batch.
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
