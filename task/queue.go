package task

import (
	"iter"
	"slices"
	"strings"
)

// queue is a named set of tasks with its settings and counts. The counts are maintained incrementally.
type queue struct {
	number   uint32
	name     string
	mode     QueueMode
	settings QueueSettings
	quotas   []*Quota // that match its name, by pattern

	live         [stateCount]uint64 // tasks in memory by state; None and the finished states are meaningless
	enqueued     uint64
	completed    uint64
	cancelled    uint64
	deleted      uint64
	deadLettered uint64
	failures     uint64
	bytes        uint64 // payload bytes that count toward the quota

	stages     []*stage // stages[0] has the tasks that any worker may lease
	stageOf    map[stageKey]*stage
	classes    []uint32         // all classes, open or not
	emptyKey   uint32           // number of the fairKey for tasks without a key
	keysBySize [keySizes]uint32 // heads of its lists of fair keys, or 0; see fairKey.size
	active     int              // fair keys with pending tasks
	turns      int64            // last turn assigned to a fair key
	clock      fairClock        // see fair_time.go
	limiter                     // enforces settings.Rate
	limited    bool             // throttled by settings.Rate

	holds          sortedSet[HoldTarget, *hold]
	held           bool // a hold covers the whole queue
	heldKinds      int
	heldTasks      int                         // pending tasks whose fair key or kind is held
	limitedKeys    sortedSet[string, *fairKey] // keys with their own limits
	controlBytes   int                         // footprint of the holds, key limits and breakers
	runningWithKey int                         // running tasks that have a fair key

	history     history
	recent      []Finished // tasks finished since the last Freeze
	purgeMark   ID         // a purge deletes waiting tasks below this ID; 0 if none is in progress
	purgeCursor ID         // last task that the purge visited

	keysUntil Time // end of the latest unique window; from levelIdleQueueEviction on

	timings   *timings // nil until a task is leased
	unreached unreachedIndex
	running   runningIndex
	streak    failureStreak
	breakers  queueBreakers

	waiting      waiters // refused callbacks that wait for space
	mayHaveSpace bool    // the queue is in batches.queuesWithSpace

	announced bool // already in this entry's Effects.Ready
	dirty     bool // already in the dirty set
}

// queueFor returns the named queue, creating it with a copy of the name if necessary. At the queue
// limit it may evict an idle queue, but none that is listed in spared.
func (m *Machine) queueFor(name string, spared ...string) (*queue, Code) {
	if q, ok := m.queueNames[name]; ok {
		return q, OK
	}
	if !m.admitsQueue(name, nil) {
		return nil, QuotaExceeded
	}
	if !m.evictForQueues(1, func(name string) bool { return slices.Contains(spared, name) }) {
		return nil, TooManyQueues
	}
	q := &queue{number: uint32(len(m.queues)), name: strings.Clone(name), history: newHistory()}
	m.addQueue(q)
	m.touchQueue(q)
	return q, OK
}

// addQueue adds a new or loaded queue to the indexes.
func (m *Machine) addQueue(q *queue) {
	m.openStages(q)
	m.queues = append(m.queues, q)
	m.queueNames[q.name] = q
	m.idle.add(q.number)
	m.patterns.join(q)
	q.quotas = m.quotas.matching(q.name)
	addUse(q.quotas, q.exactUse())
	m.meter.noteSettings(q)
}

func (m *Machine) touchQueue(q *queue) {
	m.idle.add(q.number)
	if !q.dirty {
		q.dirty = true
		m.dirty.markID(KindQueue, uint64(q.number))
	}
}

func (*SetQueue) opcode() opcode      { return opSetQueue }
func (*SetQueue) creates() creation   { return creation{} }
func (c *SetQueue) needs(w *needWalk) { w.settings(c) }

