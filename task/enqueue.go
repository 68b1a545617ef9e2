package task

import (
	"hash/crc32"
	"math"
	"slices"
)

// This file creates tasks. Enqueue.apply deduplicates a retried request, acceptFor decides whether
// each task may be created, and create builds it. Schedules, workflows, batches and durable steps
// also create their tasks through acceptFor.
//
// "A task in memory" in doc.go defines slot, record, shape, extra and cold.

// castagnoli is the table of CRC-32C, the checksum of payloads and journal values.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Enqueue implements Command.

func (*Enqueue) opcode() opcode      { return opEnqueue }
func (c *Enqueue) creates() creation { return creation{tasks: len(c.Tasks)} }

func (c *Enqueue) level() uint32 {
	level := max(levelOf(c.Tasks), ownerLevel(c.Owner))
	if c.Digest != 0 {
		return max(level, LevelEnqueueDigest)
	}
	return level
}

func (c *Enqueue) needs(w *needWalk) {
	for i := range c.Tasks {
		need := w.newTask(&c.Tasks[i])
		need.separate = true // a quota can refuse this task and admit the others
		w.yield(need)
	}
}

func (c *Enqueue) isPredictable(m *Machine) bool {
	for i := range c.Tasks {
		if !m.alwaysAccepts(&c.Tasks[i]) {
			return false
		}
	}
	return c.Producer == 0 || m.producers[c.Producer] != nil
}

// apply accepts or refuses each task of a command, once per (producer, sequence, part). If any
// parent must be resolved again, the whole command is refused before a task is created or a
// response is recorded.
func (c *Enqueue) apply(m *Machine) Result {
	var sender *producer
	if c.Producer != 0 {
		sender = m.producers[c.Producer]
		if sender == nil {
			// Without the producer's responses, a retry would look like a new request.
			return Result{Code: UnknownProducer}
		}
		claimed := m.claimProducer(sender, c.Owner)
		if !claimed {
			return Result{Code: UnknownProducer}
		}
		defer m.touchProducer(sender)
		if recorded, known := sender.replay(c); known {
			return recorded
		}
	}

	for i := range c.Tasks {
		if _, code := m.resolveParents(&c.Tasks[i]); code == ResolveAgain {
			return Result{Code: ResolveAgain}
		}
	}

	items := m.acceptAll(c.Tasks)
	if c.Digest != 0 && len(items) > 0 {
		items[0].Other = c.Digest // recorded with the response, so that a retry returns it too
	}
	if sender != nil {
		sender.recordResponse(c, items)
	}
	return Result{Items: items}
}

func (m *Machine) acceptAll(tasks []NewTask) []Item {
	items := make([]Item, len(tasks))
	for i := range tasks {
		items[i] = m.accept(&tasks[i])
	}
	return items
}

// accept creates one task, or returns the reason for refusing it.
func (m *Machine) accept(task *NewTask) Item { return m.acceptFor(task, source{}) }

// source identifies the schedule tick or workflow that creates a task. It is zero for a plain
// enqueue.
type source struct {
	tick     tickRef   // zero unless a schedule creates the task
	workflow *workflow // may be nil
}

// acceptFor is accept for a task with a source.
func (m *Machine) acceptFor(task *NewTask, by source) Item {
	if len(task.Payload) > maxPayload || !task.validSteps(&m.bounds) {
		return Item{Code: Invalid}
	}
	if task.Queue == refusedQueue && m.level >= LevelQuotas {
		// The leader has proposed this placeholder for a task that a quota refuses.
		return Item{Code: QuotaExceeded}
	}

	queue, code := m.queueFor(task.Queue)
	if code != OK {
		return Item{Code: code}
	}
	if queue.mode == QueueDraining {
		return Item{Code: Draining}
	}
	if code := m.admitToBatch(task); code != OK {
		return Item{Code: code}
	}
	deps, code := m.resolveParents(task)
	if code != OK {
		return Item{Code: code}
	}

	if task.UniqueKey == "" {
		if !queue.admits(len(task.Payload), nil) {
			return Item{Code: QueueFull}
		}
		return m.create(queue, task, uniqueKey{}, &deps, by)
	}

	// The unique key comes last. Resolving it can cancel its holder, and after that nothing may
	// refuse the new task.
	key := makeUniqueKey(queue.number, task.UniqueKey)
	if task.Batch != 0 && !m.mayJoinBatch(key, task.UniqueMode) {
		return Item{Code: TooManyBatches}
	}
	resp, free := m.resolveUniqueKey(queue, key, task, deps.waits)
	if !free {
		return m.joinBatch(task.Batch, resp)
	}
	return m.create(queue, task, key, &deps, by)
}

