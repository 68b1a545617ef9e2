package task

import "cmp"

// lanes checks the tree of pending tasks. Each task must be in the correct lane and in order, and
// each node's position and count must match its children.
func (c *checker) lanes() {
	m := c.m
	nodes := 1
	pending := int64(0)
	for q := range m.allQueues() {
		ready := map[uint32]*[riskCount]uint64{}
		open := map[uint32]int{}
		for i, class := range q.classes {
			n := m.tree.at(class)
			nodes++
			if n.children == nil || n.head != q.number || int(n.tail) != i || int(n.key) >= len(m.stages.all) || m.stages.all[n.key] == nil {
				c.report("lanes", 0, "class %d of queue %s is inconsistent", i, q.name)
				continue
			}
			tasks, below := c.class(q, class)
			pending += tasks
			nodes += below
			if ready[n.key] == nil {
				ready[n.key] = &[riskCount]uint64{}
			}
			if n.place != 0 {
				open[n.key]++
				ready[n.key][n.risk] += uint64(n.count)
			}
		}
		for _, s := range q.stages {
			c.stage(q, s, ready[s.number], open[s.number])
		}
	}
	waiting := int64(0)
	for q := range m.allQueues() {
		waiting += int64(q.live[Pending])
	}
	c.expect("lanes", 0, "the number of tasks in lanes", pending, waiting)
	c.expect("lanes", 0, "the number of nodes", int64(m.tree.live()+1), int64(nodes))
}

// stage checks the heaps of a stage.
func (c *checker) stage(q *queue, s *stage, ready *[riskCount]uint64, open int) {
	if ready == nil {
		ready = &[riskCount]uint64{}
	}
	part := "queue " + q.name
	inHeaps := 0
	for k := range s.heaps {
		c.expect(part, 0, "the number of tasks that may be leased", int64(s.ready[k]), int64(ready[k]))
		for priority, h := range cmp.Or(s.heaps[k], new([priorities]nodes)) {
			inHeaps += len(h)
			c.heap(part, h)
			if (s.nonEmpty[k]&(1<<priority) != 0) != (len(h) > 0) {
				c.report(part, 0, "priority %d has a wrong pending flag", priority)
			}
		}
	}
	c.expect(part, 0, "the number of open classes", int64(inHeaps), int64(open))
}

// heap checks the recorded positions and the order of a heap of nodes.
func (c *checker) heap(part string, h []uint32) {
	t := &c.m.tree
	for i, n := range h {
		if t.at(n).place != uint32(i+1) {
			c.report(part, 0, "a node at heap position %d records position %d", i, int(t.at(n).place)-1)
		}
		if i > 0 && t.less(n, h[(i-1)/indexedArity]) {
			c.report(part, 0, "a heap of nodes is out of order at %d", i)
		}
	}
}

// children lists all children of a node, open or not.
func (t *tree) children(i uint32) []uint32 {
	k := t.at(i).children
	if k.only != 0 {
		return []uint32{k.only}
	}
	all := make([]uint32, 0, len(k.byKey))
	for _, key := range sortedKeys(k.byKey) {
		all = append(all, k.byKey[key])
	}
	return all
}

// class checks a class, and returns the numbers of tasks and nodes below it.
func (c *checker) class(q *queue, class uint32) (tasks int64, nodes int) {
	m := c.m
	n := m.tree.at(class)
	key := classKey{queue: q.number, kind: n.index, stage: n.key, risk: n.risk, priority: n.priority}
	if m.tree.classes[key] != class {
		c.report("lanes", 0, "a class of queue %s isn't found by its key", q.name)
	}
	for _, share := range m.tree.children(class) {
		nodes++
		s := m.tree.at(share)
		if s.children == nil || s.parent != class || int(s.key) >= m.fairKeys.top() || m.fairKeys.get(s.key) == nil {
			c.report("lanes", 0, "a share of queue %s is inconsistent", q.name)
			continue
		}
		t := m.fairKeys.get(s.key)
		if int(s.index) >= len(t.shares) || t.shares[s.index] != share {
			c.report("lanes", 0, "fair key %q of queue %s does not list one of its shares", t.at.key, q.name)
		}
		for _, lane := range m.tree.children(share) {
			nodes++
			tasks += c.lane(q, class, share, lane)
		}
		c.parentNode(q, share, t.closed || t.held)
		if s.place != 0 && s.turn != t.turn {
			c.report("lanes", 0, "the turn of fair key %q of queue %s is %d, and a share has %d", t.at.key, q.name, t.turn, s.turn)
		}
		if s.place != 0 && (s.load != t.load || s.reading != t.reading) {
			c.report("lanes", 0, "a share does not have the standing of fair key %q of queue %s", t.at.key, q.name)
		}
	}
	c.parentNode(q, class, n.held || n.paused)
	return tasks, nodes
}

