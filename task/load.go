package task

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A Loader receives the contents of a state file in three steps: Record for each record other than
// a task, Task for each live task, and Machine at the end. The indexes are not stored, so the
// loader rebuilds them. Those that depend on the order of the tasks, or on several records, are
// built last.
//
// A loader from NewLoader returns an error for an inconsistent state. A loader from NewRepairer
// (repair.go) instead drops or corrects what it can, and reports its changes.

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// Loader builds a machine from the records of a state file.
type Loader struct {
	m          *Machine
	hasMeta    bool // whether the meta record, which has the feature level and counters, is loaded
	lastTaskID ID   // the ID of the last task that was loaded

	// Tasks arrive by ID, but their lists have another order. The pending and running tasks are
	// therefore collected here, and Loader.Machine sorts and links them.
	pending []orderedSlot
	running []orderedSlot

	// values describes the separately stored values of journal entries, until each is matched with
	// the entry that refers to it.
	values []loadedValue

	// repair collects the corrections. If it is nil, an inconsistent record is an error.
	repair *repair
}

// orderedSlot is a loaded task that has yet to be linked into a list: a pending task into its lane,
// which is a list in dispatch order, or a running task into its session's leases.
type orderedSlot struct {
	order   int64 // record.order of a pending task, or the token of a running task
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
func (l *Loader) Record(kind Kind, key, value []byte) error {
	err := l.loadRecord(kind, key, value)
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrNewerLevel) { // the record is not corrupt
		return err
	}

	err = fmt.Errorf("record of kind %d, key %x: %w", kind, key, err)
	if l.repair == nil || kind == KindMeta {
		return err
	}
	l.repair.drop(kind, key, err)
	return nil
}

// loadRecord passes a record to the load function of its kind. Live tasks must go through Task.
func (l *Loader) loadRecord(kind Kind, key, value []byte) error {
	if kind == liveTasks || kind >= kindEnd {
		return wire.ErrCorrupt
	}
	if !recordKinds[kind].keyed && len(key) != 8 { // the key must be a 64-bit number
		return wire.ErrCorrupt
	}
	return recordKinds[kind].load(l, key, value)
}

// LoadedTask is the stored record of a live task, as input to a Loader.
type LoadedTask struct {
	ID         ID
	Record     []byte
	PayloadLen int

	// Decode sets these fields.
	stored storedTask
	hash   uint64
	err    error
}

// Decode parses and hashes the record. It does not use the Loader, so it may run concurrently with
// the loading of other tasks.
func (t *LoadedTask) Decode() {
	t.stored, t.err = readTask(t.Record)
	t.hash = statehash.Of(uint64(t.ID), t.Record)
}

// Task loads one live task, on which Decode must have been called. Tasks must be passed by
// ascending ID. The payload stays on disk.
func (l *Loader) Task(loaded *LoadedTask) error {
	err := loaded.err
	if err == nil {
		err = l.loadTask(loaded)
	}
	if err == nil {
		return nil
	}

	err = fmt.Errorf("task %v: %w", loaded.ID, err)
	if l.repair == nil {
		return err
	}
	l.repair.lost = append(l.repair.lost, loaded.ID)
	l.repair.note("dropped: %v", err)
	return nil
}

// loadTask checks a decoded task and adds it to the machine.
func (l *Loader) loadTask(loaded *LoadedTask) error {
	m := l.m
	stored := &loaded.stored
	changed := false
	if l.repair != nil {
		changed = l.repairTask(loaded.ID, stored)
	}
	if err := l.checkTask(loaded); err != nil {
		return err
	}
	l.lastTaskID = loaded.ID

	// Store the task, and resolve the references in its rarely used (cold) fields, if it has any.
	slot, rec := l.allocTask(loaded)
	var unreachedSince Time
	if rec.cold != 0 {
		cold := m.coldOf(rec)
		if rec.state != DeadLetter {
			unreachedSince = cold.unreached.Since
		}
		repaired, err := l.linkCold(slot, rec, &cold, stored)
		if err != nil {
			return err
		}
		changed = changed || repaired
	}

	// Rebuild the indexes and the queue's counts of live tasks, which are not stored.
	queue := m.queueOf(rec)
	m.index.Put(loaded.ID, slot)
	queue.live[rec.state]++
	m.updateSummary(slot, rec, rec.state)
	queue.unreached.set(slot, unreachedSince)
	queue.countBytes(rec, None, rec.state)

	// Add the task to the state hash. A task that a repair has changed differs from its stored
	// record, so the repair must know of it.
	rec.hash = loaded.hash
	m.hashSum += rec.hash
	if changed {
		l.repair.tasks = append(l.repair.tasks, slot)
	}
	return l.indexByState(slot, rec, stored)
}

