package task

import (
	"cmp"

	"github.com/rowlock/rowlock/task/internal/container"
)

// This part of Check (check.go) covers the ready tree, which orders the pending tasks for
// dispatch, and the fair keys and singleton keys that refer to it. The checks descend the tree:
//
//	stage   the tasks of a queue that the same workers may take
//	class   those of a stage with the same kind, priority and risk
//	share   those of a class with the same fair key
//	lane    those of a share with the same singleton key, as a list
//
// A task's risk classifies it by its worker deaths and lost leases. The fair keys of a queue, such
// as tenant IDs, take turns in dispatch. The tasks with one singleton key run one at a time.
//
// A node is open if a task below it may be leased. It is then in its parent's heap, and its place
// is not 0. Classes, shares and lanes are all of type node, so some fields depend on the level:
//
//	        key                   index                        head, tail
//	class   its stage's number    its kind                     its queue, index in queue.classes
//	share   its fair key's        index in fairKey.shares
//	lane    its singleton key's   index in singleton.lanes     its first and last task

// lanes checks the tree of pending tasks. Each task must be in the correct lane and in order, and
// each node's position and count must match its children.
func (c *checker) lanes() {
	m := c.m
	var inLanes, pending int64
	nodes := 1 // number 0 is reserved
	for queue := range m.allQueues() {
		queueTasks, queueNodes := c.readyTreeOf(queue)
		inLanes += queueTasks
		nodes += queueNodes
		pending += int64(queue.live[Pending])
	}

	c.expect("lanes", 0, "the number of tasks in lanes", inLanes, pending)
	c.expect("lanes", 0, "the number of nodes", int64(m.tree.Live()+1), int64(nodes))
}

// stageRecount has the recounted totals of a stage's open classes.
type stageRecount struct {
	classes int
	ready   [riskCount]uint64 // tasks that may be leased
}

// readyTreeOf checks the classes and stages of a queue, and returns the numbers of its pending tasks
// and nodes.
func (c *checker) readyTreeOf(queue *queue) (tasks int64, nodes int) {
	m := c.m
	byStage := map[uint32]stageRecount{}
	for i, number := range queue.classes {
		class := m.tree.At(number)
		nodes++
		inQueue := class.head == queue.number && int(class.tail) == i
		hasStage := int(class.key) < len(m.stages.all) && m.stages.all[class.key] != nil
		if class.children == nil || !inQueue || !hasStage {
			c.report("lanes", 0, "class %d of queue %s is inconsistent", i, queue.name)
			continue
		}

		tasksBelow, nodesBelow := c.class(queue, number)
		tasks += tasksBelow
		nodes += nodesBelow
		if isOpen := class.place != 0; isOpen {
			recount := byStage[class.key]
			recount.classes++
			recount.ready[class.risk] += uint64(class.count)
			byStage[class.key] = recount
		}
	}

	for _, stage := range queue.stages {
		c.stage(queue, stage, byStage[stage.number])
	}
	return tasks, nodes
}

// stage checks a stage's heaps of open classes. There is one heap for each risk and priority.
func (c *checker) stage(queue *queue, stage *stage, recount stageRecount) {
	part := "queue " + queue.name
	inHeaps := 0
	for risk := range stage.heaps {
		c.expect(part, 0, "the number of tasks that may be leased",
			int64(stage.ready[risk]), int64(recount.ready[risk]))

		heaps := cmp.Or(stage.heaps[risk], new([priorities]nodes))
		for priority, heap := range heaps {
			inHeaps += len(heap)
			c.heap(part, heap)
			flagged := stage.nonEmpty[risk]&(1<<priority) != 0
			if flagged != (len(heap) > 0) {
				c.report(part, 0, "priority %d has a wrong pending flag", priority)
			}
		}
	}
	c.expect(part, 0, "the number of open classes", int64(inHeaps), int64(recount.classes))
}

// heap checks the recorded positions and the order of a heap of nodes.
func (c *checker) heap(part string, heap []uint32) {
	tree := &c.m.tree
	for i, number := range heap {
		if place := tree.At(number).place; place != uint32(i+1) {
			c.report(part, 0, "a node at heap position %d records position %d", i, int(place)-1)
		}
		if i > 0 && tree.Less(number, heap[(i-1)/container.Arity]) {
			c.report(part, 0, "a heap of nodes is out of order at %d", i)
		}
	}
}

