package task

import (
	"slices"
	"strings"
)

// EnqueueGraph creates a workflow: either all of its tasks or none. Member edges may refer only to
// earlier tasks, which rules out cycles.
//
// On success, Items[i] = {ID, State}, and the first task's ID is also the workflow's. If a task is
// refused, there is one item: Other is the task's position, starting at 1, and ID is the
// conflicting task, if any. ResolveAgain means that a parent is neither live nor included in the
// command.
type EnqueueGraph struct {
	Name  string
	Tasks []NewTask
}

// CancelWorkflow has the following Ticks cancel a workflow's unfinished tasks: Items[0] = {ID,
// Other: their number}. Dead letters are kept.
type CancelWorkflow struct{ ID ID }

func (c *EnqueueGraph) encode(b []byte) []byte {
	b = appendBytes(b, c.Name)
	b = appendUint(b, uint64(len(c.Tasks)))
	for i := range c.Tasks {
		b = c.Tasks[i].append(b)
	}
	return b
}

func (c *EnqueueGraph) decode(r *reader) {
	c.Name = r.string()
	c.Tasks = make([]NewTask, r.uintMax(uint64(len(r.b)/minNewTask)))
	for i := range c.Tasks {
		c.Tasks[i].read(r)
	}
}

func (c *CancelWorkflow) encode(b []byte) []byte { return appendUint(b, uint64(c.ID)) }
func (c *CancelWorkflow) decode(r *reader)       { c.ID = ID(r.uint()) }

func (*EnqueueGraph) opcode() opcode      { return opEnqueueGraph }
func (c *EnqueueGraph) level() uint32     { return max(LevelFeatures, levelOf(c.Tasks)) }
func (c *EnqueueGraph) creates() creation { return creation{tasks: len(c.Tasks)} }

func (c *EnqueueGraph) needs(w *needWalk) {
	for i := range c.Tasks {
		w.yield(w.newTask(&c.Tasks[i]))
	}
}

// apply validates all tasks before it creates any.
func (c *EnqueueGraph) apply(m *Machine) Result {
	if len(c.Tasks) == 0 || len(c.Tasks) > MaxGraphTasks {
		return Result{Code: Invalid}
	}
	if m.workflowsFull() {
		return Result{Code: TooManyWorkflows}
	}
	g := newGraphCheck()
	if res := m.checkGraph(&g, c.Tasks); res.Code != OK {
		return res
	}
	return m.acceptGraph(c.Name, c.Tasks, tickRef{})
}

// checkGraph returns a refusal unless all tasks can be accepted together.
func (m *Machine) checkGraph(g *graphCheck, tasks []NewTask) Result {
	for i := range tasks {
		if it := m.checkMember(g, tasks, i); it.Code == ResolveAgain {
			return Result{Code: ResolveAgain}
		} else if it.Code != OK {
			it.Other = uint64(i + 1)
			return Result{Code: it.Code, Items: []Item{it}}
		}
	}
	for _, v := range g.victims { // no task may depend on a task that the graph replaces
		if slices.Contains(g.parents, v.ID) {
			return Result{Code: DependencyFailed, Items: []Item{v}}
		}
	}
	return Result{}
}

// graphCheck accumulates the requirements of a graph's tasks during validation.
type graphCheck struct {
	queues  map[string]struct{} // queues to create
	planned newQueues
	keys    map[queueNameKey]struct{}
	parents []ID // parents outside the graph
	victims []Item
	added   map[string]quotaUsage // additional quota usage by queue
	ending  *schedule             // schedule whose live tasks are treated as ended; may be nil
}

func newGraphCheck() graphCheck {
	return graphCheck{queues: map[string]struct{}{}, planned: newQueues{}, keys: map[queueNameKey]struct{}{}, added: map[string]quotaUsage{}}
}

// quotaUsage is an amount of a queue's quota.
type quotaUsage struct{ tasks, bytes uint64 }

type queueNameKey struct{ queue, key string }

