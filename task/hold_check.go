package task

import "maps"

// This part of Check (check.go) covers holds, which keep some of a queue's tasks from being leased
// (hold.go). It also covers the memory of controls: the holds, key limits and breakers that a queue
// is charged for (control.go).
//
// The ready tree (ready_tree.go) groups a queue's pending tasks into classes by kind and priority,
// each class into shares by fair key, and each share into lanes by singleton key. A hold marks its
// target by setting a held flag: that of the fair key, or those of the kind's classes. The checks
// recount the flags and totals, and report each difference from the values that the machine keeps.

// controlRecount has the recounted totals of the controls of all queues.
type controlRecount struct {
	holds          int
	endingHolds    int // holds that have an end time
	controlledKeys int // fair keys that are held or have their own limits
	bytes          int
}

// holds is the check of KindHold in recordKinds. It verifies the held flags in the ready tree, and
// the counts of held tasks and of controls.
func (c *checker) holds() {
	m := c.m
	heldTasks := map[*queue]int64{}
	runningWithKey := map[*queue]int64{}
	c.each(func(_ slot, rec *record) {
		queue := m.queueOf(rec)
		if _, held := m.View().HoldOn(rec.id); held && rec.state == Pending {
			heldTasks[queue]++
		}
		if rec.state == Running && m.keysOf(rec).fairKey != "" {
			runningWithKey[queue]++
		}
	})

	var total controlRecount
	for queue := range m.allQueues() {
		heldKinds, holdBytes := c.checkQueueHolds(queue, &total)
		limitBytes := c.checkControlledKeys(queue, &total)
		for _, class := range queue.classes {
			c.checkHeldClass(queue, class)
		}
		bytes := queue.breakers.bytes + holdBytes + limitBytes
		total.bytes += bytes

		part := "queue " + queue.name
		c.expect(part, 0, "the number of held tasks", int64(queue.heldCount()), heldTasks[queue])
		c.expect(part, 0, "the number of held kinds", int64(queue.heldKinds), int64(heldKinds))
		c.expect(part, 0, "the number of running tasks with a fair key",
			int64(queue.runningWithKey), runningWithKey[queue])
		c.expect(part, 0, "the memory of holds and key limits",
			int64(queue.controlBytes), int64(bytes))
	}

	checkHashes(c, "holds", &m.holds.hashes, maps.Values(m.holds.byStored))
	c.expect("holds", 0, "the number of holds", int64(len(m.holds.byStored)), int64(total.holds))
	c.expect("holds", 0, "the number of holds that end",
		int64(len(m.holds.ending)), int64(total.endingHolds))
	c.expect("holds", 0, "the number of fair keys with controls",
		int64(m.fairKeys.controlled), int64(total.controlledKeys))
	c.expect("holds", 0, "the memory of holds and key limits",
		int64(m.controlBytes), int64(total.bytes))
}

// checkQueueHolds checks that a queue's holds are indexed, and adds them to total. It returns the
// number of held kinds and the memory of the holds.
func (c *checker) checkQueueHolds(queue *queue, total *controlRecount) (heldKinds, bytes int) {
	for hold := range queue.holds.From(HoldTarget{}) {
		hasEnd := hold.Until != 0
		total.holds++
		total.endingHolds += b2i(hasEnd)
		heldKinds += b2i(hold.Target.Scope == HoldKind)
		bytes += hold.footprint()

		inHeap := hold.place != 0
		if c.m.holds.byStored[hold.stored] != hold || inHeap != hasEnd {
			c.report("queue "+queue.name, 0, "the hold on %q is not indexed correctly",
				hold.Target.Name)
		}
	}
	return heldKinds, bytes
}

// checkControlledKeys checks that a queue's fair keys agree with its lists of holds and limited
// keys, and adds the keys with controls to total. It returns the memory of the keys' own limits.
func (c *checker) checkControlledKeys(queue *queue, total *controlRecount) (bytes int) {
	for key := range c.m.fairKeys.of(queue) {
		name := key.at.key
		hasLimits := key.own != nil
		total.controlledKeys += b2i(key.held || hasLimits)
		if hasLimits {
			bytes += limitedKeyFootprint(name)
		}

		hasHold := queue.holds.Get(HoldTarget{HoldKey, name}) != nil
		listedAsLimited := queue.limitedKeys.Get(name) == key
		if key.held != hasHold || hasLimits != listedAsLimited {
			c.report("queue "+queue.name, 0,
				"fair key %q has a wrong mark for its hold or limits", name)
		}
	}
	return bytes
}

// checkHeldClass checks the held flag of a class, and the task counts of the class and its shares.
func (c *checker) checkHeldClass(queue *queue, class uint32) {
	tree := &c.m.tree
	classNode := tree.At(class)
	if classNode.children == nil {
		return // checker.lanes reports this damage
	}
	if classNode.held != queue.isKindHeld(c.m, classNode.index) {
		c.report("lanes", 0, "a class of queue %s has a wrong held flag", queue.name)
	}

	unheld := int64(0)
	for _, share := range tree.children(class) {
		shareNode := tree.At(share)
		key := c.fairKeyOfShare(shareNode)
		if shareNode.children == nil || key == nil {
			continue // checker.lanes reports this damage
		}

		tasks := int64(0)
		for _, lane := range tree.children(share) {
			tasks += int64(tree.At(lane).count)
		}
		c.expect("lanes", 0, "the number of tasks of a share", int64(shareNode.children.tasks), tasks)
		if !key.held {
			unheld += tasks
		}
	}
	c.expect("lanes", 0, "the number of tasks of a class whose keys are not held",
		int64(classNode.children.tasks), unheld)
}
