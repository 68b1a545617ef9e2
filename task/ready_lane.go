package task

// priorities is the number of priority levels. They range from 0 to 9, and 9 is leased first.
const priorities = 10

// link inserts a task into its lane.
//
// Invariant: the orders of a lane's tasks ascend. Insertion takes constant time because a new order
// is below or above all earlier ones, and a state file's tasks are linked by ascending order. There
// are two exceptions. setPriority inserts between two tasks in the lane of a singleton key. A task
// with a heldOrder or an undone lease is inserted among the other returned tasks at the front,
// which are about as few as the workers hold at once.
func (m *Machine) link(s slot, r *record) { m.linkFor(s, r, m.reserve(r)) }

// linkFor inserts a task into a lane that is reserved for session, or into an unreserved lane if
// session is 0.
func (m *Machine) linkFor(s slot, r *record, session uint64) {
	q := m.queueOf(r)
	f := m.keysOf(r)
	t := m.fairKeyOf(q, f)
	m.addPending(q, t)
	g := m.singletonFor(q, f.singleton)
	lane := m.laneFor(q, t, g, session, r)
	m.tree.countInShare(q, t, m.tree.at(m.tree.at(lane).parent), +1)
	m.enterLane(s, r, lane)
	m.keepOrder(g, r, +1)
}

func (m *Machine) enterLane(s slot, r *record, n uint32) {
	l := m.tree.at(n)
	was := m.tree.contribution(n)
	l.count++
	r.owner = n
	r.next = 0
	r.prev = 0
	switch {
	case l.head == 0:
		l.head = s
		l.tail = s
	case r.order < m.tasks.at(l.head).order:
		r.next = l.head
		m.tasks.at(l.head).prev = s
		l.head = s
	case r.order < m.tasks.at(l.tail).order:
		r.next = m.successor(n, r.order)
		m.lastInserted = s
		r.prev = m.tasks.at(r.next).prev
		m.tasks.at(r.prev).next = s
		m.tasks.at(r.next).prev = s
	default:
		r.prev = l.tail
		m.tasks.at(l.tail).next = s
		l.tail = s
		m.tree.countAppended(n, m.stages.all)
		return
	}
	m.updateNode(n, was)
}

// successor returns the lane's first task with a higher order than the given one, which must lie
// between the orders of the lane's head and tail. It searches from both ends. A worker returns its
// tasks in order, so it skips to the last insertion if it can.
func (m *Machine) successor(lane uint32, order int64) slot {
	l := m.tree.at(lane)
	from := l.head
	if hint := m.tasks.at(m.lastInserted); hint.state == Pending && hint.owner == lane && hint.order < order {
		from = m.lastInserted
	}
	for front, back := from, l.tail; ; front, back = m.tasks.at(front).next, m.tasks.at(back).prev {
		if m.tasks.at(front).order > order {
			return front
		}
		if r := m.tasks.at(back); r.order < order {
			return r.next
		}
	}
}

// unlink removes a task from its lane, and drops the nodes that become empty.
func (m *Machine) unlink(r *record) {
	n := r.owner
	l := m.tree.at(n)
	was := m.tree.contribution(n)
	l.count--
	if r.next != 0 {
		m.tasks.at(r.next).prev = r.prev
	} else {
		l.tail = r.prev
	}
	if r.prev != 0 {
		m.tasks.at(r.prev).next = r.next
	} else {
		l.head = r.next
	}
	r.owner = 0
	r.next = 0
	r.prev = 0
	q := m.queueOf(r)
	share := m.tree.at(l.parent)
	t := m.fairKeys.get(share.key)
	g := m.singletons.of(l)
	m.tree.countInShare(q, t, share, -1)
	m.updateNode(n, was)
	if l.count == 0 {
		m.dropLane(q, n)
	}
	m.keepOrder(g, r, -1)
	m.removePending(q, t)
}