// level ignores a reset of the settings after level 3, which members of any level can apply by
// doing nothing.
func (c *SetQueue) level() uint32 {
	switch {
	case c.Settings.Breaker != BreakerOff:
		return levelBreakers
	case c.Settings.Fairness != FairnessTurns:
		return levelFairTime
	case c.Settings.BegunFirst:
		return levelBegunFirst
	case c.Settings.DeadLetterRetention != 0:
		return levelDeadLetterRetention
	case c.Settings.KeepStepValues:
		return levelStepValues
	case c.Fields&fieldsLevel3 != 0 || len(c.Settings.appendTags(nil)) > 0:
		return LevelFeatures
	}
	return BaseLevel
}

func (c *SetQueue) apply(m *Machine) Result {
	expires := c.Settings.DeadLetterRetention != 0
	if need := c.level(); need > LevelFeatures && m.level < need { // released versions apply the settings of LevelFeatures at any level
		return Result{Code: Invalid}
	}
	q, code := m.queueFor(c.Queue)
	if code != OK {
		return Result{Code: code}
	}
	if dead := c.Settings.DeadLetterQueue; c.Fields&FieldDeadLetterQueue != 0 && dead != "" {
		if _, code := m.queueFor(dead, q.name); code != OK { // create the dead letter queue now, so that it exists when a task dies
			return Result{Code: code}
		}
	}
	if c.Fields&FieldBreaker != 0 {
		m.breakers.changeMode(m, q, c.Settings.Breaker)
	}

	before := q.settings
	m.countSettings(q, -1)
	for _, f := range settingsFields {
		if c.Fields&f.bit != 0 {
			f.copy(&q.settings, &c.Settings)
		}
	}
	m.countSettings(q, +1)
	m.touchQueue(q)
	m.rearmRetention(q)
	m.retain(q)
	m.recheckWaiters(q)
	if expires && q.live[DeadLetter] > 0 {
		m.expiry.plan(m.now)
	}
	if c.Fields&fieldsLimits != 0 || q.settings.Fairness != before.Fairness {
		m.applyQueueLimits(q, &before)
	}
	return Result{}
}

func (*SetQueueMode) opcode() opcode      { return opSetQueueMode }
func (*SetQueueMode) level() uint32       { return BaseLevel }
func (*SetQueueMode) creates() creation   { return creation{} }
func (c *SetQueueMode) needs(w *needWalk) { w.yield(w.ofQueue(c.Queue)) }

func (c *SetQueueMode) isNoOp(m *Machine) bool {
	q, ok := m.queueNames[c.Queue]
	return ok && q.mode == c.Mode
}

func (c *SetQueueMode) apply(m *Machine) Result {
	q, code := m.queueFor(c.Queue)
	if code != OK {
		return Result{Code: code}
	}
	q.mode = c.Mode
	m.touchQueue(q)
	if q.mode != QueuePaused && q.live[Pending] > 0 {
		m.announce(q)
	}
	m.recheckWaiters(q)
	return Result{}
}

func (*PurgeQueue) opcode() opcode    { return opPurgeQueue }
func (*PurgeQueue) level() uint32     { return BaseLevel }
func (*PurgeQueue) creates() creation { return creation{} }
func (*PurgeQueue) needs(*needWalk)   {}
func (*PurgeQueue) defersChanges()    {}

// apply marks the currently waiting tasks for deletion by the following Ticks.
func (c *PurgeQueue) apply(m *Machine) Result {
	q, ok := m.queueNames[c.Queue]
	if !ok {
		return Result{Code: NoSuchQueue}
	}
	waiting := q.live[Scheduled] + q.live[Blocked] + q.live[Pending]
	if waiting > 0 {
		if q.purgeMark == 0 {
			m.purges = append(m.purges, q.number)
		}
		q.purgeMark, q.purgeCursor = m.nextID, 0
		m.touchQueue(q)
	}
	return Result{Items: []Item{{Other: waiting}}}
}

