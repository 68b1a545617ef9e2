package task

import (
	"math"
	"math/bits"
	"strings"
)

// This file hands pending tasks to workers. Each task is selected in three steps: pick chooses one
// of the session's queues, bestLane chooses a priority, and the ready tree supplies the best lane
// of that priority. The task at the head of that lane is leased.
//
// The ready tree (ready_tree.go) groups pending tasks into stages, classes, shares and lanes. Its
// nodes are referred to by number, and 0 means none. A task's risk classifies it by its worker
// deaths and lost leases (isolation.go), and begun tasks may overtake others (begun_first.go). "A
// task in memory" in doc.go defines slot, record, shape, extra and cold.

// Lease implements Command.

func (*Lease) opcode() opcode    { return opLease }
func (*Lease) level() uint32     { return BaseLevel }
func (*Lease) creates() creation { return creation{} }
func (*Lease) needs(*needWalk)   {}

// apply leases pending tasks to a session, one at a time, because each lease can change which task
// is next. It stops at the requested number, at the session's limit or at LeaseBytes.
func (c *Lease) apply(m *Machine) Result {
	session, ok := m.sessions.get(c.Session)
	if !ok {
		return Result{Code: UnknownSession}
	}
	wanted := uint64(min(c.Max, session.freeSlots()))
	if wanted == 0 || m.suspended() {
		return Result{}
	}

	m.touchSession(session)
	if len(m.patterns.all) > 0 {
		m.leaseCandidates = append(m.leaseCandidates[:0], m.patterns.pending...)
	}
	owner := m.sessions.byID[session.id]

	var result Result
	if m.wantResults {
		expected := min(m.pendingFor(session, wanted), wanted)
		result.Leased = make([]Leased, 0, expected)
		result.Items = make([]Item, 0, expected)
	}

	parentResults := map[ID][]byte{} // shared between the leased tasks
	size := 0
	for range wanted {
		slot, ok := m.next(session)
		if !ok {
			break
		}
		rec := m.tasks.at(slot)
		redelivered := m.tasks.extra(rec).token != 0
		m.grant(slot, rec, owner)

		result.Items = append(result.Items, Item{ID: rec.id, Other: m.lastToken, State: Running})
		if m.wantResults {
			result.Leased = append(result.Leased, m.leased(rec, parentResults, redelivered))
		}

		size += m.leaseBytes(rec)
		if size >= LeaseBytes && m.level >= levelByteBudgets {
			result.Partial = true
			break
		}
	}
	return result
}

// grant starts an attempt of a pending task. owner is the session's index in sessions.all.
//
// Invariant: the new token exceeds every earlier one, so it fences off the task's earlier attempts.
func (m *Machine) grant(slot slot, rec *record, owner uint32) {
	lane := m.tree.at(rec.owner) // the owner of a pending task is its lane
	share := m.tree.at(lane.parent)
	m.chargeLease(m.queueOf(rec), m.fairKeys.get(share.key))

	m.leave(slot, rec)
	m.prepareUndo(rec)
	if rec.flags&flagJournal != 0 {
		m.expireEntries(slot, rec)
	}

	m.lastToken++
	rec.owner = owner
	extra := m.tasks.extend(rec)
	extra.token = m.lastToken
	extra.attempt = increment(extra.attempt, m.level)
	extra.started = m.now
	extra.at = 0
	extra.basis = basisNone
	if m.level >= levelTTLEndsAtLease {
		extra.expires = 0 // the task started before its TTL ended
	}
	if timeout := m.tasks.shape(rec).timeout; timeout > 0 {
		extra.at = after(m.now, Duration(timeout)*millisecond)
	}
	if rec.flags&flagOrdered != 0 {
		rec.flags |= flagHolds // it keeps its singleton key between attempts
	}
	m.transit(slot, rec, Running)

	if key := m.keysOf(rec).sticky; key != "" {
		m.recordSticky(m.queueOf(rec), key, m.sessions.all[owner], extra.token)
	}
}

// next returns the task that the session receives next. It removes any selected task that a purge
// or cancellation covers. If those removals use up the budget, it returns false and announces the
// queue, so that the dispatcher tries again.
func (m *Machine) next(session *session) (slot, bool) {
	for {
		lane, ok := m.pick(session)
		if !ok {
			return 0, false
		}
		head := m.tree.at(lane).head
		rec := m.tasks.at(head)
		queue := m.queueOf(rec) // before sweep frees the record
		removed := m.sweep(head, rec)
		if !removed {
			return head, true
		}

		m.budget--
		if m.budget <= 0 {
			m.announce(queue)
			return 0, false
		}
	}
}

// pick returns the lane whose first task the session receives next.
//
// It selects the queue by smooth weighted round robin, as in nginx: every eligible queue gains its
// weight, and the queue with the highest total is selected and loses the sum of the weights. Queues
// a and b with weights 2 and 1 are served in the order a, b, a.
func (m *Machine) pick(session *session) (uint32, bool) {
	var (
		best        *servedQueue
		bestLane    uint32
		totalWeight int64
	)
	for i := range session.queues {
		served := &session.queues[i]
		lane := m.entryLane(session, i)
		if lane == 0 {
			continue
		}
		served.current += served.weight
		totalWeight += served.weight
		if best == nil || served.current > best.current {
			best = served
			bestLane = lane
		}
	}
	if best == nil {
		return 0, false
	}

	best.current -= totalWeight
	if best.pattern != nil {
		// The pattern's next turn starts after this queue.
		head := m.tasks.at(m.tree.at(bestLane).head)
		best.last = m.tasks.shape(head).queue
	}
	return bestLane, true
}

