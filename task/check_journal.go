package task

// journals checks each journal against its task's state, its children and the cached values.
func (c *checker) journals() {
	m, cached := c.m, int64(0)
	c.each(func(_ slot, r *record) {
		cold := m.coldOf(r)
		j, x := cold.journal, m.tasks.extra(r)
		if (j != nil) != (r.flags&flagJournal != 0) || (cold.spawner != 0) != (r.flags&flagChild != 0) || j != nil && !j.valid() {
			c.report("journals", r.id, "its journal or its flags are inconsistent")
			return
		}
		awaited := uint32(0)
		for _, e := range j.all() {
			if value := m.cachedValue(valueKey{r.id, e.number()}); value != nil {
				if cached++; !e.has(entryExternal) || !e.holds(value) {
					c.report("journals", r.id, "the cached value of entry %d is wrong", e.number())
				}
			}
			if !e.has(entryAwaited) {
				continue
			}
			child := m.liveChild(r, e)
			lost := e.kind() == EntryChild && e.deadline() == 0 && (child == nil || child.state == DeadLetter)
			if awaited++; e.state() != EntryPending || lost {
				c.report("journals", r.id, "it waits for entry %d, which cannot finish", e.number())
			}
		}
		remaining := j.get(journalRemaining)
		if !x.reason.Suspended() {
			c.expect("journals", r.id, "the number of awaited entries", int64(awaited+remaining), 0)
			return
		}
		if why, at := j.waitsFor(); remaining == 0 || remaining > awaited || why != x.reason || at != x.at || r.state != Scheduled && r.state != Blocked {
			c.report("journals", r.id, "it is %v and %v, which does not match the %d entries that it waits for", r.state, x.reason, awaited)
		}
	})
	c.expect("journals", 0, "the number of cached values", int64(len(m.values)), cached)
}
