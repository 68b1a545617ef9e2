package task

import (
	"hash/crc32"
	"slices"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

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
		d := w.newTask(&c.Tasks[i])
		d.separate = true
		w.yield(d)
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

// apply accepts or refuses each task of a command, once per (producer, sequence, part). If any parent must be resolved again, the whole
// command is refused before a task is created or a response is recorded.
func (c *Enqueue) apply(m *Machine) Result {
	var p *producer
	if c.Producer != 0 {
		if p = m.producers[c.Producer]; p == nil || !m.claimProducer(p, c.Owner) {
			return Result{Code: UnknownProducer}
		}
		defer m.touchProducer(p)
		if resp, known := p.replay(c); known {
			return resp
		}
	}
	for i := range c.Tasks {
		if _, code := m.resolveParents(&c.Tasks[i]); code == ResolveAgain {
			return Result{Code: ResolveAgain}
		}
	}
	items := m.acceptAll(c.Tasks)
	if c.Digest != 0 && len(items) > 0 {
		items[0].Other = c.Digest
	}
	if p != nil {
		p.recordResponse(c, items)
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
func (m *Machine) accept(t *NewTask) Item { return m.acceptFor(t, source{}) }

// source identifies the schedule tick or workflow that creates a task. It is zero for a plain enqueue.
type source struct {
	tick     tickRef   // zero unless a schedule creates the task
	workflow *workflow // may be nil
}

// acceptFor is accept for a task with a source.
func (m *Machine) acceptFor(t *NewTask, by source) Item {
	if len(t.Payload) > maxPayload || !t.validSteps(&m.bounds) {
		return Item{Code: Invalid}
	}
	if t.Queue == refusedQueue && m.level >= LevelQuotas {
		return Item{Code: QuotaExceeded}
	}
	q, code := m.queueFor(t.Queue)
	if code != OK {
		return Item{Code: code}
	}
	if q.mode == QueueDraining {
		return Item{Code: Draining}
	}
	if code := m.admitToBatch(t); code != OK {
		return Item{Code: code}
	}
	deps, code := m.resolveParents(t)
	if code != OK {
		return Item{Code: code}
	}
	key := uniqueKey{}
	if t.UniqueKey == "" {
		if !q.admits(len(t.Payload), nil) {
			return Item{Code: QueueFull}
		}
	} else {
		key = makeUniqueKey(q.number, t.UniqueKey)
		if t.Batch != 0 && !m.mayJoinBatch(key, t.UniqueMode) {
			return Item{Code: TooManyBatches}
		}
		if resp, free := m.resolveUniqueKey(q, key, t, deps.waits); !free {
			return m.joinBatch(t.Batch, resp)
		}
	}
	return m.create(q, t, key, &deps, by)
}

// resolveUniqueKey applies t's unique mode, which may debounce or cancel the key's current holder. It returns true if t can be created: the
// key is available and the queue has space. Otherwise it returns the response for t.
func (m *Machine) resolveUniqueKey(q *queue, key uniqueKey, t *NewTask, waits []ID) (resp Item, free bool) {
	m.sweepHolder(key, waits)
	if t.UniqueMode == UniqueDebounce {
		if resp, done := m.debounce(q, key, t); done {
			return resp, false
		}
	}
	resp, victim, free := m.claim(key, t.UniqueMode)
	if !free && !m.isRerun(key, t) {
		return resp, false
	}
	if victim == 0 {
		return Item{Code: QueueFull}, q.admits(len(t.Payload), nil)
	}
	r := m.tasks.at(victim)
	switch {
	case m.yieldsKey(r, t):
		if !q.admits(len(t.Payload), nil) {
			return Item{Code: QueueFull}, false
		}
		m.touch(victim, r)
		m.tasks.setUnique(r, false)
	case slices.Contains(waits, r.id): // a task cannot depend on the task that it replaces
		return Item{ID: r.id, Code: DependencyFailed}, false
	case !q.admits(len(t.Payload), r):
		return Item{Code: QueueFull}, false
	default:
		m.toFinished(victim, r, Cancelled, ReasonReplaced, nil)
	}
	return Item{}, true
}

// create creates a task that has passed all admission checks.
func (m *Machine) create(q *queue, t *NewTask, key uniqueKey, deps *resolvedParents, by source) Item {
	s, r := m.tasks.alloc()
	r.id = m.nextID
	m.nextID++
	r.enqueued = m.now
	shape := shape{queue: q.number, kind: m.kinds.acquire(t.Kind), priority: t.Priority}
	m.applyLimits(r, &shape, t, &q.settings)
	m.takePayload(r, t.Payload)
	if deps.notNeeded != 0 {
		deps.waits = append(deps.waits, deps.notNeeded)
	}
	if !t.isPlain() || len(deps.waits)+len(deps.parents) > 0 || by != (source{}) {
		shape.keys = m.initCold(r, t, deps, by)
	}
	m.tasks.setShape(r, shape)
	m.adoptSteps(r, t)
	m.inherit(r, t.Inherits)
	m.index.put(r.id, s)
	q.enqueued++
	q.live[None]++
	if t.UniqueKey != "" {
		m.tasks.setUnique(r, true)
		m.takeKey(q, key, r.id, t.UniqueWindow)
	}
	m.addNewParentRefs(r, t, deps.parents)
	m.await(r.id, deps.waits)
	if deps.notNeeded != 0 {
		m.cascadeNotNeeded(deps.notNeeded)
	}
	if t.Batch != 0 {
		r.flags |= flagBatch
	}
	m.setInitialState(s, r, t, len(deps.waits) > 0)
	return Item{ID: r.id, State: r.state}
}

// initCold stores a new task's cold fields, and returns the number of its dispatch keys.
func (m *Machine) initCold(r *record, t *NewTask, deps *resolvedParents, by source) (keys uint32) {
	c := newCold(t, deps)
	if c.ordered = m.keepsOrder(t); c.ordered {
		r.flags |= flagOrdered
	}
	if t.Batch != 0 && t.AddedBy.ID != 0 {
		by.tick = m.tickOfAdder(t)
	}
	if by.tick.schedule != "" {
		c.tick = by.tick
		r.flags |= flagScheduled
	}
	if w := by.workflow; w != nil {
		c.workflow, c.ref = w.id, t.Ref
		r.flags |= flagMember
	}
	m.setCold(r, c)
	return m.dispatchKeys.acquire(m.dispatchKeysOf(&c), &m.requirements)
}

// keepsOrder reports whether a new task runs in enqueue order within its singleton key. A task with a sticky key cannot, because later
// tasks may overtake it while it is reserved for a worker.
func (m *Machine) keepsOrder(t *NewTask) bool {
	return t.Ordered && t.SingletonKey != "" && t.StickyKey == "" && m.level >= levelOrderedKeys
}

// isPlain reports whether t needs no cold fields.
func (t *NewTask) isPlain() bool {
	return t.presence()&^(hasRunAt|hasLimits|hasTimes) == 0 && t.callbackOf == 0
}

// setInitialState makes a new task blocked, scheduled or pending.
func (m *Machine) setInitialState(s slot, r *record, t *NewTask, blocked bool) {
	at := t.runAt(m.now)
	if at > m.now {
		m.noteBasis(r, t.Delay, basisEnqueue)
	}
	if blocked {
		m.tasks.setAt(r, at) // the task's run time once it is unblocked
		m.transit(s, r, Blocked)
		return
	}
	if t.SpawnedBy != 0 && t.SpawnedBy == t.AddedBy.ID { // a new child, and not the rerun of one
		m.toBegunAt(s, r, at)
		return
	}
	m.toScheduled(s, r, at)
}

// applyLimits sets a task's limits from its own options, the queue's settings or the built-in defaults, in that order.
func (m *Machine) applyLimits(r *record, s *shape, t *NewTask, q *QueueSettings) {
	s.maxAttempts = first(t.MaxAttempts, q.MaxAttempts, defaultMaxAttempts)
	s.maxDeaths = first(t.MaxWorkerDeaths, q.MaxWorkerDeaths, defaultMaxWorkerDeaths)
	if timeout := first(t.Timeout, q.Timeout); timeout > 0 {
		s.timeout = uint64(max(timeout/1000, 1))
		if m.level < levelLongTimeouts {
			s.timeout = min(s.timeout, 1<<32-1)
		}
	}
	if ttl := first(t.TTL, q.TTL); ttl > 0 {
		from := m.now
		if m.level >= levelTTLFromRunTime {
			from = max(from, t.runAt(m.now))
		}
		m.tasks.extend(r).expires = after(from, ttl)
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

// moveExpiry shifts the expiry of a task that has never been leased, so that its remaining TTL counts from at, the new run time. It must be
// called before the task's run time is changed.
func (m *Machine) moveExpiry(r *record, at Time) {
	from, x := m.now, m.tasks.extra(r)
	if r.state == Scheduled || r.state == Blocked {
		from = max(from, x.at)
	}
	if m.level >= levelTTLFromRunTime && x.expires > from && x.token == 0 {
		m.tasks.extend(r).expires = after(max(m.now, at), x.expires-from)
	}
}

// replacePayload replaces the payload of a waiting task or dead letter.
func (m *Machine) replacePayload(q *queue, r *record, payload []byte) {
	if countsForQuota(r.state) {
		q.bytes += uint64(len(payload)) - uint64(r.payloadLen)
		m.recheckWaiters(q)
	}
	if r.payload != 0 {
		m.resident -= int(r.payloadLen)
		m.arena.release(r.payload)
	}
	r.payload, r.payloadLen, r.payloadSum = 0, 0, 0
	r.flags &^= flagPayloadOnDisk // the state file has the old payload
	m.takePayload(r, payload)
	m.dirty.bytes += len(payload)
}

// takePayload stores a copy of payload for a task that has none.
func (m *Machine) takePayload(r *record, payload []byte) {
	if n := len(payload); n > 0 {
		r.payload, r.payloadLen = m.arena.put(payload), uint32(n)
		r.payloadSum = crc32.Checksum(payload, castagnoli)
		m.resident += n
	}
}