// children lists all children of a node, open or not, by ascending key.
func (t *tree) children(parent uint32) []uint32 {
	children := t.At(parent).children
	if children.only != 0 {
		return []uint32{children.only}
	}
	all := make([]uint32, 0, len(children.byKey))
	for _, key := range sortedKeys(children.byKey) {
		all = append(all, children.byKey[key])
	}
	return all
}

// class checks a class, and returns the numbers of tasks and nodes below it.
func (c *checker) class(queue *queue, class uint32) (tasks int64, nodes int) {
	tree := &c.m.tree
	node := tree.At(class)
	if tree.classes[node.classKeyIn(queue)] != class {
		c.report("lanes", 0, "a class of queue %s isn't found by its key", queue.name)
	}

	for _, share := range tree.children(class) {
		shareTasks, lanes := c.share(queue, class, share)
		tasks += shareTasks
		nodes += 1 + lanes
	}
	c.parentNode(queue, class, node.held || node.paused)
	return tasks, nodes
}

// share checks a share against its fair key, and returns the numbers of tasks and lanes below it.
func (c *checker) share(queue *queue, class, share uint32) (tasks int64, lanes int) {
	m := c.m
	node := m.tree.At(share)
	key := c.fairKeyOfShare(node)
	if node.children == nil || node.parent != class || key == nil {
		c.report("lanes", 0, "a share of queue %s is inconsistent", queue.name)
		return 0, 0
	}
	if int(node.index) >= len(key.shares) || key.shares[node.index] != share {
		c.report("lanes", 0, "fair key %q of queue %s does not list one of its shares",
			key.at.key, queue.name)
	}

	for _, lane := range m.tree.children(share) {
		lanes++
		tasks += c.lane(queue, class, share, lane)
	}
	c.parentNode(queue, share, key.closed || key.held)

	// An open share has a copy of the fields by which its fair key is ordered: the key's turn in the
	// round of keys, and its standing. The standing consists of the load (running tasks) and the
	// reading (workers' time used), both per unit of the key's weight.
	isOpen := node.place != 0
	if isOpen && node.turn != key.turn {
		c.report("lanes", 0, "the turn of fair key %q of queue %s is %d, and a share has %d",
			key.at.key, queue.name, key.turn, node.turn)
	}
	if isOpen && (node.load != key.load || node.reading != key.reading) {
		c.report("lanes", 0, "a share does not have the standing of fair key %q of queue %s",
			key.at.key, queue.name)
	}
	return tasks, lanes
}

// fairKeyOfShare returns the fair key of a share, or nil if the share refers to none that exists.
func (c *checker) fairKeyOfShare(share *node) *fairKey {
	if int(share.key) >= c.m.fairKeys.Top() {
		return nil
	}
	return c.m.fairKeys.Get(share.key)
}

// parentNode checks the fields that a share or class derives from its children. closed means that
// the node must not be open even if a child is.
func (c *checker) parentNode(queue *queue, number uint32, closed bool) {
	tree := &c.m.tree
	node := tree.At(number)
	children := tree.children(number)
	openChildren := 0
	tasks := uint32(0)
	for _, child := range children {
		openChildren += b2i(tree.At(child).place != 0)
		tasks += tree.contribution(child)
	}

	heap := node.children.heap
	c.heap("queue "+queue.name, heap)
	c.expect("lanes", 0, "the number of children", int64(node.children.n), int64(len(children)))
	c.expect("lanes", 0, "the number of open children", int64(len(heap)), int64(openChildren))
	c.expect("lanes", 0, "the number of tasks below a node", int64(node.count), int64(tasks))

	shouldBeOpen := openChildren > 0 && !closed
	if (node.place != 0) != shouldBeOpen {
		c.report("lanes", 0, "a node of queue %s has a wrong open flag", queue.name)
	}
	if openChildren > 0 && tree.At(heap[0]).order != node.order {
		c.report("lanes", 0, "a node of queue %s has order %d, and its first child %d",
			queue.name, node.order, tree.At(heap[0]).order)
	}
}