// laneFor returns the lane for a task, creating the lane, share and class if necessary.
func (m *Machine) laneFor(q *queue, t *fairKey, g *singleton, session uint64, r *record) uint32 {
	f := m.keysOf(r)
	if g == nil && m.isLaneFor(f.lane, q, t, session, r) {
		return f.lane
	}
	st := m.stageFor(q, stageKey{f.requirement, isBegun(r.order), session}, f.require)
	shape := m.tasks.shape(r)
	key := classKey{queue: q.number, kind: shape.kind, stage: st.number, risk: m.tasks.riskOf(r), priority: shape.priority}
	class, ok := m.tree.classes[key]
	if !ok {
		class = m.tree.addParent(node{head: q.number, key: key.stage, index: key.kind, risk: key.risk, priority: key.priority})
		m.tree.at(class).held = q.isKindHeld(m, key.kind)
		m.tree.at(class).paused = q.isKindPaused(m, key.kind)
		m.tree.classes[key] = class
		st.classes++
		m.tree.at(class).tail = slot(len(q.classes))
		q.classes = append(q.classes, class)
		m.patterns.pending.add(q.number)
	}
	share := m.tree.child(class, t.number)
	if share == 0 {
		share = m.tree.addParent(node{parent: class, key: t.number, index: uint32(len(t.shares))})
		t.shares = append(t.shares, share)
		m.tree.addChild(class, share)
	}
	own := g.laneKey(r)
	lane := m.tree.child(share, own)
	if lane == 0 {
		lane = m.tree.add(node{parent: share, key: own})
		if g != nil {
			m.tree.at(lane).index = uint32(len(g.lanes))
			g.lanes = append(g.lanes, lane)
		}
		m.tree.addChild(share, lane)
	}
	if g == nil {
		f.lane = lane
	}
	return lane
}

// isLaneFor validates a cached lane number for a task without a singleton key. The node may have
// been reused since it was cached.
func (m *Machine) isLaneFor(lane uint32, q *queue, t *fairKey, session uint64, r *record) bool {
	l := m.tree.at(lane)
	share := m.tree.at(l.parent)
	if share.parent == 0 || l.children != nil || l.key != 0 {
		return false
	}
	n := m.tree.at(share.parent)
	shape := m.tasks.shape(r)
	return n.head == q.number && n.index == shape.kind && n.priority == shape.priority && n.risk == m.tasks.riskOf(r) && share.key == t.number &&
		m.stages.all[n.key].key == stageKey{m.dispatchKeys.at(shape.keys).requirement, isBegun(r.order), session}
}

// dropLane removes an empty lane, and also its share and class if they become empty.
func (m *Machine) dropLane(q *queue, lane uint32) {
	tr := &m.tree
	share := tr.at(lane).parent
	class := tr.at(share).parent
	if g := m.singletons.of(tr.at(lane)); g != nil {
		tr.removeFromList(&g.lanes, lane)
		m.dropSingleton(g)
	}
	left := tr.removeChild(share, lane)
	tr.release(lane)
	if left > 0 {
		return
	}
	tr.removeFromList(&m.fairKeys.get(tr.at(share).key).shares, share)
	left = tr.removeChild(class, share)
	tr.release(share)
	if left > 0 {
		return
	}
	n := *tr.at(class)
	delete(tr.classes, classKey{queue: q.number, kind: n.index, stage: n.key, risk: n.risk, priority: n.priority})
	last := len(q.classes) - 1
	q.classes[n.tail] = q.classes[last]
	tr.at(q.classes[n.tail]).tail = n.tail
	q.classes = q.classes[:last]
	if last == 0 {
		m.patterns.pending.remove(q.number)
	}
	m.leaveStage(q, m.stages.all[n.key])
	tr.release(class)
}

// updateNode updates the heap positions and counts of node i and its ancestors, after the node's
// tasks or eligibility changed. The second argument is the number of tasks that the parent counted
// for this node before the change.
func (m *Machine) updateNode(i uint32, was uint32) {
	tr := &m.tree
	for {
		n := tr.at(i)
		open := m.refresh(n)
		if n.parent == 0 {
			s := m.stages.all[n.key]
			s.arrange(tr, i, open)
			s.ready[n.risk] += uint64(tr.contribution(i)) - uint64(was)
			return
		}
		tr.arrange(&tr.at(n.parent).children.heap, i, open)
		parent := n.parent
		before := tr.contribution(parent)
		tr.at(parent).count += tr.contribution(i) - was
		i = parent
		was = before
	}
}

// refresh recomputes a node's sort key from its first child or task, and reports whether the node
// is open.
func (m *Machine) refresh(n *node) bool {
	switch {
	case n.children == nil:
		if n.head == 0 {
			return false
		}
		n.order = m.tasks.at(n.head).order
		g := m.singletons.of(n)
		return g == nil || g.admits(n)
	case len(n.children.heap) == 0:
		return false
	}
	first := m.tree.at(n.children.heap[0])
	n.load = first.load
	n.reading = first.reading
	n.turn = first.turn
	n.order = first.order
	if n.parent == 0 {
		return !n.held && !n.paused
	}
	t := m.fairKeys.get(n.key)
	n.load = t.load
	n.reading = t.reading
	n.turn = t.turn
	return !t.closed && !t.held
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}
