package task

import (
	"maps"
	"slices"
)

// leases checks that each running task is in its session's list, oldest lease first, and checks the
// sessions' counts.
func (c *checker) leases() {
	m := c.m
	listed := int64(0)
	for _, id := range m.sessions.ids() {
		place := m.sessions.byID[id]
		s := m.sessions.all[place]
		if s == nil || s.id != id || id > m.lastSession {
			c.report("sessions", 0, "session %d isn't found, or wasn't opened yet", id)
			continue
		}
		running := int64(0)
		byRisk := [riskCount]int64{}
		digest := uint64(0)
		runs := map[uint32]uint32{}
		previous := slot(0)
		for i := s.head; i != 0 && running <= int64(s.running); previous, i = i, m.tasks.at(i).next {
			r := m.tasks.at(i)
			running++
			runs[m.tasks.shape(r).queue]++
			byRisk[m.tasks.riskOf(r)]++
			digest ^= LeaseDigest(m.tasks.extra(r).token)
			if r.state != Running || r.owner != place || r.prev != previous || (previous != 0 && m.tasks.extra(m.tasks.at(previous)).token >= m.tasks.extra(r).token) {
				c.report("sessions", r.id, "it is misplaced among the leases of session %d", id)
			}
		}
		c.expect("sessions", 0, "the number of leases of a session", int64(s.running), running)
		for k, n := range byRisk {
			c.expect("sessions", 0, "the number of its leases of tasks with one risk", int64(s.byRisk[k]), n)
		}
		if s.digest != digest || s.tail != previous {
			c.report("sessions", 0, "session %d has a wrong lease digest or list tail", id)
		}
		if s.runningByQueue != nil && !maps.Equal(s.runningByQueue, runs) {
			c.report("sessions", 0, "session %d has wrong per-queue lease counts", id)
		}
		for i := range s.queues {
			if sq := &s.queues[i]; sq.isPattern != (sq.pattern != nil) || (sq.isPattern && sq.pattern != m.patterns.all[sq.name]) {
				c.report("sessions", 0, "the pattern %q of session %d isn't known", sq.name, id)
			}
		}
		listed += running
	}
	leased := int64(0)
	for q := range m.allQueues() {
		leased += int64(q.live[Running])
	}
	c.expect("sessions", 0, "the number of leases", listed, leased)
}

// patterns checks the cached matches of each pattern, and the set of queues with pending tasks.
func (c *checker) patterns() {
	m := c.m
	for q := range m.allQueues() {
		if m.patterns.pending.has(q.number) != (q.live[Pending] > 0) {
			c.report("queue "+q.name, 0, "its pending flag is wrong")
		}
		for text, x := range m.patterns.all {
			if x.queues.has(q.number) != MatchQueue(text, q.name) {
				c.report("queue "+q.name, 0, "the pattern %q has a wrong cached match for it", text)
			}
		}
	}
}

// timers checks that each task has the timer that its state requires, and that the heaps are ordered.
func (c *checker) timers() {
	m := c.m
	for i := range m.timers.heap.len() {
		t := *m.timers.heap.at(i)
		r := m.tasks.at(t.slot)
		if m.tasks.extra(r).timer != uint32(i+1) || m.deadline(r) != t.at {
			c.report("timers", r.id, "its timer is set to %d, and it is due at %d", t.at, m.deadline(r))
		}
		if i > 0 && m.timers.less(t, *m.timers.heap.at((i - 1) / timerArity)) {
			c.report("timers", r.id, "its timer is out of order")
		}
	}
	due := int64(0)
	c.each(func(_ slot, r *record) {
		if at := m.deadline(r); (at != 0) != (m.tasks.extra(r).timer != 0) {
			c.report("timers", r.id, "it is due at %d, but its timer is missing or unexpected", at)
		}
		due += int64(b2i(m.deadline(r) != 0))
	})
	c.expect("timers", 0, "the number of timers", int64(m.timers.heap.len()), due)
	for i := range m.alarms {
		if i > 0 && m.alarms[i].before(&m.alarms[(i-1)/2]) {
			c.report("timers", 0, "alarm %d is out of order", i)
		}
	}
}