// checkTask returns an error if a task is out of order, or contradicts its payload or the records
// that were loaded before it.
func (l *Loader) checkTask(loaded *LoadedTask) error {
	m := l.m
	stored := &loaded.stored
	if loaded.ID <= l.lastTaskID || loaded.ID >= m.nextID {
		return wire.ErrCorrupt
	}
	if int(stored.payloadLen) != loaded.PayloadLen {
		return wire.ErrCorrupt
	}
	queueWasCreated := stored.queue != 0 && int(stored.queue) < len(m.queues)
	if !queueWasCreated || m.queues[stored.queue] == m.tombstone {
		return wire.ErrCorrupt
	}

	// A task's origin is the queue from which it was moved as a dead letter. That queue may have been
	// deleted since, so its absence proves corruption only if no queue has ever been deleted.
	anyQueueDeleted := m.tombstoneHash != 0
	_, originExists := m.queueNames[stored.origin]
	if stored.origin != "" && !originExists && !anyQueueDeleted {
		return fmt.Errorf("%w: its origin queue does not exist", wire.ErrCorrupt)
	}
	return nil
}

// allocTask copies a decoded task into a new slot of the task table. It does not add the task to
// any index. slab.go explains the parts of a task: its record, shape, extra and cold fields.
func (l *Loader) allocTask(loaded *LoadedTask) (slot, *record) {
	m := l.m
	stored := &loaded.stored
	slot, rec := m.tasks.Alloc()
	*rec = stored.record
	m.tasks.setExtra(rec, stored.extra)
	rec.id = loaded.ID

	stored.kind = m.kinds.Acquire(stored.kindName)
	m.tasks.setShape(rec, stored.shape)

	rec.flags |= flagOnDisk
	if loaded.PayloadLen > 0 {
		rec.flags |= flagPayloadOnDisk
	}
	m.setColdBytes(rec, stored.cold)
	return slot, rec
}

// linkCold connects a loaded task to what its cold fields refer to, such as its parents, its
// workflow and the values in its journal. It reports whether a repair has changed the task.
func (l *Loader) linkCold(
	slot slot, rec *record, cold *cold, stored *storedTask,
) (changed bool, err error) {
	m := l.m
	m.setDispatchKeys(rec, m.dispatchKeysOf(cold))
	m.addParentRefs(rec, cold.parents)
	if rec.state == DeadLetter {
		m.deadHolders.addDecoded(m, rec, cold)
	}
	if max(cold.rank, cold.blockedRank) >= m.nextID {
		return false, wire.ErrCorrupt
	}

	// Count the task in its workflow. If the workflow is missing or does not include the task, a
	// repair keeps the task without a workflow.
	enrolled := m.workflows.enroll(rec, cold)
	if !enrolled {
		if l.repair == nil {
			return false, wire.ErrCorrupt
		}
		l.repair.note("task %v was in workflow %v, which is lost", rec.id, cold.workflow)
		cold.workflow = 0
		cold.ref = ""
		rec.flags &^= flagWorkflow
		m.setCold(rec, *cold)
		changed = true
	}

	// The batch of a task with flagBatch is read from the start of its encoded cold fields, so a
	// record that has the batch elsewhere is corrupt.
	if cold.batch != 0 {
		if stored.cold[0] != coldBatch {
			return false, wire.ErrCorrupt
		}
		rec.flags |= flagBatch
	}

	// Set the alarm of a graceful cancellation, if there is one, and match the journal's entries with
	// their stored values.
	m.armCancellation(rec.id, cold.stepState().cancel)
	lostValues, err := l.linkValues(slot, rec)
	if err != nil {
		return false, err
	}
	changed = changed || lostValues

	// The task may refer to a failure streak. A repair clears a reference to an unknown one.
	knownStreak := m.loadStreakRef(cold.streak)
	if !knownStreak {
		if l.repair == nil {
			return false, wire.ErrCorrupt
		}
		current := m.coldOf(rec) // linkValues may have changed the journal
		current.streak = streakRef{}
		m.setCold(rec, current)
		changed = true
	}
	return changed, nil
}

