package task

// deadHolders checks the index of the dead letters that can become outdated.
func (c *checker) deadHolders() {
	m := c.m
	listed := 0
	c.each(func(_ slot, rec *record) {
		if rec.state != DeadLetter {
			return
		}
		cold := m.coldOf(rec)
		switch {
		case cold.uniqueKey == "":
		case m.deadHolders.has(m.asDeadHolder(rec, &cold)):
			listed++
		case cold.canBecomeOutdated():
			c.report("unique keys", rec.id, "it is a dead letter that a later task with its key would not find")
		}
	})
	c.expect("unique keys", 0, "the number of listed dead letters", int64(m.deadHolders.entries.Len()), int64(listed))
}
