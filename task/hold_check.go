package task

import "maps"

// holds checks the marks that holds leave in the ready tree, and the counts of held tasks and of
// controls.
func (c *checker) holds() {
	m := c.m
	heldTasks := map[*queue]int64{}
	withKey := map[*queue]int64{}
	c.each(func(_ slot, r *record) {
		_, held := m.HoldOn(r.id)
		heldTasks[m.queueOf(r)] += int64(b2i(held && r.state == Pending))
		withKey[m.queueOf(r)] += int64(b2i(r.state == Running && m.keysOf(r).fairKey != ""))
	})
	var holds, ending, bytes, controlled int
	for q := range m.allQueues() {
		part := "queue " + q.name
		size := q.breakers.bytes
		kinds := 0
		for h := range q.holds.from(HoldTarget{}) {
			holds++
			ending += b2i(h.Until != 0)
			size += h.footprint()
			kinds += b2i(h.Target.Scope == HoldKind)
			if m.holds.byStored[h.stored] != h || (h.place != 0) != (h.Until != 0) {
				c.report(part, 0, "the hold on %q is not indexed correctly", h.Target.Name)
			}
		}
		for t := range m.fairKeys.of(q) {
			controlled += b2i(t.held || t.own != nil)
			size += b2i(t.own != nil) * limitedKeyFootprint(t.at.key)
			if t.held != (q.holds.get(HoldTarget{HoldKey, t.at.key}) != nil) || (t.own != nil) != (q.limitedKeys.get(t.at.key) == t) {
				c.report(part, 0, "fair key %q has a wrong mark for its hold or limits", t.at.key)
			}
		}
		for _, class := range q.classes {
			c.heldClass(q, class)
		}
		bytes += size
		c.expect(part, 0, "the number of held tasks", int64(q.heldCount()), heldTasks[q])
		c.expect(part, 0, "the number of held kinds", int64(q.heldKinds), int64(kinds))
		c.expect(part, 0, "the number of running tasks with a fair key", int64(q.runningWithKey), withKey[q])
		c.expect(part, 0, "the memory of holds and key limits", int64(q.controlBytes), int64(size))
	}
	checkHashes(c, "holds", &m.holds.hashes, maps.Values(m.holds.byStored))
	c.expect("holds", 0, "the number of holds", int64(len(m.holds.byStored)), int64(holds))
	c.expect("holds", 0, "the number of holds that end", int64(len(m.holds.ending)), int64(ending))
	c.expect("holds", 0, "the number of fair keys with controls", int64(m.fairKeys.controlled), int64(controlled))
	c.expect("holds", 0, "the memory of holds and key limits", int64(m.controlBytes), int64(bytes))
}

// heldClass checks the mark of a class, and the numbers of tasks that it and its shares keep.
func (c *checker) heldClass(q *queue, class uint32) {
	t := &c.m.tree
	n := t.at(class)
	unheld := int64(0)
	if n.children == nil { // reported by lanes
		return
	}
	if n.held != q.isKindHeld(c.m, n.index) {
		c.report("lanes", 0, "a class of queue %s has a wrong held flag", q.name)
	}
	for _, share := range t.children(class) {
		s := t.at(share)
		tasks := int64(0)
		if s.children == nil || int(s.key) >= c.m.fairKeys.top() || c.m.fairKeys.get(s.key) == nil {
			continue
		}
		for _, lane := range t.children(share) {
			tasks += int64(t.at(lane).count)
		}
		c.expect("lanes", 0, "the number of tasks of a share", int64(s.children.tasks), tasks)
		unheld += tasks * int64(b2i(!c.m.fairKeys.get(s.key).held))
	}
	c.expect("lanes", 0, "the number of tasks of a class whose keys are not held", int64(n.children.tasks), unheld)
}
