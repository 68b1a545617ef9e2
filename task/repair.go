package task

import (
	"encoding/binary"
	"fmt"
	"slices"
)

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

func (d *repair) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

// Repaired returns descriptions of the repairs and the checkpoint that writes them, which may have
// no changes. Call it after Machine.
func (l *Loader) Repaired() (notes []string, cp *Checkpoint) {
	m := l.m
	d := l.repair
	m.Freeze()
	for !m.Capture(1 << 20) {
	}
	cp = m.Frozen()
	for _, r := range d.dropped {
		if !slices.ContainsFunc(cp.Records, func(o Record) bool { return o.Kind == r.Kind && string(o.Key) == string(r.Key) }) {
			cp.Records = append(cp.Records, r)
		}
	}
	slices.SortFunc(cp.Records, compareRecords)
	for _, id := range d.lost {
		cp.Tasks = append(cp.Tasks, TaskChange{ID: id})
	}
	slices.SortFunc(cp.Tasks, func(a, b TaskChange) int { return int(a.ID) - int(b.ID) })
	m.Committed(0)
	return d.notes, cp
}

// drop marks an invalid record for deletion.
func (d *repair) drop(k Kind, key []byte, err error) {
	d.dropped = append(d.dropped, Record{Kind: k, Key: slices.Clone(key)})
	d.note("dropped: %v", err)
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
		q, _ := m.queueFor(name)
		l.repair.note("queue number %d is lost with its name and settings: its tasks are in %s", q.number, q.name)
	}
}

// repairTask fixes a task whose queue or session is lost, and reports whether its record changed.
func (l *Loader) repairTask(id ID, t *storedTask) (changed bool) {
	m := l.m
	if uint64(t.queue) >= uint64(len(m.queues)) && int(t.queue)-len(m.queues) < maxQueues-len(m.queueNames) {
		l.queuesUpTo(uint64(t.queue))
	}
	if t.origin != "" && m.queueNames[t.origin] == nil {
		_, _ = m.queueFor(t.origin)
	}
	if _, open := m.sessions.byID[t.session]; t.state == Running && !open {
		l.repair.note("task %v ran under a lost session: it is pending", id)
		t.state = Pending
		t.session = 0
		t.at = 0
		t.order = m.front
		m.front--
		changed = true
	}
	return changed
}

// repairLinks fixes the inconsistencies between the loaded records.
func (l *Loader) repairLinks() {
	l.repairParents()
	l.repairWorkflows()
	l.repairBatches()
	l.repairKeys()
	l.repairSchedules()
	l.repairQueues()
}

// markChanged marks a record for rewriting.
func (d *repair) markChanged(k Kind, id uint64) {
	d.records = append(d.records, Record{Kind: k, Key: binary.BigEndian.AppendUint64(nil, id)})
}

func (l *Loader) repairParents() {
	m := l.m
	for _, id := range sortedKeys(m.parents.byID) {
		p := m.parents.byID[id]
		live := m.index.get(id) != 0
		switch {
		case p.children == 0:
			m.parents.sum -= p.hash
			delete(m.parents.byID, id)
			l.repair.note("dropped the stored outcome of task %v, which has no dependents", id)
		case live && p.ended:
			m.parents.sum -= p.hash
			p.ended = false
			p.hash = 0
			l.repair.note("task %v is live: dropped its stored outcome", id)
		case !live && !p.ended:
			m.keepOutcome(id, None, "", nil)
			l.repair.note("task %v is lost: its dependents treat it as deleted", id)
		default:
			continue
		}
		l.repair.markChanged(KindParent, uint64(id))
	}
	m.index.after(0, func(s slot) bool {
		r := m.tasks.at(s)
		if r.state != Blocked {
			return true
		}
		for _, p := range m.coldOf(r).waits {
			if at := m.index.get(p); (at == 0 || m.tasks.at(at).state == DeadLetter) && !m.cascadePending(p, r) {
				m.cascades = append(m.cascades, cascade{p, false, m.nextID})
			}
		}
		return true
	})
}

func (l *Loader) repairWorkflows() {
	m := l.m
	for _, id := range sortedKeys(m.workflows.byID) {
		w := m.workflows.byID[id]
		c := w.counts.withLive(w.loaded)
		if c == w.counts {
			continue
		}
		l.repair.note("workflow %v has lost tasks, which count as deleted", id)
		c.Deleted = 0
		c.Deleted = uint64(w.members) - min(uint64(w.members), c.Total())
		w.counts = c
		if c.live() == 0 && w.ended == 0 {
			w.ended = m.now
			m.armWorkflow(w)
		}
		m.workflows.hashes.changed(w)
		l.repair.markChanged(KindWorkflow, uint64(id))
	}
}

