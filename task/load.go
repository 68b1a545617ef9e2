package task

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// Loader builds a machine from the records of a state file.
type Loader struct {
	m       *Machine
	meta    bool
	last    ID
	pending []orderedSlot
	running []orderedSlot
	values  []loadedValue
	repair  *repair // if nil, inconsistent records are errors
}

type orderedSlot struct {
	order   int64
	slot    slot
	session uint64 // session for which a pending task is reserved
}

// NewLoader returns an empty loader. The loader and its machine return ErrNewerLevel for feature
// levels above supported.
func NewLoader(supported uint32) *Loader {
	l := &Loader{m: NewMachine()}
	l.m.loading = true
	l.m.supported = supported
	return l
}

// Record loads one record. Records must be passed in the order of Kinds, by ascending key within a
// kind, and before the first task. An error means that the record is invalid or out of order.
func (l *Loader) Record(k Kind, key, value []byte) error {
	if err := l.record(k, key, value); err != nil {
		if errors.Is(err, ErrNewerLevel) { // the record is not corrupt
			return err
		}
		err = fmt.Errorf("record of kind %d, key %x: %w", k, key, err)
		if l.repair == nil || k == KindMeta {
			return err
		}
		l.repair.drop(k, key, err)
	}
	return nil
}

func (l *Loader) record(k Kind, key, value []byte) error {
	if k == liveTasks || k >= kindEnd || !recordKinds[k].keyed && len(key) != 8 {
		return errCorrupt
	}
	return recordKinds[k].load(l, key, value)
}

// LoadedTask is the stored record of a live task, as input to a Loader.
type LoadedTask struct {
	ID         ID
	Record     []byte
	PayloadLen int

	stored storedTask
	hash   uint64
	err    error
}

// Decode parses and hashes the record. It does not use the Loader, so it may run concurrently with
// the loading of other tasks.
func (t *LoadedTask) Decode() {
	t.stored, t.err = readTask(t.Record)
	t.hash = hashOf(uint64(t.ID), t.Record)
}

