package task

import "slices"

// resolvedParents is the result of resolving a new task's dependencies.
type resolvedParents struct {
	parents   []Edge // distinct edges to store with the task
	waits     []ID   // parents that have not ended
	notNeeded ID     // a completed parent whose failure the task requires, or 0
}

// resolveParents resolves a new task's dependencies against the current state.
func (m *Machine) resolveParents(t *NewTask) (l resolvedParents, code Code) {
	if len(t.DependsOn) == 0 && len(t.Edges) == 0 {
		return l, OK
	}
	for _, id := range t.DependsOn {
		if code := m.resolveParent(&l, t, Edge{Parent: id}); code != OK {
			return l, code
		}
	}
	for _, e := range t.Edges {
		if code := m.resolveParent(&l, t, e); code != OK {
			return l, code
		}
	}
	return l, OK
}

func (m *Machine) resolveParent(l *resolvedParents, t *NewTask, e Edge) Code {
	if e.Member != 0 { // member edges are valid only in a graph
		return Invalid
	}
	s := m.index.get(e.Parent)
	live := s != 0
	ended := !live || m.tasks.at(s).state == DeadLetter
	completed := !live && t.parentCompleted(e.Parent)
	switch {
	case !live && !completed && !t.parentCancelled(e.Parent):
		return ResolveAgain
	case !ended:
		if !slices.Contains(l.waits, e.Parent) {
			l.waits = append(l.waits, e.Parent)
		}
	case e.When.possible(completed):
	case e.When == OnSuccess:
		return DependencyFailed
	case l.notNeeded == 0:
		l.notNeeded = e.Parent
	}
	if m.level >= LevelFeatures || len(t.Edges) > 0 {
		if !slices.ContainsFunc(l.parents, func(p Edge) bool { return p.Parent == e.Parent }) {
			l.parents = append(l.parents, Edge{Parent: e.Parent, When: e.When})
		}
	}
	return OK
}

// parentCompleted reports whether the proposer found a parent completed.
func (t *NewTask) parentCompleted(id ID) bool {
	return slices.Contains(t.ParentsDone, id) ||
		slices.ContainsFunc(t.Ended, func(o ParentOutcome) bool { return o.ID == id && o.State == Completed })
}

func (t *NewTask) parentCancelled(id ID) bool {
	return slices.ContainsFunc(t.Ended, func(o ParentOutcome) bool { return o.ID == id && o.State == Cancelled })
}

// parentOutcome returns the outcome that the proposer found for a finished parent. A parent that is
// not in Ended has completed.
func (t *NewTask) parentOutcome(id ID) ParentOutcome {
	for _, o := range t.Ended {
		if o.ID == id && o.State.Finished() {
			return o
		}
	}
	return ParentOutcome{ID: id, State: Completed}
}

// blockedChildren lists the tasks that are blocked on one parent.
type blockedChildren struct {
	children []ID // ascending; some may no longer be waiting
	waiting  int  // number of children that still wait
}

// cascade is a parent that has ended and whose children have yet to be notified by Ticks.
type cascade struct {
	parent ID
	ok     bool // the parent completed
	below  ID   // children of this rank or higher wait for a later retry of the parent
}

// await registers a blocked task with the parents that it waits for.
func (m *Machine) await(child ID, parents []ID) {
	for _, p := range parents {
		f := m.blockedOn[p]
		if f == nil {
			f = &blockedChildren{}
			m.blockedOn[p] = f
		}
		f.waiting++
		if n := len(f.children); n == 0 || f.children[n-1] < child {
			f.children = append(f.children, child)
		} else if i, there := slices.BinarySearch(f.children, child); !there { // a retried or imported task has an old ID
			f.children = slices.Insert(f.children, i, child)
		}
	}
}

// stopWaiting decrements a parent's count of waiting children.
func (m *Machine) stopWaiting(parent ID) {
	if f := m.blockedOn[parent]; f != nil {
		f.waiting--
		if f.waiting == 0 {
			delete(m.blockedOn, parent)
		}
	}
}

