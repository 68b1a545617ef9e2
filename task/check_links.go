package task

import (
	"maps"
	"slices"
)

// This part of Check (check.go) covers the references between records: from tasks to their
// sessions, timers, parents, keys and journals, and back. Most references are stored at both ends,
// so a check follows them from one end and compares the other.

// leases checks each session, and that the sessions together hold all running tasks. A session is a
// worker's registration with the cluster, and a lease is its exclusive right to run one task.
func (c *checker) leases() {
	m := c.m
	listed := int64(0)
	for _, id := range m.sessions.ids() {
		place := m.sessions.byID[id]
		session := m.sessions.all[place]
		if session == nil || session.id != id || id > m.lastSession {
			c.report("sessions", 0, "session %d isn't found, or wasn't opened yet", id)
			continue
		}
		listed += c.leasesOf(session, place)
		c.patternsOf(session)
	}

	running := int64(0)
	for queue := range m.allQueues() {
		running += int64(queue.live[Running])
	}
	c.expect("sessions", 0, "the number of leases", listed, running)
}

// leasesOf checks a session's list of leases, which has the oldest first, and the counts that are
// derived from it. place is the session's index in the table. It returns the length of the list.
//
// A task's risk classifies it by its worker deaths and lost leases. The digest is the XOR of a hash
// of each lease's fencing token, and summarizes the session's leases in heartbeats.
func (c *checker) leasesOf(session *session, place uint32) (leases int64) {
	m := c.m
	var (
		byQueue  = map[uint32]uint32{}
		byRisk   [riskCount]int64
		overdue  int64
		digest   uint64
		previous slot
	)
	// The bound on leases ends the walk even if the list has a cycle.
	for slot := session.head; slot != 0 && leases <= int64(session.running); {
		rec := m.tasks.At(slot)
		token := m.tasks.extra(rec).token
		leases++
		byQueue[m.tasks.shape(rec).queue]++
		byRisk[m.tasks.riskOf(rec)]++
		overdue += int64(b2i(m.tasks.isOverdue(rec)))
		digest ^= LeaseDigest(token)

		linked := rec.state == Running && rec.owner == place && rec.prev == previous
		inOrder := previous == 0 || m.tasks.extra(m.tasks.At(previous)).token < token
		if !linked || !inOrder {
			c.report("sessions", rec.id, "it is misplaced among the leases of session %d", session.id)
		}
		previous = slot
		slot = rec.next
	}

	c.expect("sessions", 0, "the number of leases of a session", int64(session.running), leases)
	c.expect("sessions", 0, "the number of its overdue leases", int64(session.overdue), overdue)
	for risk, counted := range byRisk {
		c.expect("sessions", 0, "the number of its leases of tasks with one risk",
			int64(session.byRisk[risk]), counted)
	}
	if session.digest != digest || session.tail != previous {
		c.report("sessions", 0, "session %d has a wrong lease digest or list tail", session.id)
	}
	if session.runningByQueue != nil && !maps.Equal(session.runningByQueue, byQueue) {
		c.report("sessions", 0, "session %d has wrong per-queue lease counts", session.id)
	}
	return leases
}

// patternsOf checks that each queue pattern that a session serves refers to the entry in
// Machine.patterns, which all sessions with that pattern share.
func (c *checker) patternsOf(session *session) {
	for i := range session.queues {
		served := &session.queues[i]
		hasPattern := served.pattern != nil
		isStale := hasPattern && served.pattern != c.m.patterns.all[served.name]
		if served.isPattern != hasPattern || isStale {
			c.report("sessions", 0, "the pattern %q of session %d isn't known",
				served.name, session.id)
		}
	}
}

// patterns checks the cached matches of each pattern, and the set of queues with pending tasks.
func (c *checker) patterns() {
	m := c.m
	for queue := range m.allQueues() {
		part := "queue " + queue.name
		if m.patterns.pending.has(queue.number) != (queue.live[Pending] > 0) {
			c.report(part, 0, "its pending flag is wrong")
		}
		for text, pattern := range m.patterns.all {
			if pattern.queues.has(queue.number) != MatchQueue(text, queue.name) {
				c.report(part, 0, "the pattern %q has a wrong cached match for it", text)
			}
		}
	}
}

// blockedChildren checks the index of blocked tasks by parent. A parent is a task that another
// task, its child, depends on.
func (c *checker) blockedChildren() {
	m := c.m
	waiting := map[ID]int64{} // by parent
	c.each(func(_ slot, rec *record) {
		if rec.state != Blocked || m.isSuspended(rec) {
			return
		}
		cold := m.coldOf(rec)
		// A task that handles another task's failure can be blocked until its queue has room.
		_, waitsForRoom := m.roomWaiters.find(cold.awaitedQueue())
		if len(cold.waits) == 0 && !waitsForRoom {
			c.report("dependencies", rec.id, "it is blocked and waits for nothing")
		}
		for _, parent := range cold.waits {
			waiting[parent]++
			c.dependency(rec, parent)
		}
	})

	for parent, blocked := range m.blockedOn {
		c.expect("dependencies", parent, "the number of tasks that wait for it",
			int64(blocked.waiting), waiting[parent])
		if !slices.IsSorted(blocked.children) {
			c.report("dependencies", parent, "the tasks that wait for it are out of order")
		}
	}
}