// blockedChildren checks the index of blocked tasks by parent.
func (c *checker) blockedChildren() {
	m := c.m
	waiting := map[ID]int64{}
	c.each(func(_ slot, r *record) {
		if r.state != Blocked || m.isSuspended(r) {
			return
		}
		cold := m.coldOf(r)
		waits := cold.waits
		if _, listed := m.roomWaiters.find(cold.awaitedQueue()); len(waits) == 0 && !listed {
			c.report("dependencies", r.id, "it is blocked and waits for nothing")
		}
		for _, p := range waits {
			waiting[p]++
			f := m.blockedOn[p]
			if f == nil {
				c.report("dependencies", r.id, "its dependency on task %v is not indexed", p)
				continue
			}
			if _, there := slices.BinarySearch(f.children, r.id); !there {
				c.report("dependencies", r.id, "it isn't among the tasks that wait for %v", p)
			}
			if s := m.index.get(p); (s == 0 || m.tasks.at(s).state == DeadLetter) && !m.cascadePending(p, r) {
				c.report("dependencies", r.id, "it waits for task %v, which has ended, but no notification is pending", p)
			}
		}
	})
	for p, f := range m.blockedOn {
		c.expect("dependencies", p, "the number of tasks that wait for it", int64(f.waiting), waiting[p])
		if !slices.IsSorted(f.children) {
			c.report("dependencies", p, "the tasks that wait for it are out of order")
		}
	}
}

// cascadePending reports whether a pending cascade will notify child that parent has ended.
func (m *Machine) cascadePending(parent ID, child *record) bool {
	return slices.ContainsFunc(m.cascades, func(k cascade) bool { return k.parent == parent && m.waitsSince(child) < k.below })
}

// parents checks the outcomes that are kept for tasks that depend on them.
func (c *checker) parents() {
	m := c.m
	children := map[ID]int64{}
	c.each(func(_ slot, r *record) {
		if r.flags&flagParents != 0 {
			for _, e := range m.coldOf(r).parents {
				children[e.Parent]++
			}
		}
	})
	sum := uint64(0)
	for id, p := range m.parents.byID {
		sum += p.hash
		c.expect("parents", id, "the number of tasks that depend on it", int64(p.children), children[id])
		if p.ended == (m.index.get(id) != 0) {
			c.report("parents", id, "it must be either live or have a stored outcome")
		}
		delete(children, id)
	}
	c.expect("parents", 0, "the number of parents that aren't known", 0, int64(len(children)))
	if sum != m.parents.sum {
		c.report("parents", 0, "their hashes don't add up")
	}
}

// unique checks the holders of unique keys.
func (c *checker) unique() {
	m := c.m
	c.each(func(_ slot, r *record) {
		if r.flags&flagHoldsUnique == 0 {
			return
		}
		key := m.coldOf(r).uniqueKey
		if e, ok := m.unique[makeUniqueKey(m.tasks.shape(r).queue, key)]; !ok || e.holder != r.id {
			c.report("unique keys", r.id, "it holds %q, which isn't known", key)
		}
		if r.state == DeadLetter {
			c.report("unique keys", r.id, "it is a dead letter and holds %q", key)
		}
	})
	for key, e := range m.unique {
		if e.until == 0 && !m.hasKey(e.holder, key) {
			c.report("unique keys", e.holder, "it is recorded as the holder of a key that it does not hold")
		}
	}
}

// sticky checks the table of sticky keys against the sessions.
func (c *checker) sticky() {
	m := c.m
	sum := uint64(0)
	stuck := map[uint64]int64{}
	for key, e := range m.sticky.byKey {
		sum += e.hash(key)
		stuck[e.session]++
		s, ok := m.sessions.get(e.session)
		if !ok || !slices.Contains(s.stickyUses, stickyUse{key, e.token}) {
			c.report("sticky keys", 0, "a key is missing from the index of session %d", e.session)
		}
	}
	if sum != m.sticky.sum {
		c.report("sticky keys", 0, "their hashes don't add up")
	}
	for _, id := range m.sessions.ids() {
		s, _ := m.sessions.get(id)
		c.expect("sticky keys", 0, "the number of keys of a session", int64(s.stickyCount), stuck[id])
	}
}

// lists checks that the ID lists are sorted, and that the lists of pending work refer to existing
// records.
func (c *checker) lists() {
	m := c.m
	batch := func(id ID) bool { return m.batches.byID[id] != nil }
	workflow := func(id ID) bool { return m.workflows.byID[id] != nil }
	c.list("batches", "batches", m.batches.order, nil) // may include dropped batches
	c.list("batches", "batches whose callbacks are due", m.batches.due, batch)
	c.list("batches", "batches that are being cancelled", m.batches.cancelling, batch)
	c.list("workflows", "workflows", m.workflows.order, nil)
	c.list("workflows", "workflows that are being cancelled", m.workflows.cancelling, workflow)
	due := 0
	for _, s := range m.schedules.sorted {
		due += b2i(s.next != 0)
	}
	c.expect("schedules", 0, "the number of schedules that will be due", int64(len(m.schedules.due)), int64(due))
	c.windows()
}

