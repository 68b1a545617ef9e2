package task

import "slices"

// This file is the read API of journals, which record the durable steps of a task. Readers get the
// same copies as workers do (journal_page.go). journal_retry_view.go predicts the effects of retries
// and repairs, and journal_delta_view.go finds what has changed since a worker's last read.

// addState adds what the task's stepState has to the page of the entries after a number.
func (p *JournalPage) addState(steps stepState, after uint32) {
	p.Iterations = steps.iterations.list()
	if after == 0 { // the first page
		p.Digests = steps.digests.list()
	}
}

// page copies the entries whose numbers are greater than after, as many as fit in budget bytes. It
// calls fill to add each entry's value.
func (j journal) page(after uint32, budget int, fill func(*JournalEntry, entry)) JournalPage {
	skipNone := func(entry) bool { return false }
	return j.pageWithout(skipNone, after, budget, fill)
}

// Journal returns a live task's entries whose numbers are greater than after, as many as fit in
// budget bytes. It returns false if the task is not live.
func (v View) Journal(id ID, after uint32, budget int) (JournalPage, bool) {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return JournalPage{}, false
	}
	return v.journalPage(v.m.tasks.At(slot), after, budget), true
}

// journalPage implements Journal.
func (v View) journalPage(rec *record, after uint32, budget int) JournalPage {
	fill := func(out *JournalEntry, e entry) { v.m.journals.copyValue(v.m, out, rec.id, e) }
	page := v.m.journalOf(rec).page(after, budget, fill)
	page.addState(v.m.stepStateOf(rec), after)
	return page
}

// NamedEntry returns an entry of a live task's journal. Its kind is NoEntry if there is no such
// entry. It returns false if the task is not live.
func (v View) NamedEntry(id ID, kind EntryKind, name string) (out JournalEntry, live bool) {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return out, false
	}

	journal := v.m.journalOf(v.m.tasks.At(slot))
	if _, stored := journal.findByName(kind, name); stored != nil {
		out = journal.view(stored)
		v.m.journals.copyValue(v.m, &out, id, stored)
	}
	return out, true
}

// Awaited returns up to limit of the entries that a suspended task waits for, how many there are,
// and whether one is enough to resume it.
func (v View) Awaited(id ID, limit int) (entries []JournalEntry, total int, first bool) {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return nil, 0, false
	}

	journal := v.m.journalOf(v.m.tasks.At(slot))
	for e := range journal.watched() {
		if e.kind() == EntryRace {
			continue // its candidates follow
		}
		total++
		if total <= limit {
			entries = append(entries, journal.view(e))
		}
	}
	needed := int(journal.get(journalRemaining))
	return entries, total, needed < total
}

// AwaitsSignal reports whether the recipient of a signal has a pending wait for it.
func (v View) AwaitsSignal(c *Signal) bool {
	slot := v.m.index.Get(c.recipient(v.m))
	if slot == 0 {
		return false
	}
	journal := v.m.journalOf(v.m.tasks.At(slot))
	mailbox := journal.openMailbox(c.Name, 0 /* now */) // ignores the deadlines
	return mailbox.receiver != 0
}

// UnexpectedSignals returns the names of up to limit signals that a live task has received since it
// last started, and that it was not waiting for.
func (v View) UnexpectedSignals(id ID, limit int) (names []string) {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return nil
	}

	rec := v.m.tasks.At(slot)
	lastStart := v.m.tasks.extra(rec).started
	for _, e := range v.m.journalOf(rec).all() {
		if len(names) >= limit {
			break
		}
		if !e.isUnreceived() || e.ended() <= lastStart {
			continue
		}
		if name := string(e.name()); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// ReadJournal is View.Journal for a task from DecodeFinished or DecodeTask.
func (t *Task) ReadJournal(after uint32, budget int) JournalPage {
	page := t.journal.page(after, budget, t.copyEntryValue)
	page.addState(decodeStepState(t.steps), after)
	return page
}

// copyEntryValue is journalTable.copyValue for a decoded task.
func (t *Task) copyEntryValue(out *JournalEntry, stored entry) {
	if !stored.has(entryExternal) || !t.State.Finished() {
		out.fill(stored, stored.inlineValue())
		return
	}

	// The history does not keep external values. A failed step with a detail has the start of its
	// error text in its extension, unless that was cut to one byte; see journal.errorStart.
	out.DetailLen = 0
	if text := stored.extension(); stored.detailLen() > 0 && len(text) > 1 {
		out.Value = slices.Clone(text)
		out.ValueLen = uint32(len(text))
		return
	}
	out.Omitted = true
}

// HasSignal reports whether a task from DecodeFinished received a signal.
func (t *Task) HasSignal(name string) bool {
	_, e := t.journal.findByName(EntrySignal, name)
	return e != nil && e.state() == EntryDone
}

// InterruptsWait reports whether a task would get a requested cancellation if it waited for the
// given entries.
func (v View) InterruptsWait(id ID, await []uint32) bool {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return false
	}
	sorted := slices.Sorted(slices.Values(await))
	interrupted := v.m.toInterrupt(v.m.tasks.At(slot), sorted)
	return len(interrupted) > 0
}

// LastPendingChild returns the newest child of a live task that is waiting for a worker, or 0.
func (v View) LastPendingChild(id ID) (child ID) {
	if slot := v.m.index.Get(id); slot != 0 {
		for _, entry := range v.m.journalOf(v.m.tasks.At(slot)).all() {
			if v.m.liveState(entry.child()) == Pending {
				child = entry.child()
			}
		}
	}
	return child
}

// Abandoned returns the children that the next Tick cancels.
func (v View) Abandoned() []ID { return append([]ID(nil), v.m.journals.abandoned...) }

// HasChild reports whether the journal of a live task has an entry for a child.
func (v View) HasChild(parent, child ID) bool {
	slot := v.m.index.Get(parent)
	if slot == 0 || child == 0 {
		return false
	}
	journal := v.m.journalOf(v.m.tasks.At(slot))
	return journal.ofChild(child) != 0
}

// KeyHolder returns the task that receives the signals for a unique key, or 0.
func (v View) KeyHolder(queue, key string) ID {
	signal := Signal{Queue: queue, UniqueKey: key}
	return signal.recipient(v.m)
}

// unreceived returns the number of signals and messages that the handler has not reached.
func (j journal) unreceived() (count uint32) {
	for _, e := range j.all() {
		if e.isUnreceived() {
			count++
		}
	}
	return count
}

// awaitedMailboxes returns the sorted names of the signals and mailboxes that a suspended task
// waits for.
func (j journal) awaitedMailboxes() (names []string) {
	for e := range j.watched() {
		if e.kind() == EntrySignal {
			names = append(names, string(e.mailbox()))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