// lane checks a lane and its tasks, and returns the number of those tasks.
func (c *checker) lane(queue *queue, class, share, lane uint32) int64 {
	m := c.m
	node := m.tree.At(lane)
	singletonNumber := int(node.key &^ heldLane) // heldLane is a flag, and not part of the number
	if node.children != nil || node.parent != share || singletonNumber >= m.singletons.Top() {
		c.report("lanes", 0, "a lane of queue %s is inconsistent", queue.name)
		return 0
	}

	tasks, last := c.laneTasks(queue, class, share, lane)
	c.expect("lanes", 0, "the number of tasks of a lane of queue "+queue.name,
		int64(node.count), tasks)

	isOpen := node.place != 0
	switch {
	case node.tail != last || node.head == 0:
		c.report("lanes", 0, "a lane of queue %s has a wrong tail", queue.name)
	case isOpen && node.order != m.tasks.At(node.head).order:
		c.report("lanes", 0, "a lane of queue %s has order %d, and its first task %d",
			queue.name, node.order, m.tasks.At(node.head).order)
	}

	singleton := m.singletons.of(node)
	shouldBeOpen := node.head != 0 && (singleton == nil || singleton.admits(node))
	if isOpen != shouldBeOpen {
		c.report("lanes", 0, "a lane of queue %s has a wrong open flag", queue.name)
	}
	if singleton == nil {
		return tasks
	}
	if int(node.index) >= len(singleton.lanes) || singleton.lanes[node.index] != lane {
		c.report("lanes", 0, "singleton key %q of queue %s does not list one of its lanes",
			singleton.at.key, queue.name)
	}
	return tasks
}

// laneTasks checks the list of a lane's tasks, and returns its length and its last task.
func (c *checker) laneTasks(queue *queue, class, share, lane uint32) (tasks int64, last slot) {
	m := c.m
	node := m.tree.At(lane)
	// The bound on tasks ends the walk even if the list has a cycle.
	for slot := node.head; slot != 0 && tasks <= int64(node.count); {
		rec := m.tasks.At(slot)
		tasks++
		inOrder := last == 0 || m.tasks.At(last).order < rec.order
		if rec.prev != last || !inOrder {
			c.report("lanes", rec.id, "it is out of order in its lane")
		}
		if !c.belongs(queue, class, share, lane, rec) {
			c.report("lanes", rec.id, "it is in a lane that it doesn't belong to")
		}
		last = slot
		slot = rec.next
	}
	return tasks, last
}

// belongs reports whether a task is in the lane where dispatch would look for it.
func (c *checker) belongs(queue *queue, class, share, lane uint32, rec *record) bool {
	m := c.m
	shape := m.tasks.shape(rec)
	keys := m.keysOf(rec)
	if rec.state != Pending || rec.owner != lane || shape.queue != queue.number {
		return false
	}

	classNode := m.tree.At(class)
	inClass := classNode.index == shape.kind &&
		classNode.priority == shape.priority &&
		classNode.risk == m.tasks.riskOf(rec)
	if !inClass {
		return false
	}

	fairKey := m.fairKeys.Get(m.tree.At(share).key)
	if fairKey.at != (queueKey{queue.number, keys.fairKey}) {
		return false
	}

	laneNode := m.tree.At(lane)
	singleton := m.singletons.of(laneNode)
	singletonKey := ""
	if singleton != nil {
		singletonKey = singleton.at.key
	}
	if singletonKey != keys.singleton || laneNode.key != singleton.laneKey(rec) {
		return false
	}

	stage := m.stages.all[classNode.key]
	return stage.key.requirement == keys.requirement && stage.key.begun == isBegun(rec.order)
}

// fairKeys checks the counts of the fair keys.
func (c *checker) fairKeys() {
	m := c.m
	pending, running := c.countByFairKey()
	activeByQueue := map[uint32]int64{} // keys with pending tasks
	known := 0
	for key := range m.fairKeys.each {
		known++
		if key.pending > 0 {
			activeByQueue[key.at.queue]++
		}
		c.fairKey(key, pending[key.at], running[key.at])

		// This leaves the keys that have tasks but no record.
		delete(pending, key.at)
		delete(running, key.at)
	}
	c.expect("fair keys", 0, "the number of keys", int64(len(m.fairKeys.byKey)), int64(known))
	c.expect("fair keys", 0, "the number of keys with tasks that aren't known",
		0, int64(len(pending)+len(running)))

	listed := 0
	for queue := range m.allQueues() {
		c.expect("queue "+queue.name, 0, "the number of fair keys with pending tasks",
			int64(queue.activeKeys), activeByQueue[queue.number])
		for key := range m.fairKeys.of(queue) {
			listed++
			c.expect("fair key "+key.at.key, 0, "its queue", int64(key.at.queue), int64(queue.number))
		}
	}
	c.expect("fair keys", 0, "the number of keys that their queues know", int64(listed), int64(known))

	c.standings()
	checkHashes(c, "fair keys", &m.fairKeys.hashes, m.fairKeys.each)
}

