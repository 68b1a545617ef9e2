package task

// This file adds pending tasks to the ready tree (ready_tree.go) and removes them from it. The tree
// groups a queue's tasks into classes by kind, priority and risk, each class into shares by fair
// key, and each share into lanes by singleton key. A lane is a doubly linked list of tasks, sorted by
// record.order.
//
// A node exists only while it has tasks: link creates the nodes that a task needs, and unlink drops
// those that become empty. Both then bring the counts and heap positions of the lane's ancestors up
// to date.
//
// A task's risk classifies it by its worker deaths and lost leases. Above the classes, a stage
// groups the tasks that require the same worker labels, are reserved for the same session, and
// agree in whether they have begun (begun_first.go). A node is open if a task below it may be
// leased, and only open nodes are in their parent's heap. Nodes refer to each other by number.

// priorities is the number of priority levels. They range from 0 to 9, and 9 is leased first.
const priorities = 10

// link inserts a task into its lane.
//
// Invariant: the orders of a lane's tasks ascend. Insertion takes constant time because a new order
// is below or above all earlier ones, and a state file's tasks are linked by ascending order. There
// are two exceptions:
//   - setPriority inserts between two tasks in the lane of a singleton key.
//   - A task with a heldOrder or an undone lease is inserted among the other returned tasks at the
//     front, which are about as few as the workers hold at once.
func (m *Machine) link(slot slot, rec *record) {
	session := m.reserve(rec)
	m.linkFor(slot, rec, session)
}

// linkFor inserts a task into a lane that is reserved for session, or into an unreserved lane if
// session is 0.
func (m *Machine) linkFor(slot slot, rec *record, session uint64) {
	queue := m.queueOf(rec)
	keys := m.keysOf(rec)
	fairKey := m.fairKeyOf(queue, keys)
	m.addPending(queue, fairKey)

	singleton := m.singletonFor(queue, keys.singleton)
	lane := m.laneFor(queue, fairKey, singleton, session, rec)
	share := m.tree.At(m.tree.At(lane).parent)
	m.tree.countInShare(queue, fairKey, share, +1)
	m.enterLane(slot, rec, lane)
	m.keepOrder(singleton, rec, +1)
}

// enterLane inserts a task into the list of a lane, at the position that its order requires.
func (m *Machine) enterLane(slot slot, rec *record, number uint32) {
	lane := m.tree.At(number)
	counted := m.tree.contribution(number)
	lane.count++
	rec.owner = number
	rec.next = 0
	rec.prev = 0

	switch {
	case lane.head == 0: // as the only task
		lane.head = slot
		lane.tail = slot
	case rec.order < m.tasks.At(lane.head).order: // at the front
		rec.next = lane.head
		m.tasks.At(lane.head).prev = slot
		lane.head = slot
	case rec.order < m.tasks.At(lane.tail).order: // between two tasks
		rec.next = m.successor(number, rec.order)
		m.lastInserted = slot
		rec.prev = m.tasks.At(rec.next).prev
		m.tasks.At(rec.prev).next = slot
		m.tasks.At(rec.next).prev = slot
	default: // at the back, which changes no heap position
		rec.prev = lane.tail
		m.tasks.At(lane.tail).next = slot
		lane.tail = slot
		m.tree.countAppended(number, m.stages.all)
		return
	}
	m.updateNode(number, counted)
}

// successor returns the lane's first task with a higher order than the given one, which must lie
// between the orders of the lane's head and tail. It searches from both ends.
func (m *Machine) successor(lane uint32, order int64) slot {
	node := m.tree.At(lane)
	front := node.head
	back := node.tail

	// A worker returns its tasks in order, so the search skips to the last insertion if it can.
	hint := m.tasks.At(m.lastInserted)
	if hint.state == Pending && hint.owner == lane && hint.order < order {
		front = m.lastInserted
	}

	for {
		if m.tasks.At(front).order > order {
			return front
		}
		if rec := m.tasks.At(back); rec.order < order {
			return rec.next
		}
		front = m.tasks.At(front).next
		back = m.tasks.At(back).prev
	}
}