// Task loads one live task, on which Decode must have been called. Tasks must be passed by
// ascending ID. The payload stays on disk.
func (l *Loader) Task(t *LoadedTask) error {
	id, err := t.ID, t.err
	if err == nil {
		err = l.task(t)
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("task %v: %w", id, err)
	if l.repair == nil {
		return err
	}
	l.repair.lost = append(l.repair.lost, id)
	l.repair.note("dropped: %v", err)
	return nil
}

func (l *Loader) task(loaded *LoadedTask) error {
	m := l.m
	id := loaded.ID
	t := &loaded.stored
	payloadLen := loaded.PayloadLen
	changed := l.repair != nil && l.repairTask(id, t)
	if id <= l.last || id >= m.nextID || int(t.payloadLen) != payloadLen || t.queue == 0 || int(t.queue) >= len(m.queues) || m.queues[t.queue] == m.tombstone {
		return errCorrupt
	}
	if _, ok := m.queueNames[t.origin]; t.origin != "" && !ok && m.tombstoneHash == 0 {
		return fmt.Errorf("%w: its origin queue does not exist", errCorrupt)
	}
	l.last = id
	s, r := m.tasks.alloc()
	*r = t.record
	m.tasks.setExtra(r, t.extra)
	r.id = id
	t.kind = m.kinds.acquire(t.kindName)
	m.tasks.setShape(r, t.shape)
	r.flags |= flagOnDisk
	if payloadLen > 0 {
		r.flags |= flagPayloadOnDisk
	}
	m.setColdBytes(r, t.cold)
	var unreached Time
	if r.cold != 0 {
		c := m.coldOf(r)
		m.setDispatchKeys(r, m.dispatchKeysOf(&c))
		m.addParentRefs(r, c.parents)
		if r.state != DeadLetter {
			unreached = c.unreached.Since
		}
		if max(c.rank, c.blockedRank) >= m.nextID {
			return errCorrupt
		}
		if !m.enroll(r, &c) {
			if l.repair == nil {
				return errCorrupt
			}
			l.repair.note("task %v was in workflow %v, which is lost", id, c.workflow)
			c.workflow, c.ref = 0, ""
			r.flags &^= flagWorkflow
			m.setCold(r, c)
			changed = true
		}
		if c.batch != 0 {
			if t.cold[0] != coldBatch {
				return errCorrupt
			}
			r.flags |= flagBatch
		}
		m.armCancellation(id, c.stepState().cancel)
		repaired, err := l.linkValues(r)
		if err != nil {
			return err
		}
		changed = changed || repaired
		if !m.loadStreakRef(c.streak) {
			if l.repair == nil {
				return errCorrupt
			}
			c = m.coldOf(r)
			c.streak = streakRef{}
			m.setCold(r, c)
			changed = true
		}
	}
	m.index.put(id, s)
	m.queueOf(r).live[r.state]++
	m.updateSummary(s, r, r.state)
	m.queueOf(r).unreached.set(s, unreached)
	m.queueOf(r).countBytes(r, None, r.state)
	r.hash = loaded.hash
	m.hashSum += r.hash
	if changed {
		l.repair.tasks = append(l.repair.tasks, s)
	}
	return l.enter(s, r, t)
}

// enter adds a loaded task to the indexes that its state requires.
func (l *Loader) enter(s slot, r *record, t *storedTask) error {
	m := l.m
	if r.flags&flagUnique != 0 {
		c := m.coldOf(r)
		m.takeKey(m.queueOf(r), makeUniqueKey(t.queue, c.uniqueKey), r.id, c.windowEnd(r.enqueued)-m.now)
	}
	if r.state == DeadLetter && r.flags&flagJournal != 0 {
		if key := m.stepStateOf(r).keptKey; len(key) > 0 {
			m.keptKeys[uniqueKey(key)] = r.id
		}
	}
	if r.flags&flagHoldsKey != 0 {
		g := m.singletonFor(m.queueOf(r), m.keysOf(r).singleton)
		if g == nil || g.holder != 0 {
			return fmt.Errorf("%w: another task holds its singleton key", errCorrupt)
		}
		g.holder = r.id
	}
	switch r.state {
	case Pending:
		l.pending = append(l.pending, orderedSlot{r.order, s, t.session})
	case Running:
		owner, ok := m.sessions.byID[t.session]
		if !ok {
			return fmt.Errorf("%w: running without a session", errCorrupt)
		}
		r.owner = owner
		m.undo.remember(r.id, t.before)
		l.running = append(l.running, orderedSlot{order: int64(t.token), slot: s})
	case Blocked:
		c := m.coldOf(r)
		m.await(r.id, c.waits)
		if c.awaitedQueue() != "" {
			m.roomWaiters.add(c.awaitedQueue(), r.id)
		}
	}
	m.timers.set(s, m.deadline(r))
	return nil
}

// Machine finishes loading and returns the machine. No more records or tasks may be loaded afterwards.
func (l *Loader) Machine() (*Machine, error) {
	m := l.m
	if !l.meta && (len(m.queues) > 1 || m.tasks.live > 0) {
		return nil, fmt.Errorf("the counters record is missing: %w", errCorrupt)
	}
	for _, list := range [][]orderedSlot{l.pending, l.running} {
		slices.SortFunc(list, func(a, b orderedSlot) int { return cmp.Compare(a.order, b.order) })
	}
	for _, p := range l.pending {
		m.linkFor(p.slot, m.tasks.at(p.slot), p.session)
	}
	for _, r := range l.running {
		t := m.tasks.at(r.slot)
		m.sessions.link(&m.tasks, r.slot, t)
		m.queueOf(t).running.add(&m.tasks, r.slot)
		m.occupy(t)
		m.fairKeyOf(m.queueOf(t), m.keysOf(t)) // BusiestKeys needs even the empty key
	}
	if err := errors.Join(l.linkBatches(), l.dropUnusedValues()); err != nil {
		return nil, err
	}
	if l.repair != nil {
		l.repairLinks()
	}
	for _, n := range m.purges {
		if int(n) >= len(m.queues) || n == 0 {
			return nil, fmt.Errorf("purge of an unknown queue: %w", errCorrupt)
		}
	}
	if !m.checkParents() || !m.checkWorkflows() {
		return nil, fmt.Errorf("parent outcomes or workflow counts do not match the tasks: %w", errCorrupt)
	}
	m.sortSticky()
	m.documents.loaded = m.lastToken
	m.resumeLimits()
	m.loading = false
	m.resumeWaiters()
	if err := m.finishLoadingSchedules(); err != nil {
		return nil, err
	}
	for q := range m.allQueues() {
		if dead := q.settings.DeadLetterQueue; dead != "" && m.queueNames[dead] == nil {
			return nil, fmt.Errorf("the dead letter queue of queue %s does not exist: %w", q.name, errCorrupt)
		}
	}
	m.dirty.records = newRecordSet()
	if l.repair != nil {
		l.repair.finish(m)
	}
	m.resumeQuotas()
	m.settleMeter()
	return m, nil
}
