package task

// journals checks each journal against its task's state, its children and the cached values.
//
// A journal has an entry for each step, sleep, signal, message and child that a task has recorded.
// The value of an entry with the flag entryExternal is stored separately, under a number that is
// called the entry's origin, and may be cached in memory.
func (c *checker) journals() {
	alarms := firstAlarms(c.m, alarmCancel, func(a *alarm) ID { return ID(a.id) })
	cachedValues := int64(0)
	c.each(func(_ slot, rec *record) {
		cachedValues += c.journal(rec, alarms)
	})
	c.expect("journals", 0, "the number of cached values", int64(len(c.m.journals.values)), cachedValues)
}

// journal checks the journal of one task, and returns the number of its values that are cached.
func (c *checker) journal(rec *record, cancelAlarms map[ID]Time) (cachedValues int64) {
	cold := c.m.coldOf(rec)
	hasJournal := cold.journal != nil
	journalFlagMatches := hasJournal == rec.hasFlag(flagJournal)
	childFlagMatches := (cold.spawner != 0) == rec.hasFlag(flagChild)
	if !journalFlagMatches || !childFlagMatches || (hasJournal && !cold.journal.valid()) {
		c.report("journals", rec.id, "its journal or its flags are inconsistent")
		return 0
	}
	c.stepRules(rec, &cold, cancelAlarms)

	awaited := uint32(0)
	for _, entry := range cold.journal.all() {
		value := c.m.journals.cachedValue(c.m, valueKey{rec.id, entry.origin()})
		if value != nil && entry.has(entryExternal) {
			cachedValues++
			if !entry.hasValue(value) {
				c.report("journals", rec.id, "the cached value of entry %d is wrong", entry.number())
			}
		}
		if entry.has(entryAwaited) {
			awaited++
			c.awaitedEntry(rec, entry)
		}
	}
	c.suspension(rec, cold.journal, awaited)
	return cachedValues
}

// awaitedEntry checks that a journal entry that its task waits for can still finish.
func (c *checker) awaitedEntry(rec *record, entry entry) {
	child := c.m.liveChild(rec, entry)
	needsChild := entry.kind() == EntryChild && entry.deadline() == 0
	childLost := needsChild && (child == nil || child.state == DeadLetter)
	if entry.state() != EntryPending || childLost {
		c.report("journals", rec.id, "it waits for entry %d, which cannot finish", entry.number())
	}
}

// suspension checks that a task is suspended exactly if it waits for journal entries, and that its
// state, reason and deadline match those entries. awaited is the number of those entries.
func (c *checker) suspension(rec *record, journal journal, awaited uint32) {
	extra := c.m.tasks.extra(rec)
	remaining := journal.get(journalRemaining) // how many must end before the task resumes
	if !extra.reason.Suspended() {
		c.expect("journals", rec.id, "the number of awaited entries", int64(awaited+remaining), 0)
		return
	}

	reason, deadline := journal.waitsFor()
	canResume := remaining > 0 && remaining <= awaited
	matchesEntries := extra.reason == reason && extra.at == deadline
	isWaiting := rec.state == Scheduled || rec.state == Blocked
	if !canResume || !matchesEntries || !isWaiting {
		c.report("journals", rec.id,
			"it is %v and %v, which does not match the %d entries that it waits for",
			rec.state, extra.reason, awaited)
	}
}

// stepRules checks a task's mailboxes, races, missed steps and graceful cancellation. A mailbox is
// a named list of messages that were sent to the task. A race is an entry that waits for the first
// of several other entries. A missed step is a recorded step that the handler did not reach in its
// last run.
func (c *checker) stepRules(rec *record, cold *cold, cancelAlarms map[ID]Time) {
	steps := cold.stepState()
	cancelAt := steps.cancel.At
	needsAlarm := cancelAt != 0 && (rec.state != DeadLetter || cancelAt > c.m.now)
	if at, armed := cancelAlarms[rec.id]; needsAlarm && (!armed || at > cancelAt) {
		c.report("journals", rec.id, "its graceful cancellation has no alarm")
	}
	if steps.childFailureUndone && rec.state != Running {
		c.report("journals", rec.id, "it has an undone failure, but no lease")
	}

	missed, _ := steps.missed.decode()
	if len(missed) > MaxMissedSteps || (len(missed) > 0 && cold.journal == nil) {
		c.report("journals", rec.id,
			"it has %d missed steps, which its journal cannot explain", len(missed))
	}

	if cold.journal != nil {
		c.journalEntries(rec, cold.journal)
	}
}

// journalEntries checks the marks and values of a journal's entries, and that no wait or race is
// pending although it could end.
func (c *checker) journalEntries(rec *record, journal journal) {
	hasMessage := map[string]bool{} // by mailbox
	origins := map[uint32]bool{}    // of the values that are stored separately
	for _, entry := range journal.all() {
		if entry.hasStrayMark() {
			c.report("journals", rec.id,
				"entry %d has a mark that does not apply to it", entry.number())
		}
		if entry.kind() == EntryMessage {
			hasMessage[string(entry.name())] = true
		}
		if entry.has(entryExternal) {
			if origins[entry.origin()] {
				c.report("journals", rec.id,
					"entry %d shares its value with another entry", entry.number())
			}
			origins[entry.origin()] = true
		}
	}

	for entry := range journal.watched() {
		canReceive := entry.kind() == EntrySignal && hasMessage[string(entry.mailbox())]
		if canReceive && entry.endBy(c.m.now) == 0 { // it has neither ended nor timed out
			c.report("journals", rec.id,
				"entry %d waits although its mailbox has a message", entry.number())
		}
	}
	if races, _ := journal.contests(0 /* now */); len(races) > 0 && c.m.isSuspended(rec) {
		c.report("journals", rec.id,
			"race %d is pending although it can be decided", races[0].number())
	}
}

// cachedBytes recounts the bytes of the cached values.
func (t *journalTable) cachedBytes() (bytes int) {
	for _, value := range t.values {
		bytes += value.length
	}
	return bytes
}

// cachedValues returns the number of values in the arena.
func (t *journalTable) cachedValues() int { return len(t.values) }