const (
	// maxPurgeScan is how many tasks one step of a purge examines.
	maxPurgeScan = 65_536
	// From levelPacedPurges, each step of a purge after the first deletes at most maxPurgeStep tasks,
	// to leave CPU time for requests. The first step uses the Tick's remaining budget, so a small
	// purge usually finishes in one Tick.
	maxPurgeStep = 512
)

// stepPurge continues the oldest purge, and reports whether it is complete.
func (m *Machine) stepPurge() bool {
	q := m.queues[m.purges[0]]
	scan := m.bounds.scan
	limit := m.budget
	planned := 0
	if q.purgeCursor != 0 && m.level >= levelPacedPurges {
		limit = min(limit, maxPurgeStep)
	}
	var targets []slot
	finished := true
	m.index.after(q.purgeCursor, func(s slot) bool {
		r := m.tasks.at(s)
		if r.id >= q.purgeMark {
			return false
		}
		if scan == 0 || len(targets) == limit || !m.mayWork(planned) {
			finished = false
			return false
		}
		scan--
		q.purgeCursor = r.id
		if m.queueOf(r) == q && waits(r.state) && (m.level < levelAtomicSweeps || m.isPurged(q, r)) {
			targets = append(targets, s)
			planned += m.transitionBytes(r, None)
		}
		return true
	})
	m.budget -= len(targets)
	for _, s := range targets {
		_ = m.delete(s, m.tasks.at(s), None) // cannot fail, because the task is not running
	}
	if finished {
		q.purgeMark, q.purgeCursor = 0, 0
		m.purges = m.purges[1:]
	}
	m.touchQueue(q)
	return finished
}

// maxQueueNumbers limits the queues created in a cluster's lifetime. The number of a deleted queue
// is never reused, so that remaining references, such as events, old results and unique windows,
// cannot refer to another queue.
const maxQueueNumbers = 4 << 20

// tombstoneWatermark is the history watermark of a deleted queue. It is above every sequence.
const tombstoneWatermark = 1 << 62

// newTombstone returns the immutable placeholder for all deleted queues.
func newTombstone() *queue {
	return &queue{history: history{first: tombstoneWatermark, next: tombstoneWatermark}}
}

// allQueues yields the existing queues by ascending number.
func (m *Machine) allQueues() iter.Seq[*queue] {
	return func(yield func(*queue) bool) {
		for _, q := range m.queues[1:] {
			if q != m.tombstone && !yield(q) {
				return
			}
		}
	}
}

func (*DeleteQueue) opcode() opcode    { return opDeleteQueue }
func (*DeleteQueue) level() uint32     { return levelDeleteQueue }
func (*DeleteQueue) creates() creation { return creation{} }
func (*DeleteQueue) needs(*needWalk)   {}

func (c *DeleteQueue) apply(m *Machine) Result {
	q, ok := m.queueNames[c.Queue]
	if !ok {
		return Result{Code: NoSuchQueue}
	}
	if m.isUsed(q) || m.deadLetterSources[q.name] > 0 {
		return Result{Code: QueueInUse}
	}
	m.dropQueue(q)
	return Result{}
}

// isUsed reports whether a queue has live tasks, waiting callbacks or a purge in progress.
func (m *Machine) isUsed(q *queue) bool {
	waiter, _, _ := m.firstWaiter(q)
	return q.hasTasks() || waiter != nil || q.purgeMark != 0
}

// hasTasks reports whether a queue has live tasks.
func (q *queue) hasTasks() bool {
	return q.live[Scheduled]+q.live[Blocked]+q.live[Pending]+q.live[Running]+q.live[DeadLetter] > 0
}

// countSettings adds (+1) or removes (-1) a queue's settings in the counters that span all queues.
func (m *Machine) countSettings(q *queue, change int) {
	m.meter.noteSettings(q)
	m.weightBytes += change * weightsFootprint(q.settings.FairWeights)
	if dead := q.settings.DeadLetterQueue; dead != "" && dead != q.name {
		m.deadLetterSources[dead] += change
		if m.deadLetterSources[dead] == 0 {
			delete(m.deadLetterSources, dead)
			m.idle.add(m.queueNames[dead].number)
		}
	}
}