// countByFairKey recounts the tasks of each fair key. Like fairKey.running, it omits the running
// tasks that have no key.
func (c *checker) countByFairKey() (pending, running map[queueKey]int64) {
	pending = map[queueKey]int64{}
	running = map[queueKey]int64{}
	c.each(func(_ slot, rec *record) {
		key := queueKey{c.m.tasks.shape(rec).queue, c.m.keysOf(rec).fairKey}
		switch {
		case rec.state == Pending:
			pending[key]++
		case rec.state == Running && key.key != "":
			running[key]++
		}
	})
	return pending, running
}

// fairKey checks one fair key against the recounted numbers of its tasks.
func (c *checker) fairKey(key *fairKey, pending, running int64) {
	table := &c.m.fairKeys
	part := "fair key " + key.at.key + " of queue " + c.m.queues[key.at.queue].name
	c.expect(part, 0, "the number of pending tasks", int64(key.pending), pending)
	c.expect(part, 0, "the number of running tasks", int64(key.running), running)

	if table.byKey[key.at] != key.number || table.byStored[key.stored] != key.number {
		c.report(part, 0, "it isn't found by its key")
	}
	if key.pending == 0 && (key.turn != 0 || key.used != 0) {
		c.report(part, 0, "it has a turn but no pending tasks")
	}
}

// singletonRecount has the fields of singleton, recomputed from the tasks for each key. An ordered
// task holds its key between attempts, so that the key's tasks run in order. The fields ordered and
// next do not include that holder.
type singletonRecount struct {
	running map[queueKey]int64 // the number of running tasks
	holder  map[queueKey]ID    // the ordered task that holds the key
	ordered map[queueKey]int64 // the number of pending tasks that are ordered
	next    map[queueKey]int64 // the lowest order of a pending task
}

// singletons checks each singleton key's running count and, for ordered keys, which task is next.
func (c *checker) singletons() {
	m := c.m
	counted := c.countSingletons()
	for number := range m.singletons.Top() {
		singleton := m.singletons.Get(uint32(number))
		if singleton == nil {
			continue
		}
		key := singleton.at
		part := "singleton key " + key.key + " of queue " + m.queues[key.queue].name
		c.expect(part, 0, "the number of running tasks",
			int64(singleton.running), counted.running[key])
		c.expect(part, 0, "the number of pending tasks that keep the order",
			int64(singleton.ordered), counted.ordered[key])

		wrongNext := singleton.ordered > 0 && singleton.next != counted.next[key]
		if singleton.holder != counted.holder[key] || wrongNext {
			c.report(part, singleton.holder, "it is another task's turn")
		}
		if m.singletons.byKey[key] != singleton.number {
			c.report(part, 0, "it isn't found by its key")
		}

		// This leaves the keys that are in use but have no record.
		delete(counted.running, key)
		delete(counted.holder, key)
	}

	c.expect("singleton keys", 0, "the number of keys with running tasks that aren't known",
		0, int64(len(counted.running)+len(counted.holder)))
}

// countSingletons recounts the singleton keys, and reports the tasks that must not hold theirs.
func (c *checker) countSingletons() singletonRecount {
	m := c.m
	counted := singletonRecount{
		running: map[queueKey]int64{},
		holder:  map[queueKey]ID{},
		ordered: map[queueKey]int64{},
		next:    map[queueKey]int64{},
	}
	c.each(func(_ slot, rec *record) {
		key := queueKey{m.tasks.shape(rec).queue, m.keysOf(rec).singleton}
		if key.key == "" {
			return
		}
		if rec.state == Running {
			counted.running[key]++
		}

		isOrdered := rec.hasFlag(flagOrdered)
		switch {
		case rec.hasFlag(flagHoldsSingleton):
			if !isOrdered || rec.state == DeadLetter || counted.holder[key] != 0 {
				c.report("singleton keys", rec.id, "it wrongly holds key %q of queue %s",
					key.key, m.queueOf(rec).name)
			}
			counted.holder[key] = rec.id
		case rec.state == Pending:
			counted.ordered[key] += int64(b2i(isOrdered))
			order := readyOrder(rec.order)
			if lowest, seen := counted.next[key]; !seen || order < lowest {
				counted.next[key] = order
			}
		}
	})
	return counted
}