// list checks that ids are in ascending order. If the function there is not nil, list also calls it
// to check that each ID exists.
func (c *checker) list(part, what string, ids []ID, there func(ID) bool) {
	for i, id := range ids {
		if i > 0 && ids[i-1] >= id {
			c.report(part, id, "it is out of order in the list of %s", what)
		}
		if there != nil && !there(id) {
			c.report(part, id, "it is in the list of %s, and doesn't exist", what)
		}
	}
}

// windows checks that every open unique window has an expiry alarm.
func (c *checker) windows() {
	m := c.m
	alarms := firstAlarms(m, alarmUnique, func(a *alarm) uniqueKey { return a.key })
	for key, e := range m.unique {
		if at, there := alarms[key]; e.until > m.now && (!there || at > e.until) {
			c.report("unique keys", e.holder, "its unique window has no expiry alarm")
		}
	}
}

// journals checks each journal against its task's state, its children and the cached values.
func (c *checker) journals() {
	m := c.m
	cached := int64(0)
	alarms := firstAlarms(m, alarmCancel, func(a *alarm) ID { return ID(a.id) })
	c.each(func(_ slot, r *record) {
		cold := m.coldOf(r)
		j := cold.journal
		x := m.tasks.extra(r)
		if (j != nil) != (r.flags&flagJournal != 0) || (cold.spawner != 0) != (r.flags&flagChild != 0) || (j != nil && !j.valid()) {
			c.report("journals", r.id, "its journal or its flags are inconsistent")
			return
		}
		awaited := uint32(0)
		c.stepRules(r, &cold, alarms)
		for _, e := range j.all() {
			if value := m.cachedValue(valueKey{r.id, e.origin()}); value != nil && e.has(entryExternal) {
				cached++
				if !e.hasValue(value) {
					c.report("journals", r.id, "the cached value of entry %d is wrong", e.number())
				}
			}
			if !e.has(entryAwaited) {
				continue
			}
			child := m.liveChild(r, e)
			lost := e.kind() == EntryChild && e.deadline() == 0 && (child == nil || child.state == DeadLetter)
			awaited++
			if e.state() != EntryPending || lost {
				c.report("journals", r.id, "it waits for entry %d, which cannot finish", e.number())
			}
		}
		remaining := j.get(journalRemaining)
		if !x.reason.Suspended() {
			c.expect("journals", r.id, "the number of awaited entries", int64(awaited+remaining), 0)
			return
		}
		if why, at := j.waitsFor(); remaining == 0 || remaining > awaited || why != x.reason || at != x.at || (r.state != Scheduled && r.state != Blocked) {
			c.report("journals", r.id, "it is %v and %v, which does not match the %d entries that it waits for", r.state, x.reason, awaited)
		}
	})
	c.expect("journals", 0, "the number of cached values", int64(len(m.values)), cached)
}

// stepRules checks a task's mailboxes, races and graceful cancellation.
func (c *checker) stepRules(r *record, cold *cold, alarms map[ID]Time) {
	st := cold.stepState()
	j := cold.journal
	if at, armed := alarms[r.id]; st.cancel.At != 0 && (r.state != DeadLetter || st.cancel.At > c.m.now) && (!armed || at > st.cancel.At) {
		c.report("journals", r.id, "its graceful cancellation has no alarm")
	}
	if st.childFailureUndone && r.state != Running {
		c.report("journals", r.id, "it has an undone failure, but no lease")
	}
	if missed, _ := st.missed.decode(); len(missed) > MaxMissedSteps || (len(missed) > 0 && j == nil) {
		c.report("journals", r.id, "it has %d missed steps, which its journal cannot explain", len(missed))
	}
	if j == nil {
		return
	}
	held := map[string]bool{}
	origins := map[uint32]bool{}
	for _, e := range j.all() {
		plain := e.kind() == EntrySleep && e.has(entryExtended)
		if (plain && !NamesBackoff(e.kind(), string(e.name()))) || (e.mark() == markSupplied && (e.kind() != EntryStep || e.state() != EntryDone)) {
			c.report("journals", r.id, "entry %d has a mark that does not apply to it", e.number())
		}
		if e.kind() == EntryMessage {
			held[string(e.name())] = true
		}
		if e.has(entryExternal) {
			if origins[e.origin()] {
				c.report("journals", r.id, "entry %d shares its value with another entry", e.number())
			}
			origins[e.origin()] = true
		}
	}
	for e := range j.watched() {
		if e.kind() == EntrySignal && held[string(e.mailbox())] && e.endBy(c.m.now) == 0 {
			c.report("journals", r.id, "entry %d waits although its mailbox has a message", e.number())
		}
	}
	if races, _ := j.contests(0); len(races) > 0 && c.m.isSuspended(r) {
		c.report("journals", r.id, "race %d is pending although it can be decided", races[0].number())
	}
}
