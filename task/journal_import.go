package task

import "math"

// validSteps reports whether a new task's initial journal is within the limits, and has each name and child once.
func (t *NewTask) validSteps(b *bounds) bool {
	if len(t.Steps) == 0 {
		return true
	}
	type identity struct {
		kind EntryKind
		name string
	}
	names, children := map[identity]bool{}, map[ID]bool{}
	usage := journalUsage{bytes: journalHeader + maxInlineJournal}
	for i := range t.Steps {
		e := &t.Steps[i]
		if !e.valid() || names[identity{e.Kind, e.Name}] || e.Child != 0 && children[e.Child] || !usage.admits(b, e.Name, e.Value) {
			return false
		}
		names[identity{e.Kind, e.Name}], children[e.Child] = true, true
		usage.entries, usage.bytes, usage.values = usage.entries+1, usage.bytes+entryHeader+len(e.Name), usage.values+len(e.Value)
	}
	return true
}

func (e *JournalEntry) valid() bool {
	if e.State == EntryPending && e.Kind != EntrySignal && e.Kind != EntryChild && (e.Kind != EntrySleep || e.Deadline <= 0) {
		return false // it could never finish
	}
	return e.Kind != NoEntry && e.State != 0 && validEntry(e.Name, e.Value) &&
		max(e.Number, e.Position) <= math.MaxUint32-MaxJournalEntries
}

// adoptSteps gives a task that is being created its parent and its initial journal. The entries keep their numbers if these
// ascend, because positions are compared with them.
func (m *Machine) adoptSteps(r *record, t *NewTask) {
	if t.SpawnedBy != 0 {
		r.flags |= flagChild
	}
	if len(t.Steps) == 0 {
		return
	}
	var furthest uint32
	for i := range t.Steps {
		e := &t.Steps[i]
		if j := m.openJournal(r); e.Number > j.get(journalLast) {
			j.set(journalLast, e.Number-1)
		}
		j, offset := m.appendEntry(r, e.Kind, e.Name, e.StartedAt, e.ref())
		position := e.Position
		if position == 0 && (e.Kind != EntrySignal || e.State != EntryDone) {
			position = j.get(journalLast)
		}
		j.at(offset).setPosition(position)
		furthest = max(furthest, j.at(offset).lastReached())
		if e.State != EntryPending {
			j = m.setEntry(r, j, offset, e.State, e.FinishedAt, e.Value)
		}
		if e.Omitted && e.State != EntryPending && len(e.Value) == 0 {
			j.at(offset)[entryFlags] = entryOmitted
		}
		if e.Kind != EntrySignal || e.State != EntryDone { // a worker wrote it, under a lease that began no later
			j.setTime(journalWrittenAt, m.now)
			j.setTime(journalWriterStart, max(j.time(journalWriterStart), e.StartedAt))
		}
	}
	j := m.journalOf(r)
	j.set(journalFurthest, furthest)
	j.set(journalLast, max(j.get(journalLast), furthest))
}