// resolveUniqueKey applies a new task's unique mode, which may debounce or cancel the key's current
// holder. It returns true if the task can be created: the key is available and the queue has space.
// Otherwise it returns the response for the task.
func (m *Machine) resolveUniqueKey(
	queue *queue, key uniqueKey, task *NewTask, waits []ID,
) (resp Item, free bool) {
	m.sweepHolder(key, waits)
	if task.UniqueMode == UniqueDebounce {
		resp, done := m.debounce(queue, key, task)
		if done {
			return resp, false
		}
	}

	resp, holderSlot, free := m.claim(key, task.UniqueMode)
	if !free && !m.isRerun(key, task) {
		return resp, false
	}
	if holderSlot == 0 {
		if !queue.admits(len(task.Payload), nil) {
			return Item{Code: QueueFull}, false
		}
		return Item{}, true
	}

	holder := m.tasks.at(holderSlot)
	if m.yieldsKey(holder, task) {
		// The holder continues without the key, so the queue needs space for both tasks.
		if !queue.admits(len(task.Payload), nil) {
			return Item{Code: QueueFull}, false
		}
		m.touch(holderSlot, holder)
		m.tasks.setUnique(holder, false)
		return Item{}, true
	}

	// The new task replaces the holder. It can use the holder's space, but cannot depend on it.
	if slices.Contains(waits, holder.id) {
		return Item{ID: holder.id, Code: DependencyFailed}, false
	}
	if !queue.admits(len(task.Payload), holder) {
		return Item{Code: QueueFull}, false
	}
	m.toFinished(holderSlot, holder, Cancelled, ReasonReplaced, nil)
	return Item{}, true
}

// create creates a task that has passed all admission checks.
func (m *Machine) create(
	queue *queue, task *NewTask, key uniqueKey, deps *resolvedParents, by source,
) Item {
	slot, rec := m.tasks.alloc()
	rec.id = m.nextID
	m.nextID++
	rec.enqueued = m.now

	// Copy the task into its record. The command's memory is not valid after this entry.
	shape := shape{
		queue:    queue.number,
		kind:     m.kinds.acquire(task.Kind),
		priority: task.Priority,
	}
	m.applyLimits(rec, &shape, task, &queue.settings)
	m.takePayload(rec, task.Payload)
	if deps.notNeeded != 0 {
		// The task requires the failure of a parent that has completed. It stays blocked until that
		// parent's cascade reaches it.
		deps.waits = append(deps.waits, deps.notNeeded)
	}
	hasDependencies := len(deps.waits) > 0 || len(deps.parents) > 0
	if !task.isPlain() || hasDependencies || by != (source{}) {
		shape.keys = m.initCold(rec, task, deps, by)
	}
	m.tasks.setShape(rec, shape)
	m.adoptSteps(rec, task)
	m.inherit(rec, task.Inherits)

	// Register it under its ID, queue, unique key and parents.
	m.index.put(rec.id, slot)
	queue.enqueued++
	queue.live[None]++ // transit moves it from None to its first state
	if task.UniqueKey != "" {
		m.tasks.setUnique(rec, true)
		m.takeKey(queue, key, rec.id, task.UniqueWindow)
	}
	m.addNewParentRefs(rec, task, deps.parents)
	m.await(rec.id, deps.waits)
	if deps.notNeeded != 0 {
		m.cascadeNotNeeded(deps.notNeeded)
	}
	if task.Batch != 0 {
		rec.flags |= flagBatch
	}

	blocked := len(deps.waits) > 0
	m.setInitialState(slot, rec, task, blocked)
	return Item{ID: rec.id, State: rec.state}
}

// initCold stores a new task's cold fields, and returns the number under which its dispatch keys
// are interned. The flags let later code ask about these fields without decoding them.
func (m *Machine) initCold(
	rec *record, task *NewTask, deps *resolvedParents, by source,
) (keys uint32) {
	cold := newCold(task, deps)
	cold.ordered = m.keepsOrder(task)
	if cold.ordered {
		rec.flags |= flagOrdered
	}
	if task.Batch != 0 && task.AddedBy.ID != 0 {
		by.tick = m.tickOfAdder(task)
	}
	if by.tick.schedule != "" {
		cold.tick = by.tick
		rec.flags |= flagScheduled
	}
	if w := by.workflow; w != nil {
		cold.workflow = w.id
		cold.ref = task.Ref
		rec.flags |= flagMember
	}
	m.setCold(rec, cold)
	return m.dispatchKeys.acquire(m.dispatchKeysOf(&cold), &m.requirements)
}

