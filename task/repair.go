package task

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// A repair makes a damaged state file usable again, when some of its records are lost or invalid. It
// runs as part of loading, in four steps:
//
//  1. While the records are read, invalid ones are dropped, and lost queues get placeholders.
//  2. repairLinks fixes the loaded records that refer to lost ones.
//  3. repair.finish marks what was changed for saving, and fixes the journals and fair keys.
//  4. Repaired returns notes for the operator, and the checkpoint that writes the changes.
//
// A parent is a task on which other tasks depend. A run is the task, workflow or batch that a
// schedule creates for one tick, and a schedule's ledger is its history of recent ticks.

// repair collects the changes of a repairing Loader. Instead of refusing a damaged state, such a
// loader drops invalid records and fixes the references to them. These changes do not come from the
// log, so a repaired member must not share a cluster with other members.
type repair struct {
	notes   []string
	dropped []Record        // records to delete from the state file
	lost    []ID            // tasks to delete from the state file
	tasks   []slot          // tasks to rewrite
	stopped []lostStep      // tasks that would repeat a step
	records []Record        // kinds and keys of the records to rewrite
	ledgers map[ID][][]byte // keys of the ledger records, by schedule
}

// NewRepairer returns a Loader that repairs a damaged state instead of refusing it.
func NewRepairer(supported uint32) *Loader {
	l := NewLoader(supported)
	l.repair = &repair{ledgers: map[ID][][]byte{}}
	return l
}

// note describes a change for the operator.
func (r *repair) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

// Repaired returns descriptions of the repairs and the checkpoint that writes them, which may have
// no changes. Call it after Machine.
func (l *Loader) Repaired() (notes []string, cp *Checkpoint) {
	const tasksPerCapture = 1 << 20
	m := l.m
	m.Freeze()
	for done := false; !done; {
		done = m.Capture(tasksPerCapture)
	}
	cp = m.Frozen()

	// A dropped record is deleted, unless the checkpoint already has a change for its key.
	for _, dropped := range l.repair.dropped {
		sameKey := func(other Record) bool {
			return other.Kind == dropped.Kind && string(other.Key) == string(dropped.Key)
		}
		if !slices.ContainsFunc(cp.Records, sameKey) {
			cp.Records = append(cp.Records, dropped)
		}
	}
	slices.SortFunc(cp.Records, compareRecords)

	for _, id := range l.repair.lost {
		cp.Tasks = append(cp.Tasks, TaskChange{ID: id})
	}
	slices.SortFunc(cp.Tasks, func(a, b TaskChange) int { return int(a.ID) - int(b.ID) })

	m.Committed(0 /* payloadBudget */)
	return l.repair.notes, cp
}

// drop marks an invalid record for deletion.
func (r *repair) drop(kind Kind, key []byte, err error) {
	r.dropped = append(r.dropped, Record{Kind: kind, Key: slices.Clone(key)})
	r.note("dropped: %v", err)
}

// queuesUpTo creates placeholders for lost queues up to the given number, so that their tasks can
// be loaded.
func (l *Loader) queuesUpTo(number uint64) {
	m := l.m
	for uint64(len(m.queues)) <= number && len(m.queueNames) < maxQueues {
		name := fmt.Sprintf("lost-%d", len(m.queues))
		for m.queueNames[name] != nil {
			name += "-"
		}
		queue, _ := m.queueFor(name)
		l.repair.note("queue number %d is lost with its name and settings: its tasks are in %s",
			queue.number, queue.name)
	}
}

// repairTask fixes a task whose queue or session is lost, and reports whether its record changed.
func (l *Loader) repairTask(id ID, stored *storedTask) (changed bool) {
	m := l.m
	queueLost := uint64(stored.queue) >= uint64(len(m.queues))
	placeholdersFit := int(stored.queue)-len(m.queues) < maxQueues-len(m.queueNames)
	if queueLost && placeholdersFit {
		l.queuesUpTo(uint64(stored.queue))
	}
	if stored.origin != "" && m.queueNames[stored.origin] == nil {
		_, _ = m.queueFor(stored.origin)
	}

	if _, open := m.sessions.byID[stored.session]; open || stored.state != Running {
		return false
	}

	// The task loses its lease, and goes to the front of its queue.
	l.repair.note("task %v ran under a lost session: it is pending", id)
	stored.state = Pending
	stored.session = 0
	stored.at = 0
	stored.order = m.front
	m.front--
	return true
}

// repairLinks fixes the inconsistencies between the loaded records.
func (l *Loader) repairLinks() {
	l.repairParents()
	l.repairBlockedTasks()
	l.repairWorkflows()
	l.repairBatches()
	l.repairKeys()
	l.repairSchedules()
	l.repairQueues()
}