// unlink removes a task from its lane, and drops the nodes that become empty.
func (m *Machine) unlink(rec *record) {
	number := rec.owner
	lane := m.tree.At(number)
	counted := m.tree.contribution(number)
	lane.count--

	if rec.next != 0 {
		m.tasks.At(rec.next).prev = rec.prev
	} else {
		lane.tail = rec.prev
	}
	if rec.prev != 0 {
		m.tasks.At(rec.prev).next = rec.next
	} else {
		lane.head = rec.next
	}
	rec.owner = 0
	rec.next = 0
	rec.prev = 0

	// The nodes lead to the keys, so the keys are looked up before dropLane releases the nodes.
	queue := m.queueOf(rec)
	share := m.tree.At(lane.parent)
	fairKey := m.fairKeys.Get(share.key)
	singleton := m.singletons.of(lane)

	m.tree.countInShare(queue, fairKey, share, -1)
	m.updateNode(number, counted)
	if lane.count == 0 {
		m.dropLane(queue, number)
	}
	m.keepOrder(singleton, rec, -1)
	m.removePending(queue, fairKey)
}

// laneFor returns the lane for a task, creating the lane, share and class if necessary. For a task
// without a singleton key, singleton is nil, and the lane is cached in the task's dispatch keys.
func (m *Machine) laneFor(
	queue *queue, fairKey *fairKey, singleton *singleton, session uint64, rec *record,
) uint32 {
	keys := m.keysOf(rec)
	if singleton == nil && m.isLaneFor(keys.lane, queue, fairKey, session, rec) {
		return keys.lane
	}

	class := m.readyClassFor(queue, session, rec)
	share := m.tree.child(class, fairKey.number)
	if share == 0 {
		share = m.tree.addParent(node{
			parent: class,
			key:    fairKey.number,
			index:  uint32(len(fairKey.shares)),
		})
		fairKey.shares = append(fairKey.shares, share)
		m.tree.addChild(class, share)
	}

	laneKey := singleton.laneKey(rec)
	lane := m.tree.child(share, laneKey)
	if lane == 0 {
		lane = m.tree.Add(node{parent: share, key: laneKey})
		if singleton != nil {
			m.tree.At(lane).index = uint32(len(singleton.lanes))
			singleton.lanes = append(singleton.lanes, lane)
		}
		m.tree.addChild(share, lane)
	}

	if singleton == nil {
		keys.lane = lane
	}
	return lane
}

// readyClassFor returns the class for a task, creating the class and its stage if necessary.
func (m *Machine) readyClassFor(queue *queue, session uint64, rec *record) uint32 {
	keys := m.keysOf(rec)
	stage := m.stageFor(queue, stageKey{keys.requirement, isBegun(rec.order), session}, keys.require)
	shape := m.tasks.shape(rec)
	key := classKey{
		queue:    queue.number,
		kind:     shape.kind,
		stage:    stage.number,
		risk:     m.tasks.riskOf(rec),
		priority: shape.priority,
	}
	if class, ok := m.tree.classes[key]; ok {
		return class
	}

	// A class has no list of tasks, so head and tail hold its queue and its index in queue.classes.
	class := m.tree.addParent(node{
		head:     queue.number,
		tail:     uint32(len(queue.classes)),
		key:      key.stage,
		index:    key.kind,
		risk:     key.risk,
		priority: key.priority,
	})
	m.tree.At(class).held = queue.isKindHeld(m, key.kind)
	m.tree.At(class).paused = queue.isKindPaused(m, key.kind)

	m.tree.classes[key] = class
	stage.classes++
	queue.classes = append(queue.classes, class)
	m.patterns.pending.add(queue.number)
	return class
}

// classKeyIn returns the key in tree.classes of a class of the given queue.
func (n *node) classKeyIn(queue *queue) classKey {
	return classKey{
		queue:    queue.number,
		kind:     n.index,
		stage:    n.key,
		risk:     n.risk,
		priority: n.priority,
	}
}