// keepsOrder reports whether a new task runs in enqueue order within its singleton key. A task with
// a sticky key cannot, because later tasks may overtake it while it is reserved for a worker.
func (m *Machine) keepsOrder(task *NewTask) bool {
	canOrder := task.SingletonKey != "" && task.StickyKey == ""
	return task.Ordered && canOrder && m.level >= levelOrderedKeys
}

// isPlain reports whether the task needs no cold fields.
func (t *NewTask) isPlain() bool {
	return t.presence()&^(hasRunAt|hasLimits|hasTimes) == 0 && t.callbackOf == 0
}

// setInitialState makes a new task blocked, scheduled or pending.
func (m *Machine) setInitialState(slot slot, rec *record, task *NewTask, blocked bool) {
	at := task.runAt(m.now)
	if at > m.now {
		m.noteBasis(rec, task.Delay, basisEnqueue)
	}
	if blocked {
		m.tasks.setAt(rec, at) // the task's run time once it is unblocked
		m.transit(slot, rec, Blocked)
		return
	}

	// The rerun of a child has the same parent, but is not added under that parent's lease.
	isNewChild := task.SpawnedBy != 0 && task.SpawnedBy == task.AddedBy.ID
	if isNewChild {
		m.toBegunAt(slot, rec, at)
		return
	}
	m.toScheduled(slot, rec, at)
}

// applyLimits sets a task's limits from its own options, the queue's settings or the built-in
// defaults, in that order.
func (m *Machine) applyLimits(rec *record, shape *shape, task *NewTask, settings *QueueSettings) {
	shape.maxAttempts = first(task.MaxAttempts, settings.MaxAttempts, defaultMaxAttempts)
	shape.maxDeaths = first(task.MaxWorkerDeaths, settings.MaxWorkerDeaths, defaultMaxWorkerDeaths)

	if timeout := first(task.Timeout, settings.Timeout); timeout > 0 {
		// Timeouts are stored in milliseconds. A shorter one must not become 0, which means none.
		shape.timeout = uint64(max(timeout/millisecond, 1))
		if m.level < levelLongTimeouts {
			shape.timeout = min(shape.timeout, math.MaxUint32)
		}
	}

	if ttl := first(task.TTL, settings.TTL); ttl > 0 {
		from := m.now
		if m.level >= levelTTLFromRunTime {
			from = max(from, task.runAt(m.now))
		}
		m.tasks.extend(rec).expires = after(from, ttl)
	}
}

// first returns the first value that isn't zero.
func first[T comparable](values ...T) T {
	var zero T
	for _, v := range values {
		if v != zero {
			return v
		}
	}
	return zero
}

// runAt returns the run time of a new task.
func (t *NewTask) runAt(now Time) Time {
	if t.Delay > 0 {
		return after(now, t.Delay)
	}
	return t.RunAt
}

// moveExpiry shifts the expiry of a task that has never been leased, so that its remaining TTL
// counts from at, the new run time. It must be called before the task's run time is changed.
func (m *Machine) moveExpiry(rec *record, at Time) {
	from := m.now
	extra := m.tasks.extra(rec)
	if rec.state == Scheduled || rec.state == Blocked {
		from = max(from, extra.at)
	}
	neverLeased := extra.token == 0
	if m.level >= levelTTLFromRunTime && extra.expires > from && neverLeased {
		remaining := extra.expires - from
		m.tasks.extend(rec).expires = after(max(m.now, at), remaining)
	}
}

// replacePayload replaces the payload of a waiting task or dead letter.
func (m *Machine) replacePayload(queue *queue, rec *record, payload []byte) {
	if countsForQuota(rec.state) {
		queue.bytes += uint64(len(payload)) - uint64(rec.payloadLen)
		m.recheckWaiters(queue)
	}

	if rec.payload != 0 {
		m.resident -= int(rec.payloadLen)
		m.arena.release(rec.payload)
	}
	rec.payload = 0
	rec.payloadLen = 0
	rec.payloadSum = 0
	rec.flags &^= flagPayloadOnDisk // the state file has the old payload

	m.takePayload(rec, payload)
	m.dirty.bytes += len(payload)
}

// takePayload stores a copy of payload for a task that has none.
func (m *Machine) takePayload(rec *record, payload []byte) {
	if n := len(payload); n > 0 {
		rec.payload = m.arena.put(payload)
		rec.payloadLen = uint32(n)
		rec.payloadSum = crc32.Checksum(payload, castagnoli)
		m.resident += n
	}
}