// dependency checks that a blocked child will learn of the end of a parent that it waits for.
func (c *checker) dependency(child *record, parent ID) {
	blocked := c.m.blockedOn[parent]
	if blocked == nil {
		c.report("dependencies", child.id, "its dependency on task %v is not indexed", parent)
		return
	}
	if _, listed := slices.BinarySearch(blocked.children, child.id); !listed {
		c.report("dependencies", child.id, "it isn't among the tasks that wait for %v", parent)
	}
	if c.m.missedParentEnd(parent, child) {
		c.report("dependencies", child.id,
			"it waits for task %v, which has ended, but no notification is pending", parent)
	}
}

// parents checks the outcomes that are kept for tasks that depend on them.
func (c *checker) parents() {
	m := c.m
	children := map[ID]int64{} // by parent
	c.each(func(_ slot, rec *record) {
		if !rec.hasFlag(flagParents) {
			return
		}
		for _, edge := range m.coldOf(rec).parents {
			children[edge.Parent]++
		}
	})

	sum := uint64(0)
	for id, parent := range m.parents.byID {
		sum += parent.hash
		c.expect("parents", id, "the number of tasks that depend on it",
			int64(parent.children), children[id])
		live := m.index.Get(id) != 0
		if parent.ended == live {
			c.report("parents", id, "it must be either live or have a stored outcome")
		}
		delete(children, id) // leaves the parents that have no record
	}

	c.expect("parents", 0, "the number of parents that aren't known", 0, int64(len(children)))
	if sum != m.parents.sum {
		c.report("parents", 0, "their hashes don't add up")
	}
}

// unique checks the holders of unique keys. The holder is the task that has the key, and thereby
// prevents duplicates. A key's window is a period for which the key stays taken even if its holder
// ends.
func (c *checker) unique() {
	m := c.m
	c.each(func(_ slot, rec *record) {
		if !rec.hasFlag(flagHoldsUnique) {
			return
		}
		name := m.coldOf(rec).uniqueKey
		key := makeUniqueKey(m.tasks.shape(rec).queue, name)
		if entry, ok := m.unique[key]; !ok || entry.holder != rec.id {
			c.report("unique keys", rec.id, "it holds %q, which isn't known", name)
		}
		if rec.state == DeadLetter {
			c.report("unique keys", rec.id, "it is a dead letter and holds %q", name)
		}
	})

	// Only a key with a window can outlive its holder.
	for key, entry := range m.unique {
		if entry.until == 0 && !m.hasKey(entry.holder, key) {
			c.report("unique keys", entry.holder,
				"it is recorded as the holder of a key that it does not hold")
		}
	}
}

// sticky checks the table of sticky keys against the sessions. The tasks with a sticky key prefer
// the session that last ran one of them, and the table records that session.
func (c *checker) sticky() {
	m := c.m
	sum := uint64(0)
	keysBySession := map[uint64]int64{}
	for key, entry := range m.sticky.byKey {
		sum += entry.hash(key)
		keysBySession[entry.session]++
		session, ok := m.sessions.get(entry.session)
		if !ok || !slices.Contains(session.stickyUses, stickyUse{key, entry.token}) {
			c.report("sticky keys", 0, "a key is missing from the index of session %d", entry.session)
		}
	}
	if sum != m.sticky.sum {
		c.report("sticky keys", 0, "their hashes don't add up")
	}

	for _, id := range m.sessions.ids() {
		session, _ := m.sessions.get(id)
		c.expect("sticky keys", 0, "the number of keys of a session",
			int64(session.stickyCount), keysBySession[id])
	}
}

// list checks that ids are in ascending order. If exists is not nil, it must accept each ID.
func (c *checker) list(part, what string, ids []ID, exists func(ID) bool) {
	for i, id := range ids {
		if i > 0 && ids[i-1] >= id {
			c.report(part, id, "it is out of order in the list of %s", what)
		}
		if exists != nil && !exists(id) {
			c.report(part, id, "it is in the list of %s, and doesn't exist", what)
		}
	}
}

// windows checks that every open unique window has an expiry alarm.
func (c *checker) windows() {
	m := c.m
	alarms := firstAlarms(m, alarmUnique, func(a *alarm) uniqueKey { return a.key })
	for key, entry := range m.unique {
		if entry.until <= m.now {
			continue
		}
		if at, armed := alarms[key]; !armed || at > entry.until {
			c.report("unique keys", entry.holder, "its unique window has no expiry alarm")
		}
	}
}

// hasStrayMark reports whether the entry has a mark, an annotation beside its kind and state, that
// does not apply to it. Only a sleep that is named like a step's backoff needs to be marked as a
// plain sleep, and only a step that is done can have a value that an operator has supplied.
func (e entry) hasStrayMark() bool {
	markedAsPlainSleep := e.kind() == EntrySleep && e.has(entryExtended)
	if markedAsPlainSleep && !NamesBackoff(e.kind(), string(e.name())) {
		return true
	}
	return e.mark() == markSupplied && (e.kind() != EntryStep || e.state() != EntryDone)
}