// parentNode checks the fields that a node derives from its children.
func (c *checker) parentNode(q *queue, i uint32, closed bool) {
	t := &c.m.tree
	n := t.at(i)
	children := t.children(i)
	open := 0
	count := uint32(0)
	for _, k := range children {
		open += b2i(t.at(k).place != 0)
		count += t.contribution(k)
	}
	c.heap("queue "+q.name, n.children.heap)
	c.expect("lanes", 0, "the number of children", int64(n.children.n), int64(len(children)))
	c.expect("lanes", 0, "the number of open children", int64(len(n.children.heap)), int64(open))
	c.expect("lanes", 0, "the number of tasks below a node", int64(n.count), int64(count))
	if (n.place != 0) != (open > 0 && !closed) {
		c.report("lanes", 0, "a node of queue %s has a wrong open flag", q.name)
	}
	if open > 0 && t.at(n.children.heap[0]).order != n.order {
		c.report("lanes", 0, "a node of queue %s has order %d, and its first child %d", q.name, n.order, t.at(n.children.heap[0]).order)
	}
}

// lane checks a lane and its tasks.
func (c *checker) lane(q *queue, class, share, lane uint32) int64 {
	m := c.m
	l := m.tree.at(lane)
	if l.children != nil || l.parent != share || int(l.key&^heldLane) >= m.singletons.top() {
		c.report("lanes", 0, "a lane of queue %s is inconsistent", q.name)
		return 0
	}
	g := m.singletons.of(l)
	tasks := int64(0)
	previous := slot(0)
	for s := l.head; s != 0 && tasks <= int64(l.count); previous, s = s, m.tasks.at(s).next {
		tasks++
		r := m.tasks.at(s)
		if r.prev != previous || (previous != 0 && m.tasks.at(previous).order >= r.order) {
			c.report("lanes", r.id, "it is out of order in its lane")
		}
		if !c.belongs(q, class, share, lane, r) {
			c.report("lanes", r.id, "it is in a lane that it doesn't belong to")
		}
	}
	c.expect("lanes", 0, "the number of tasks of a lane of queue "+q.name, int64(l.count), tasks)
	switch {
	case l.tail != previous || l.head == 0:
		c.report("lanes", 0, "a lane of queue %s has a wrong tail", q.name)
	case l.place != 0 && l.order != m.tasks.at(l.head).order:
		c.report("lanes", 0, "a lane of queue %s has order %d, and its first task %d", q.name, l.order, m.tasks.at(l.head).order)
	}
	if (l.place != 0) != (l.head != 0 && (g == nil || g.admits(l))) {
		c.report("lanes", 0, "a lane of queue %s has a wrong open flag", q.name)
	}
	if g != nil && (int(l.index) >= len(g.lanes) || g.lanes[l.index] != lane) {
		c.report("lanes", 0, "singleton key %q of queue %s does not list one of its lanes", g.at.key, q.name)
	}
	return tasks
}

// belongs reports whether a task is in the lane where dispatch would look for it.
func (c *checker) belongs(q *queue, class, share, lane uint32, r *record) bool {
	m := c.m
	n := m.tree.at(class)
	s := m.tasks.shape(r)
	f := m.keysOf(r)
	t := m.fairKeys.get(m.tree.at(share).key)
	g := m.singletons.of(m.tree.at(lane))
	single := ""
	if g != nil {
		single = g.at.key
	}
	return r.state == Pending && r.owner == lane && s.queue == q.number && s.kind == n.index && s.priority == n.priority &&
		n.risk == m.tasks.riskOf(r) && t.at == queueKey{q.number, f.fairKey} && single == f.singleton && m.tree.at(lane).key == g.laneKey(r) &&
		m.stages.all[n.key].key.requirement == f.requirement && m.stages.all[n.key].key.begun == isBegun(r.order)
}