func (l *Loader) repairBatches() {
	m := l.m
	counted := m.countBatches()
	for _, id := range sortedKeys(m.batches.byID) {
		b := m.batches.byID[id]
		c := b.counts.withLive(counted[id])
		if c == b.counts {
			continue
		}
		l.repair.note("batch %v has lost tasks, which count as deleted", id)
		if was, is := b.counts.Total(), c.Total(); was > is {
			c.Deleted += was - is
		}
		b.counts = c
		m.updateBatchEnd(b)
		m.armBatchIdle(b)
		m.batches.hashes.changed(b)
		l.repair.markChanged(KindBatch, uint64(id))
	}
}

func (l *Loader) repairKeys() {
	m := l.m
	for key, e := range m.unique {
		if e.until == 0 && !m.hasKey(e.holder, key) {
			m.dropKey(key)
			l.repair.dropped = append(l.repair.dropped, Record{Kind: KindUnique, Key: slices.Clone(key[:])})
		}
	}
}

func (l *Loader) repairSchedules() {
	m := l.m
	for _, name := range sortedKeys(m.schedules.byName) {
		s := m.schedules.byName[name]
		had := len(s.live)
		s.live = slices.DeleteFunc(s.live, func(id ID) bool { return !m.isRun(id) })
		end := s.ledger.next
		if n := len(s.ledger.blocks); n > 0 {
			end = s.ledger.blocks[n-1].first + uint64(s.ledger.blocks[n-1].count)
		}
		if s.ledger.next == 0 || end != s.ledger.next {
			l.repair.note("schedule %s has lost a part of its records: its history is dropped", name)
			s.ledger.next = max(s.ledger.next, end, 1)
			s.ledger.blocks = nil
			had = -1
			for _, key := range l.repair.ledgers[s.id] {
				l.repair.dropped = append(l.repair.dropped, Record{Kind: KindScheduleLedger, Key: key})
			}
		}
		if len(s.live) != had {
			m.schedules.hashes.changed(s)
			l.repair.markChanged(KindScheduleState, uint64(s.id))
		}
	}
}

func (l *Loader) repairQueues() {
	m := l.m
	m.purges = slices.DeleteFunc(m.purges, func(n uint32) bool { return n == 0 || int(n) >= len(m.queues) })
	for q := range m.allQueues() {
		if dead := q.settings.DeadLetterQueue; dead != "" && m.queueNames[dead] == nil {
			_, _ = m.queueFor(dead)
			l.repair.note("queue %s, the dead letter queue of %s, was lost and has been recreated", dead, q.name)
		}
	}
	for q := range m.allQueues() {
		if q.dirty { // recreated by the repair
			l.repair.markChanged(KindQueue, uint64(q.number))
		}
	}
}

// finish marks the repaired records as changed, and fixes the journals and fair keys that refer to
// lost tasks. It runs after the loader has cleared the marks left by loading.
func (d *repair) finish(m *Machine) {
	for _, r := range d.records {
		m.dirty.markID(r.Kind, binary.BigEndian.Uint64(r.Key))
	}
	for _, s := range d.tasks {
		m.touch(s, m.tasks.at(s))
	}
	for t := range m.fairKeys.each { // a key's record or its tasks may be lost
		m.updateStanding(m.queues[t.at.queue], t)
		m.dropFairKeyIfUnused(t)
	}
	for _, lost := range d.stopped {
		m.stopForLostStep(lost)
	}
	m.index.after(0, func(s slot) bool {
		if r := m.tasks.at(s); m.isSuspended(r) {
			before := m.journalOf(r).get(journalRemaining)
			m.failLostChildren(s, r)
			if m.journalOf(r).get(journalRemaining) != before {
				d.note("task %v has lost children, which count as failed", r.id)
				m.resumeIfReady(s, r)
			}
		}
		return true
	})
	m.endAnnouncements()
	for t := range m.fairKeys.each {
		if t.pending == 0 && (t.turn != 0 || t.used != 0) { // the fair key's tasks are lost
			t.turn = 0
			t.used = 0
			m.touchFairKey(t)
			m.dropFairKeyIfUnused(t)
		}
	}
}