// parentEnded schedules the notification of a parent's children. ok reports whether the parent
// completed.
func (m *Machine) parentEnded(id ID, ok bool) {
	if m.blockedOn[id] != nil {
		m.cascades = append(m.cascades, cascade{id, ok, m.nextID})
	}
}

// cascadeNotNeeded makes the next Tick cancel a new task that requires the failure of a parent that
// has already completed.
func (m *Machine) cascadeNotNeeded(parent ID) {
	if n := len(m.cascades); n > 0 && m.cascades[n-1].parent == parent && m.cascades[n-1].ok {
		m.cascades[n-1].below = m.nextID
		return
	}
	m.cascades = append(m.cascades, cascade{parent, true, m.nextID})
}

// stepCascades notifies children, oldest cascade first, until the budget is used up. A child that
// ends as a result appends its own cascade.
func (m *Machine) stepCascades() {
	for len(m.cascades) > 0 {
		c := m.cascades[0]
		later := 0 // skipped children that wait for a retry of the parent
		for f := m.blockedOn[c.parent]; f != nil && later < len(f.children) && f.children[later] < c.below; f = m.blockedOn[c.parent] {
			s := m.index.get(f.children[later])
			waiting := s != 0 && m.waitsFor(m.tasks.at(s), c.parent)
			if waiting && m.waitsSince(m.tasks.at(s)) >= c.below {
				later++
				continue
			}
			// Stale entries of f.children vanish at a restart, so they must not affect where the
			// Tick stops, or members would diverge.
			if m.budget == 0 && (waiting || m.level < LevelFeatures) {
				return
			}
			f.drop(later)
			if waiting {
				m.budget--
				m.notifyChild(s, m.tasks.at(s), c)
			}
		}
		m.cascades = m.cascades[1:]
	}
}

// waitsFor reports whether r is blocked on parent.
func (m *Machine) waitsFor(r *record, parent ID) bool {
	return r.state == Blocked && slices.Contains(m.coldOf(r).waits, parent)
}

// retriedParents returns the parents that a retried dead letter must wait for: those that are live
// and not dead letters, typically because they were retried too. The other parents are ignored.
func (m *Machine) retriedParents(c *cold) (waits []ID) {
	for _, e := range c.parents {
		if s := m.index.get(e.Parent); s != 0 && m.tasks.at(s).state != DeadLetter {
			waits = append(waits, e.Parent)
		}
	}
	return waits
}

// drop removes children[i] by shifting the preceding elements, which is cheap because i is small.
func (f *blockedChildren) drop(i int) {
	copy(f.children[1:], f.children[:i])
	f.children = f.children[1:]
}

func (m *Machine) notifyChild(s slot, r *record, c cascade) {
	if m.sweep(s, r) {
		return
	}
	cold := m.coldOf(r)
	if when := cold.whenOf(c.parent); !when.possible(c.ok) {
		switch {
		case when == OnFailure:
			m.toFinished(s, r, Cancelled, ReasonNotNeeded, nil)
		case cold.onFailure == ParentFailureCancel:
			m.toFinished(s, r, Cancelled, ReasonDependency, nil)
		default:
			m.toDeadLetter(s, r, ReasonDependency)
		}
		return
	}
	m.touch(s, r)
	cold.waits = slices.DeleteFunc(cold.waits, func(id ID) bool { return id == c.parent })
	m.setCold(r, cold)
	m.stopWaiting(c.parent)
	if len(cold.waits) == 0 {
		m.toBegunAt(s, r, m.tasks.extra(r).at)
	}
}

// whenOf returns the condition of the task's dependency on parent.
func (c *cold) whenOf(parent ID) EdgeWhen {
	for _, e := range c.parents {
		if e.Parent == parent {
			return e.When
		}
	}
	return OnSuccess
}

// maxParentResults limits the total bytes of parent results that a leased task receives.
const maxParentResults = 256 << 10

// EdgeWhen is the outcome of a parent that lets its child run.
type EdgeWhen uint8

// The kinds of edges. Their numbers are part of the on-disk formats.
const (
	// OnSuccess lets the child run when the parent has completed.
	OnSuccess EdgeWhen = iota
	// OnFailure lets the child run when the parent is dead-lettered, cancelled or deleted. If the
	// parent completes, the child is cancelled.
	OnFailure
	// OnAny lets the child run when the parent has ended, with any outcome.
	OnAny

	edgeWhenCount
)