// checkMember predicts whether accept would refuse tasks[i] after the preceding tasks were created.
func (m *Machine) checkMember(g *graphCheck, tasks []NewTask, i int) Item {
	t := &tasks[i]
	if len(t.Payload) > maxPayload {
		return Item{Code: Invalid}
	}
	q := m.queueNames[t.Queue]
	if q == nil {
		if _, planned := g.queues[t.Queue]; !planned && !m.admitsQueue(t.Queue, g.planned) {
			return Item{Code: QuotaExceeded}
		}
		g.queues[t.Queue] = struct{}{}
		spared := func(name string) bool {
			return slices.ContainsFunc(tasks, func(t NewTask) bool { return t.Queue == name })
		}
		if !m.evictForQueues(len(g.queues), spared) {
			return Item{Code: TooManyQueues}
		}
	} else if q.mode == QueueDraining {
		return Item{Code: Draining}
	}
	if code := m.admitToBatch(t); code != OK {
		return Item{Code: code}
	}
	if t.UniqueMode == UniqueDebounce { // a debounced task might update an existing task instead of creating a member
		return Item{Code: Invalid}
	}
	if m.level < levelQuotaAfterReplace && !g.admits(q, t, nil) {
		return Item{Code: QueueFull}
	}
	outside := *t
	outside.Edges = nil
	for _, e := range t.Edges {
		if e.Member == 0 {
			outside.Edges = append(outside.Edges, e)
		} else if int(e.Member) > i || e.Parent != 0 {
			return Item{Code: Invalid}
		}
	}
	deps, code := m.resolveParents(&outside)
	if code != OK {
		return Item{Code: code}
	}
	g.parents = append(g.parents, deps.waits...)
	refusal, replaced := m.checkMemberKey(g, q, t, i)
	if refusal.Code == OK && m.level >= levelQuotaAfterReplace && !g.admits(q, t, replaced) {
		return Item{Code: QueueFull}
	}
	return refusal
}

// checkMemberKey checks that a task of a graph can take its unique key. It also returns the task
// that would be replaced, or nil.
func (m *Machine) checkMemberKey(g *graphCheck, q *queue, t *NewTask, i int) (Item, *record) {
	if t.UniqueKey == "" {
		return Item{}, nil
	}
	name := queueNameKey{t.Queue, t.UniqueKey}
	if _, twice := g.keys[name]; twice {
		return Item{Code: UniqueTaken}, nil
	}
	g.keys[name] = struct{}{}
	if q == nil {
		return Item{}, nil
	}
	key := makeUniqueKey(q.number, t.UniqueKey)
	m.sweepHolder(key, g.parents)
	resp, victim, free := m.claim(key, t.UniqueMode)
	if e := m.unique[key]; g.ending != nil && m.isLive(g.ending, e.holder) {
		resp, victim, free = m.claimOf(e, true, t.UniqueMode)
	}
	if !free {
		return Item{ID: resp.ID, Code: UniqueTaken}, nil
	}
	if victim == 0 {
		return Item{}, nil
	}
	r := m.tasks.at(victim)
	g.victims = append(g.victims, Item{ID: r.id, Other: uint64(i + 1), Code: DependencyFailed})
	return Item{}, r
}

// admits counts t against the quota of q, and reports whether t fits once the graph's preceding
// tasks are added and the task that t replaces is removed. q is nil if the queue does not exist
// yet.
func (g *graphCheck) admits(q *queue, t *NewTask, replaced *record) bool {
	l := g.added[t.Queue]
	if replaced != nil { // any underflow cancels out when the queue's usage is added
		l.tasks--
		l.bytes -= uint64(replaced.payloadLen)
	}
	g.added[t.Queue] = quotaUsage{l.tasks + 1, l.bytes + uint64(len(t.Payload))}
	return q == nil || q.admitsMore(l, len(t.Payload))
}

func (m *Machine) acceptGraph(name string, tasks []NewTask, tick tickRef) Result {
	w := &workflow{id: m.nextID, name: strings.Clone(name), members: uint32(len(tasks)), created: m.now}
	if m.level >= levelWorkflowQueues {
		w.queues = distinctQueues(tasks)
	}
	m.workflows.add(w)
	items := make([]Item, len(tasks))
	for i := range tasks {
		t := tasks[i]
		t.Edges = slices.Clone(t.Edges)
		for j, e := range t.Edges {
			if e.Member != 0 {
				t.Edges[j] = Edge{Parent: w.id + ID(e.Member) - 1, When: e.When}
			}
		}
		items[i] = m.acceptFor(&t, source{workflow: w, tick: tick})
		if items[i].Code != OK {
			panic("task: a graph that was checked is refused")
		}
	}
	return Result{Items: items}
}

// distinctQueues returns sorted copies of the tasks' queue names.
func distinctQueues(tasks []NewTask) (names []string) {
	for i := range tasks {
		if at, found := slices.BinarySearch(names, tasks[i].Queue); !found {
			names = slices.Insert(names, at, strings.Clone(tasks[i].Queue))
		}
	}
	return names
}