// dropQueue removes an unused queue and its history.
func (m *Machine) dropQueue(q *queue) {
	for i := range m.records {
		if drop := m.records[i].dropQueue; drop != nil {
			drop(m, q)
		}
	}
	for t := range m.fairKeys.of(q) {
		if t.number != q.emptyKey {
			m.touchFairKey(t)
		}
		m.dropFairKey(t)
	}
	m.countSettings(q, -1)
	m.touchQueue(q)
	delete(m.queueNames, q.name)
	m.events.rememberDeleted(q)
	m.patterns.leave(q)
	addUse(q.quotas, q.exactUse().Negated())
	m.setTombstone(q.number)
	m.dirty.deletedQueues = append(m.dirty.deletedQueues, HistoryTrim{Queue: q.number, Before: tombstoneWatermark})
}

// setTombstone replaces a deleted queue with the tombstone.
func (m *Machine) setTombstone(number uint32) {
	m.queues[number] = m.tombstone
	m.tombstoneHash += hashOf(uint64(number), m.tombstone.append(nil))
}

// canAddQueues predicts the result of evictForQueues without changing anything.
func (m *Machine) canAddQueues(n int, spared func(name string) bool) bool {
	excess := len(m.queueNames) + n - m.bounds.queues
	for i := m.idle.next(m.idle, 1); i != 0 && excess > 0 && m.level >= levelIdleQueueEviction; i = m.idle.next(m.idle, i+1) {
		q := m.queues[i]
		if q != m.tombstone && q.keysUntil <= m.now && m.isIdle(q) && !slices.ContainsFunc(q.waiting, m.stillWaits) && !spared(q.name) {
			excess--
		}
	}
	return excess <= 0 && len(m.queues)+n <= maxQueueNumbers+1
}

// evictForQueues evicts idle queues, except those that are spared, until n more can be created. It
// reports whether it succeeded.
func (m *Machine) evictForQueues(n int, spared func(name string) bool) bool {
	for len(m.queueNames)+n > m.bounds.queues {
		if m.level < levelIdleQueueEviction || !m.dropIdle(spared) {
			return false
		}
	}
	return len(m.queues)+n <= maxQueueNumbers+1
}

// dropIdle drops the oldest idle queue that is not spared, and reports whether there was one. At
// the queue limit, every request for a new queue calls dropIdle. It therefore examines only the
// queues that may have become idle since it last found them in use.
func (m *Machine) dropIdle(spared func(name string) bool) bool {
	for n := m.idle.next(m.idle, 1); n != 0; n = m.idle.next(m.idle, n+1) {
		q := m.queues[n]
		if q != m.tombstone && q.keysUntil > m.now { // keep the queue in the set, because nothing touches a queue when a window ends
			continue
		}
		if q == m.tombstone || !m.isIdle(q) {
			m.idle.remove(n)
			continue
		}
		if waiter, _, _ := m.firstWaiter(q); waiter == nil && !spared(q.name) {
			m.dropQueue(q)
			return true
		}
	}
	return false
}

// isIdle reports whether a queue has no tasks, history, settings or controls, and no other queue
// depends on it. It ignores waiting callbacks and unique windows.
//
// Invariant: every idle queue is in Machine.idle. Any change that can make a queue idle must call
// touchQueue afterwards, countSettings or countControl.
func (m *Machine) isIdle(q *queue) bool {
	return !q.hasTasks() && len(q.history.blocks) == 0 && q.mode == QueueOpen && m.deadLetterSources[q.name] == 0 && q.purgeMark == 0 &&
		q.controlBytes == 0 && q.settings.isUnset()
}