// entryLane returns the next lane for session.queues[i], or 0 if it has no eligible task. The
// queues of a pattern take turns. A pattern can match thousands of queues, so a queue without an
// eligible task is skipped for the rest of the command.
func (m *Machine) entryLane(session *session, i int) (lane uint32) {
	m.eachOf(m.leaseCandidates, session, i, func(queue *queue) bool {
		if session.freeSlotsIn(&session.queues[i], queue) > 0 {
			lane, _ = m.bestLane(session, queue)
		}
		if lane == 0 {
			m.leaseCandidates.remove(queue.number)
		}
		return lane == 0
	})
	return lane
}

// bestLane returns the lane of a queue that serves the session next. It considers only tasks with a
// kind and required labels that suit the session, and orders them by priority (adjusted for waiting
// time if aging is enabled), and then by tree.less. It passes over tasks that may not share a
// worker with those that the session holds; see isolation.go.
func (m *Machine) bestLane(session *session, queue *queue) (uint32, bool) {
	if queue.freeSlots() == 0 {
		return 0, false
	}

	var best uint32
	var bestAge Duration
	admitted := m.admitted(session)
	for mask := m.openTo(session, queue, admitted); mask != 0; {
		priority := uint8(bits.Len16(mask) - 1) // the highest that remains
		mask &^= 1 << priority

		begun, other := m.bestClasses(session, queue, admitted, priority)
		class := m.tree.better(begun, other)
		if class == 0 {
			continue
		}
		lane := m.tree.first(class)
		if queue.settings.PriorityAging == 0 {
			return lane, true // without aging, no lower priority can win
		}

		// Begun tasks must not hide the wait of those that they overtake.
		age := max(m.ageOfFirst(queue, begun), m.ageOfFirst(queue, other))
		if best == 0 || age > bestAge {
			best = lane
			bestAge = age
		}
	}
	return best, best != 0
}

// age returns how long a task has been ready, plus the aging bonus for its priority.
func (m *Machine) age(queue *queue, rec *record) Duration {
	readyAt := first(m.tasks.extra(rec).ready, rec.enqueued)
	bonus := Duration(m.tasks.shape(rec).priority) * queue.settings.PriorityAging
	return m.now - readyAt + bonus
}

// ageOfFirst returns the age of the task that is served next below a node. For node 0, it returns
// less than any age.
func (m *Machine) ageOfFirst(queue *queue, node uint32) Duration {
	if node == 0 {
		return math.MinInt64
	}
	lane := m.tree.at(m.tree.first(node))
	return m.age(queue, m.tasks.at(lane.head))
}

// openTo returns a bit mask of the priorities that may have tasks for the session.
func (m *Machine) openTo(session *session, queue *queue, admitted risks) (mask uint16) {
	for _, stage := range queue.stages {
		if !m.mayTake(session, stage) {
			continue
		}
		for risk := range riskCount {
			if admitted.has(risk) {
				mask |= stage.nonEmpty[risk]
			}
		}
	}
	return mask
}

// bestClasses returns the classes of one priority that serve the session next, among the begun
// tasks and among the others. Either may be 0.
func (m *Machine) bestClasses(
	session *session, queue *queue, admitted risks, priority uint8,
) (begun, other uint32) {
	consider := func(class uint32) {
		if isBegun(m.tree.at(class).order) {
			begun = m.tree.better(begun, class)
		} else {
			other = m.tree.better(other, class)
		}
	}

	for _, stage := range queue.stages {
		if !m.mayTake(session, stage) {
			continue
		}
		for risk := range riskCount {
			hasTasks := stage.nonEmpty[risk]&(1<<priority) != 0
			if !hasTasks || !admitted.has(risk) {
				continue
			}
			front := stage.heaps[risk][priority][0]
			if m.takesClass(session, front) {
				consider(front)
				continue
			}

			// The best class has a kind that the session does not take. Try each kind that it does.
			for _, name := range session.kinds {
				kind, ok := m.kinds.numbers[name]
				if !ok {
					continue
				}
				key := classKey{
					queue:    queue.number,
					kind:     kind,
					stage:    stage.number,
					risk:     risk,
					priority: priority,
				}
				class := m.tree.classes[key]
				isOpen := class != 0 && m.tree.at(class).place != 0
				if isOpen {
					consider(class)
				}
			}
		}
	}
	return begun, other
}

// freeSlots returns how many more tasks of the queue may run now.
func (q *queue) freeSlots() uint64 {
	if q.mode == QueuePaused || q.limited || q.held {
		return 0
	}
	if limit := uint64(q.settings.MaxRunning); limit > 0 {
		return limit - min(q.live[Running], limit)
	}
	return math.MaxUint64
}