// markChanged marks a record for rewriting.
func (r *repair) markChanged(kind Kind, id uint64) {
	key := binary.BigEndian.AppendUint64(nil, id)
	r.records = append(r.records, Record{Kind: kind, Key: key})
}

// repairParents restores the rule that a task with dependents is either live or has a stored
// outcome, and that no other task has one.
func (l *Loader) repairParents() {
	m := l.m
	for _, id := range sortedKeys(m.parents.byID) {
		parent := m.parents.byID[id]
		live := m.index.Get(id) != 0
		switch {
		case parent.children == 0:
			m.parents.sum -= parent.hash
			delete(m.parents.byID, id)
			l.repair.note("dropped the stored outcome of task %v, which has no dependents", id)
		case live && parent.ended:
			m.parents.sum -= parent.hash
			parent.ended = false
			parent.hash = 0
			l.repair.note("task %v is live: dropped its stored outcome", id)
		case !live && !parent.ended:
			m.keepOutcome(ParentOutcome{ID: id, State: None})
			l.repair.note("task %v is lost: its dependents treat it as deleted", id)
		default:
			continue
		}
		l.repair.markChanged(KindParent, uint64(id))
	}
}

// repairBlockedTasks adds a cascade for each ended parent that a blocked task would otherwise wait
// for forever. The cascade notifies the parent's children that it did not complete.
func (l *Loader) repairBlockedTasks() {
	m := l.m
	m.index.After(0, func(slot slot) bool {
		rec := m.tasks.At(slot)
		if rec.state != Blocked {
			return true
		}
		for _, parent := range m.coldOf(rec).waits {
			if m.missedParentEnd(parent, rec) {
				m.cascades = append(m.cascades, cascade{parent: parent, ok: false, below: m.nextID})
			}
		}
		return true
	})
}

// repairKeys frees the unique keys that have neither a window nor a task that holds them.
func (l *Loader) repairKeys() {
	m := l.m
	for key, entry := range m.unique {
		if entry.until == 0 && !m.hasKey(entry.holder, key) {
			m.dropKey(key)
			record := Record{Kind: KindUnique, Key: slices.Clone(key[:])}
			l.repair.dropped = append(l.repair.dropped, record)
		}
	}
}

// repairQueues drops the purges of queues that do not exist, and recreates lost dead letter queues.
func (l *Loader) repairQueues() {
	m := l.m
	m.purges = slices.DeleteFunc(m.purges, func(number uint32) bool {
		return number == 0 || int(number) >= len(m.queues)
	})

	for queue := range m.allQueues() {
		if target := queue.settings.DeadLetterQueue; target != "" && m.queueNames[target] == nil {
			_, _ = m.queueFor(target)
			l.repair.note("queue %s, the dead letter queue of %s, was lost and has been recreated",
				target, queue.name)
		}
	}
	for queue := range m.allQueues() {
		if queue.dirty { // recreated by the repair
			l.repair.markChanged(KindQueue, uint64(queue.number))
		}
	}
}

// finish marks the repaired records as changed, and fixes the journals and fair keys that refer to
// lost tasks. It runs after the loader has cleared the marks left by loading.
func (r *repair) finish(m *Machine) {
	for _, record := range r.records {
		m.dirty.markID(record.Kind, binary.BigEndian.Uint64(record.Key))
	}
	for _, slot := range r.tasks {
		m.touch(slot, m.tasks.At(slot))
	}
	for key := range m.fairKeys.each { // a key's record or its tasks may be lost
		m.updateStanding(m.queues[key.at.queue], key)
		m.dropFairKeyIfUnused(key)
	}

	for _, lost := range r.stopped {
		m.stopForLostStep(lost)
	}
	m.index.After(0, func(slot slot) bool {
		r.repairSuspension(m, slot)
		return true
	})
	m.endAnnouncements()

	// A queue serves its fair keys in turn. A key whose pending tasks are lost must not keep its
	// place in that round.
	for key := range m.fairKeys.each {
		hasTurn := key.turn != 0 || key.used != 0
		if key.pending == 0 && hasTurn {
			key.turn = 0
			key.used = 0
			m.touchFairKey(key)
			m.dropFairKeyIfUnused(key)
		}
	}
}

// repairSuspension fails the lost children of a suspended task, and resumes the task if it waits for
// nothing else.
func (r *repair) repairSuspension(m *Machine, slot slot) {
	rec := m.tasks.At(slot)
	if !m.isSuspended(rec) {
		return
	}
	remaining := m.journalOf(rec).get(journalRemaining)
	durable(slot, rec).failLostChildren(m)
	if m.journalOf(rec).get(journalRemaining) != remaining {
		r.note("task %v has lost children, which count as failed", rec.id)
		durable(slot, rec).resumeIfReady(m)
	}
}