// isLaneFor validates a cached lane number for a task without a singleton key. The node may have
// been reused since it was cached.
func (m *Machine) isLaneFor(
	lane uint32, queue *queue, fairKey *fairKey, session uint64, rec *record,
) bool {
	node := m.tree.At(lane)
	share := m.tree.At(node.parent)
	isLane := share.parent != 0 && node.children == nil
	hasSingletonKey := node.key != 0
	if !isLane || hasSingletonKey {
		return false
	}

	class := m.tree.At(share.parent)
	shape := m.tasks.shape(rec)
	inClass := class.head == queue.number &&
		class.index == shape.kind &&
		class.priority == shape.priority &&
		class.risk == m.tasks.riskOf(rec)
	if !inClass || share.key != fairKey.number {
		return false
	}

	requirement := m.dispatchKeys.At(shape.keys).requirement
	return m.stages.all[class.key].key == stageKey{requirement, isBegun(rec.order), session}
}

// dropLane removes an empty lane, and also its share and class if they become empty.
func (m *Machine) dropLane(queue *queue, lane uint32) {
	tree := &m.tree
	share := tree.At(lane).parent
	class := tree.At(share).parent

	if singleton := m.singletons.of(tree.At(lane)); singleton != nil {
		tree.removeFromList(&singleton.lanes, lane)
		m.dropSingleton(singleton)
	}
	lanesLeft := tree.removeChild(share, lane)
	tree.release(lane)
	if lanesLeft > 0 {
		return
	}

	fairKey := m.fairKeys.Get(tree.At(share).key)
	tree.removeFromList(&fairKey.shares, share)
	sharesLeft := tree.removeChild(class, share)
	tree.release(share)
	if sharesLeft == 0 {
		m.dropReadyClass(queue, class)
	}
}

// dropReadyClass removes an empty class, and also its stage if that becomes empty.
func (m *Machine) dropReadyClass(queue *queue, number uint32) {
	tree := &m.tree
	class := *tree.At(number)
	delete(tree.classes, class.classKeyIn(queue))

	// The queue's last class fills the gap. The tail of a class is its index in queue.classes.
	last := len(queue.classes) - 1
	moved := queue.classes[last]
	queue.classes[class.tail] = moved
	tree.At(moved).tail = class.tail
	queue.classes = queue.classes[:last]
	if len(queue.classes) == 0 {
		m.patterns.pending.remove(queue.number)
	}

	m.leaveStage(queue, m.stages.all[class.key])
	tree.release(number)
}

// updateNode updates the heap positions and counts of a node and its ancestors, after the node's
// tasks or eligibility changed. counted is the number of tasks that the parent counted for this
// node before the change.
func (m *Machine) updateNode(number uint32, counted uint32) {
	tree := &m.tree
	for {
		node := tree.At(number)
		open := m.refresh(node)
		if node.parent == 0 { // a class, whose heap is in its stage
			stage := m.stages.all[node.key]
			stage.arrange(tree, number, open)
			stage.ready[node.risk] += uint64(tree.contribution(number)) - uint64(counted)
			return
		}

		parent := node.parent
		tree.arrange(&tree.At(parent).children.heap, number, open)
		parentCounted := tree.contribution(parent)
		tree.At(parent).count += tree.contribution(number) - counted

		number = parent
		counted = parentCounted
	}
}

// refresh recomputes a node's sort key from its first child or task, and reports whether the node
// is open.
func (m *Machine) refresh(node *node) bool {
	if node.children == nil { // a lane
		if node.head == 0 {
			return false
		}
		node.order = m.tasks.At(node.head).order
		singleton := m.singletons.of(node)
		return singleton == nil || singleton.admits(node)
	}
	if len(node.children.heap) == 0 {
		return false
	}

	first := m.tree.At(node.children.heap[0])
	node.order = first.order
	if node.parent == 0 { // a class
		node.load = first.load
		node.reading = first.reading
		node.turn = first.turn
		return !node.held && !node.paused
	}

	// A share is ordered by its fair key.
	fairKey := m.fairKeys.Get(node.key)
	node.load = fairKey.load
	node.reading = fairKey.reading
	node.turn = fairKey.turn
	return !fairKey.closed && !fairKey.held
}

// b2i returns 1 for true and 0 for false.
func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}