// pendingFor counts the tasks that are eligible for the session now. All isolated tasks together
// count as at most one, because a session runs only one at a time. Once the count reaches the value
// enough, the remaining queues of a pattern are skipped.
func (m *Machine) pendingFor(session *session, enough uint64) (count uint64) {
	if m.suspended() || session.draining {
		return 0
	}

	admitted := m.admitted(session)
	anyIsolated := false
	for i := range session.queues {
		m.eachPending(session, i, func(queue *queue) bool {
			free := min(queue.freeSlots(), session.freeSlotsIn(&session.queues[i], queue))
			var ready uint64
			for _, stage := range queue.stages {
				if free == 0 || !m.mayTake(session, stage) {
					continue
				}
				for risk := range riskCount {
					if stage.nonEmpty[risk] == 0 || !admitted.has(risk) {
						continue
					}
					isolated := m.conflicts(risk).has(risk)
					if !isolated {
						ready += m.countReady(session, stage, risk)
					} else if !anyIsolated {
						anyIsolated = m.countReady(session, stage, risk) > 0
					}
				}
			}
			count += min(ready, free)
			return count < enough
		})
	}
	if anyIsolated {
		count++
	}
	return count
}

// countReady counts the eligible tasks of a stage that have the given risk, and whose kinds the
// session accepts.
func (m *Machine) countReady(session *session, stage *stage, risk risk) (count uint64) {
	if len(session.kinds) == 0 { // it accepts every kind
		return stage.ready[risk]
	}
	for mask := stage.nonEmpty[risk]; mask != 0; mask &= mask - 1 {
		priority := bits.TrailingZeros16(mask)
		for _, number := range stage.heaps[risk][priority] {
			class := m.tree.at(number)
			if session.takes(*m.kinds.at(class.index)) {
				count += uint64(class.count)
			}
		}
	}
	return count
}

// leased returns a copy of the task data that a worker needs. The copy is sent after Apply returns,
// so it must not alias the arena.
func (m *Machine) leased(rec *record, parentResults map[ID][]byte, redelivered bool) Leased {
	shape := m.tasks.shape(rec)
	extra := m.tasks.extra(rec)
	lease := Leased{
		ID:           rec.id,
		Token:        extra.token,
		Queue:        m.queueOf(rec).name,
		Kind:         m.kindOf(rec),
		Attempt:      extra.attempt,
		MaxAttempts:  shape.maxAttempts,
		Priority:     shape.priority,
		WorkerDeaths: extra.deaths,
		Timeout:      Duration(shape.timeout) * millisecond,
		EnqueuedAt:   rec.enqueued,
		Redelivered:  redelivered,
		AttemptsLeft: m.attemptsLeft(rec),
	}

	switch {
	case rec.payload != 0:
		payload := m.arena.get(rec.payload, int(rec.payloadLen))
		lease.Payload = append([]byte(nil), payload...)
	case rec.payloadLen > 0:
		lease.PayloadOnDisk = true // the caller reads it from the state file
	}
	lease.Parents = m.outcomes(rec, parentResults)

	if m.level >= LevelStepRules {
		lease.FeatureLevel = m.level
	}
	if m.level >= levelOneDeath {
		lease.MaxWorkerDeaths = shape.maxDeaths
	}
	if m.level >= LevelRun {
		lease.Backoff = m.queueOf(rec).settings.Backoff
	}
	if rec.cold != 0 {
		m.addColdFields(&lease, rec)
	}
	return lease
}

// addColdFields copies a task's cold fields, including the first page of its journal, to its lease.
func (m *Machine) addColdFields(lease *Leased, rec *record) {
	cold := m.coldOf(rec)
	if m.level >= LevelRun && !cold.backoff.IsZero() {
		lease.Backoff = cold.backoff
	}
	lease.FairKey = strings.Clone(cold.fairKey)
	lease.TraceContext = strings.Clone(cold.trace)
	lease.Labels = cloneLabels(cold.labels)
	lease.Schedule = strings.Clone(cold.tick.schedule)
	lease.NominalTime = cold.tick.nominal
	lease.Batch = cold.batch
	lease.CallbackOf = cold.callbackOf
	lease.Callback = cold.callback
	lease.Failure = cold.failure.clone()
	lease.UnreachedFor = m.unreachedFor(cold.unreached)

	steps := cold.stepState()
	lease.KeyPrefix = strings.Clone(steps.keyPrefix)
	lease.CancelRequested = steps.cancel.requested()

	// Progress restarts the count of failures, but the attempt number keeps increasing. The limit
	// that the worker sees moves up with it.
	maxAttempts := m.tasks.shape(rec).maxAttempts
	lease.MaxAttempts = lastAttempt(maxAttempts, steps.baseline)
	if m.level >= LevelRun {
		lease.AttemptBaseline = lease.MaxAttempts - maxAttempts
	}

	if cold.journal.get(journalCount) > 0 || len(steps.iterations) > 0 {
		skipNone := func(entry) bool { return false }
		page := m.workerPage(rec, skipNone, 0, cold.journal.leasePageBytes())
		lease.Journal = &page
	}
}