var edgeWhenNames = [edgeWhenCount]string{"success", "failure", "any"}

// String returns the name that users see.
func (w EdgeWhen) String() string {
	if w < edgeWhenCount {
		return edgeWhenNames[w]
	}
	return "invalid"
}

// possible reports whether the condition is satisfied by a parent that has ended.
func (w EdgeWhen) possible(completed bool) bool {
	return w == OnAny || completed == (w == OnSuccess)
}

// Edge is a dependency of a task on another.
type Edge struct {
	Parent ID
	// Member identifies the parent by its position in the same graph, starting at 1. It replaces
	// Parent, whose ID is not yet known.
	Member uint32
	When   EdgeWhen
}

// ParentFailure determines what happens to a task whose parent can no longer complete.
type ParentFailure uint8

// The policies. Their numbers are part of the on-disk formats.
const (
	// ParentFailureDeadLetter makes the task a dead letter.
	ParentFailureDeadLetter ParentFailure = iota
	// ParentFailureCancel cancels the task.
	ParentFailureCancel

	parentFailureCount
)

var parentFailureNames = [parentFailureCount]string{"dead_letter", "cancel"}

// String returns the name that users see.
func (p ParentFailure) String() string {
	if p < parentFailureCount {
		return parentFailureNames[p]
	}
	return "invalid"
}

// ParentOutcome is the final or current state of a task's parent. State is None if the parent was
// deleted.
type ParentOutcome struct {
	ID     ID
	Ref    string // its name in its workflow
	State  State
	Result []byte
	// Omitted means that the result was left out because the parents' results together are too large.
	Omitted bool
	// ResultOnDisk means that Result is nil and must be read from the state file. It is never part
	// of a command.
	ResultOnDisk bool
}

func (o *ParentOutcome) append(b []byte) []byte {
	b = appendUint(b, uint64(o.ID))
	b = append(b, byte(o.State))
	b = appendBytes(b, o.Ref)
	b = appendBytes(b, o.Result)
	return appendBool(b, o.Omitted)
}

func (o *ParentOutcome) read(r *reader) {
	o.ID = ID(r.uint())
	o.State = State(r.byteMax(byte(stateCount - 1)))
	o.Ref = r.string()
	o.Result = r.bytes()
	o.Omitted = r.bool()
}

func appendEdges(b []byte, edges []Edge) []byte {
	b = appendUint(b, uint64(len(edges)))
	for _, e := range edges {
		b = appendUint(b, uint64(e.Parent))
		b = appendUint(b, uint64(e.Member))
		b = append(b, byte(e.When))
	}
	return b
}

func (r *reader) edges() []Edge {
	n := r.count()
	if n == 0 {
		return nil
	}
	edges := make([]Edge, n)
	for i := range edges {
		edges[i] = Edge{
			Parent: ID(r.uint()),
			Member: r.uint32(),
			When:   EdgeWhen(r.byteMax(byte(edgeWhenCount - 1))),
		}
	}
	return edges
}

// usesGraph reports whether t sets any of the fields that appendGraph encodes.
func (t *NewTask) usesGraph() bool {
	return len(t.Edges) > 0 || len(t.Ended) > 0 || t.OnParentFailure != 0 || t.Ref != ""
}

// appendGraph encodes the fields for workflows and conditional dependencies.
func (t *NewTask) appendGraph(b []byte) []byte {
	b = appendBytes(b, t.Ref)
	b = append(b, byte(t.OnParentFailure))
	b = appendEdges(b, t.Edges)
	b = appendUint(b, uint64(len(t.Ended)))
	for i := range t.Ended {
		b = t.Ended[i].append(b)
	}
	return b
}

func (t *NewTask) readGraph(r *reader) {
	t.Ref = r.string()
	t.OnParentFailure = ParentFailure(r.byteMax(byte(parentFailureCount - 1)))
	t.Edges = r.edges()
	if n := r.count(); n > 0 {
		t.Ended = make([]ParentOutcome, n)
		for i := range t.Ended {
			t.Ended[i].read(r)
		}
	}
}