// fairKeys checks the counts of the fair keys.
func (c *checker) fairKeys() {
	m := c.m
	pending := map[queueKey]int64{}
	running := map[queueKey]int64{}
	c.each(func(_ slot, r *record) {
		key := queueKey{m.tasks.shape(r).queue, m.keysOf(r).fairKey}
		switch {
		case r.state == Pending:
			pending[key]++
		case r.state == Running && key.key != "":
			running[key]++
		}
	})
	active := map[uint32]int64{}
	known := 0
	for t := range m.fairKeys.each {
		known++
		part := "fair key " + t.at.key + " of queue " + m.queues[t.at.queue].name
		c.expect(part, 0, "the number of pending tasks", int64(t.pending), pending[t.at])
		c.expect(part, 0, "the number of running tasks", int64(t.running), running[t.at])
		if t.pending > 0 {
			active[t.at.queue]++
		}
		if m.fairKeys.byKey[t.at] != t.number || m.fairKeys.byStored[t.stored] != t.number {
			c.report(part, 0, "it isn't found by its key")
		}
		if t.pending == 0 && (t.turn != 0 || t.used != 0) {
			c.report(part, 0, "it has a turn but no pending tasks")
		}
		delete(pending, t.at)
		delete(running, t.at)
	}
	c.expect("fair keys", 0, "the number of keys", int64(len(m.fairKeys.byKey)), int64(known))
	c.expect("fair keys", 0, "the number of keys with tasks that aren't known", 0, int64(len(pending)+len(running)))
	listed := 0
	for q := range m.allQueues() {
		c.expect("queue "+q.name, 0, "the number of fair keys with pending tasks", int64(q.activeKeys), active[q.number])
		for t := range m.fairKeys.of(q) {
			listed++
			c.expect("fair key "+t.at.key, 0, "its queue", int64(t.at.queue), int64(q.number))
		}
	}
	c.expect("fair keys", 0, "the number of keys that their queues know", int64(listed), int64(known))
	c.standings()
	checkHashes(c, "fair keys", &c.m.fairKeys.hashes, c.m.fairKeys.each)
}

// singletons checks each singleton key's running count and, for ordered keys, which task is next.
func (c *checker) singletons() {
	m := c.m
	running := map[queueKey]int64{}
	ordered := map[queueKey]int64{}
	next := map[queueKey]int64{}
	holders := map[queueKey]ID{}
	c.each(func(_ slot, r *record) {
		key := queueKey{m.tasks.shape(r).queue, m.keysOf(r).singleton}
		switch {
		case key.key == "":
			return
		case r.state == Running:
			running[key]++
		}
		if r.flags&flagHoldsSingleton != 0 {
			if r.flags&flagOrdered == 0 || r.state == DeadLetter || holders[key] != 0 {
				c.report("singleton keys", r.id, "it wrongly holds key %q of queue %s", key.key, m.queueOf(r).name)
			}
			holders[key] = r.id
		} else if r.state == Pending {
			ordered[key] += int64(b2i(r.flags&flagOrdered != 0))
			if first, seen := next[key]; !seen || readyOrder(r.order) < first {
				next[key] = readyOrder(r.order)
			}
		}
	})
	for i := range m.singletons.top() {
		g := m.singletons.get(uint32(i))
		if g == nil {
			continue
		}
		part := "singleton key " + g.at.key + " of queue " + m.queues[g.at.queue].name
		c.expect(part, 0, "the number of running tasks", int64(g.running), running[g.at])
		c.expect(part, 0, "the number of pending tasks that keep the order", int64(g.ordered), ordered[g.at])
		if g.holder != holders[g.at] || (g.ordered > 0 && g.next != next[g.at]) {
			c.report(part, g.holder, "it is another task's turn")
		}
		if m.singletons.byKey[g.at] != g.number {
			c.report(part, 0, "it isn't found by its key")
		}
		delete(running, g.at)
		delete(holders, g.at)
	}
	c.expect("singleton keys", 0, "the number of keys with running tasks that aren't known", 0, int64(len(running)+len(holders)))
}