// indexByState adds a loaded task to the indexes that its state requires.
func (l *Loader) indexByState(slot slot, rec *record, stored *storedTask) error {
	m := l.m

	// Take the keys that the task held when it was saved: its unique key, the unique key under which
	// a dead letter still receives messages, and its singleton key.
	if rec.hasFlag(flagHoldsUnique) {
		cold := m.coldOf(rec)
		key := makeUniqueKey(stored.queue, cold.uniqueKey)
		m.takeKey(m.queueOf(rec), key, rec.id, cold.windowEnd(rec.enqueued)-m.now)
	}
	if rec.state == DeadLetter && rec.hasFlag(flagJournal) {
		m.journals.loadKeptKey(m, rec)
	}
	if rec.hasFlag(flagHoldsSingleton) {
		singleton := m.singletonFor(m.queueOf(rec), m.keysOf(rec).singleton)
		if singleton == nil || singleton.holder != 0 {
			return fmt.Errorf("%w: another task holds its singleton key", wire.ErrCorrupt)
		}
		singleton.holder = rec.id
	}

	switch rec.state {
	case Pending:
		pending := orderedSlot{order: rec.order, slot: slot, session: stored.session}
		l.pending = append(l.pending, pending)
	case Running:
		owner, ok := m.sessions.byID[stored.session]
		if !ok {
			return fmt.Errorf("%w: running without a session", wire.ErrCorrupt)
		}
		rec.owner = owner
		m.undo.remember(rec.id, stored.beforeLease)
		l.running = append(l.running, orderedSlot{order: int64(stored.token), slot: slot})
	case Blocked:
		cold := m.coldOf(rec)
		m.await(rec.id, cold.waits)

		// A failure task can also wait for space in a full queue.
		if cold.awaitedQueue() != "" {
			m.roomWaiters.add(cold.awaitedQueue(), rec.id)
		}
	}

	m.timers.set(slot, m.deadline(rec))
	return nil
}

// Machine finishes loading and returns the machine. Nothing may be loaded afterwards.
func (l *Loader) Machine() (*Machine, error) {
	m := l.m
	hasQueuesOrTasks := len(m.queues) > 1 || m.tasks.Live() > 0 // no queue has the number 0
	if !l.hasMeta && hasQueuesOrTasks {
		return nil, fmt.Errorf("the counters record is missing: %w", wire.ErrCorrupt)
	}

	// Link the records that refer to each other. A repair corrects the links before they are checked.
	l.linkInOrder()
	if err := errors.Join(l.linkBatches(), l.dropUnusedValues()); err != nil {
		return nil, err
	}
	if l.repair != nil {
		l.repairLinks()
	}
	if err := l.checkReferences(); err != nil {
		return nil, err
	}

	// Rebuild the state that is derived from the complete set of records: the order of each session's
	// sticky keys, the throttled queues and fair keys, the batch callbacks that wait for a queue, and
	// the indexes of schedules.
	m.sortSticky()
	m.documents.finishLoading(m)
	m.resumeLimits()
	m.loading = false
	m.batches.resumeWaiters(m)
	if err := m.schedules.finishLoading(m); err != nil {
		return nil, err
	}
	if err := l.checkDeadLetterQueues(); err != nil {
		return nil, err
	}

	// Loading has marked records as changed, although they equal those in the state file. The marks
	// are cleared before a repair marks the records that it has really changed.
	m.dirty.records = newRecordSet()
	if l.repair != nil {
		l.repair.finish(m)
	}

	// Build the quotas from their documents, and then measure how much of them the records use.
	m.quotas.resume(m)
	m.meter.settle(m)
	return m, nil
}

// linkInOrder links the pending tasks into their lanes in dispatch order, and the running tasks
// into their sessions in the order of their leases.
func (l *Loader) linkInOrder() {
	m := l.m
	byOrder := func(a, b orderedSlot) int { return cmp.Compare(a.order, b.order) }
	slices.SortFunc(l.pending, byOrder)
	slices.SortFunc(l.running, byOrder)

	for _, pending := range l.pending {
		m.linkFor(pending.slot, m.tasks.At(pending.slot), pending.session)
	}
	for _, running := range l.running {
		rec := m.tasks.At(running.slot)
		m.sessions.link(&m.tasks, running.slot, rec)
		m.queueOf(rec).running.add(&m.tasks, running.slot)
		m.occupy(rec)
		// Create the record of the task's fair key, even for the empty key, so that BusiestKeys
		// finds it.
		m.fairKeyOf(m.queueOf(rec), m.keysOf(rec))
	}
}

// checkReferences checks the purges, parent outcomes and workflows against the queues and tasks.
func (l *Loader) checkReferences() error {
	m := l.m
	for _, number := range m.purges {
		if int(number) >= len(m.queues) || number == 0 {
			return fmt.Errorf("purge of an unknown queue: %w", wire.ErrCorrupt)
		}
	}
	if !m.checkParents() || !m.workflows.matchesLoadedTasks() {
		return fmt.Errorf("parent outcomes or workflow counts do not match the tasks: %w",
			wire.ErrCorrupt)
	}
	return nil
}

// checkDeadLetterQueues checks that the dead letter queue of every queue exists.
func (l *Loader) checkDeadLetterQueues() error {
	for queue := range l.m.allQueues() {
		name := queue.settings.DeadLetterQueue
		if name != "" && l.m.queueNames[name] == nil {
			return fmt.Errorf("the dead letter queue of queue %s does not exist: %w",
				queue.name, wire.ErrCorrupt)
		}
	}
	return nil
}
