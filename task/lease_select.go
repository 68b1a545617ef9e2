package task

import (
	"cmp"
	"math"
	"math/bits"
)

// This file selects the pending task that a worker's session receives next, and counts those that
// it could receive. lease.go grants the leases.
//
// Selection does not scan tasks. The ready tree (ready_tree.go) groups the pending tasks of a queue
// by everything that can make them ineligible, so that a whole group is passed over at once:
//
//	stage         same required labels and reservation for a session; all begun, or none
//	  class       same kind, priority and risk
//	    share     same fair key
//	      lane    same singleton key; a list of tasks in the order in which they are served
//
// Classes, shares and lanes are nodes. They are referred to by number, and 0 means none. A task's
// risk classifies it by its worker deaths and lost leases (isolation.go). A begun task continues
// earlier work, and may overtake others (begun_first.go).
//
// pick chooses one of the session's queues, bestLane a priority, and bestClasses a class of that
// priority. The tree keeps the shares and lanes of a class in heaps, so tree.first supplies the
// lane, whose head is the task.
//
// "A task in memory" in doc.go defines slot, record, shape, extra and cold.

// nextTask returns the task that the session receives next, or false if there is none.
//
// A purge or cancellation of many tasks spans several log entries, but its tasks must not start
// meanwhile, so nextTask removes those that it selects. The same applies to the expiry of many
// tasks. If that uses up the command's budget of transitions, it returns false and announces the
// queue, so that the dispatcher tries again.
func (m *Machine) nextTask(session *session) (slot, bool) {
	for {
		lane, ok := m.pick(session)
		if !ok {
			return 0, false
		}
		next := m.breakers.selectProbe(m, session, m.tree.At(lane).head)
		rec := m.tasks.At(next)
		queue := m.queueOf(rec) // before sweep frees the record
		removed := m.sweep(next, rec)
		if !removed {
			if m.level < levelLeaseExpires || !m.isExpired(rec) {
				return next, true
			}
			m.expireTask(next, rec)
			m.resetLeaseCandidates() // its failure task or its parent may have become pending
		}

		m.budget--
		if m.budget <= 0 {
			m.announce(queue)
			return 0, false
		}
	}
}

// resetLeaseCandidates lets patterns consider all queues that have pending tasks. servedLane rules
// them out as it goes.
func (m *Machine) resetLeaseCandidates() {
	if len(m.patterns.all) > 0 {
		m.leaseCandidates = append(m.leaseCandidates[:0], m.patterns.pending...)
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
		lane := m.servedLane(session, i)
		if lane == 0 {
			continue
		}
		served.currentWeight += served.weight
		totalWeight += served.weight
		if best == nil || served.currentWeight > best.currentWeight {
			best = served
			bestLane = lane
		}
	}
	if best == nil {
		return 0, false
	}

	best.currentWeight -= totalWeight
	if best.pattern != nil {
		// The pattern's next turn starts after this queue.
		head := m.tasks.At(m.tree.At(bestLane).head)
		best.lastServed = m.tasks.shape(head).queue
	}
	return bestLane, true
}

// servedLane returns the next lane for session.queues[i], or 0 if it has no eligible task. That
// element names one queue, or a pattern whose queues take turns. A pattern can match thousands of
// queues, so a queue without an eligible task is skipped for the rest of the command.
func (m *Machine) servedLane(session *session, i int) (lane uint32) {
	m.eachOf(m.leaseCandidates, session, i, func(queue *queue) bool {
		if session.freeSlotsIn(&session.queues[i], queue) > 0 {
			lane, _ = m.bestLane(session, queue)
		}
		if lane == 0 {
			m.leaseCandidates.remove(queue.number)
		}
		return lane == 0 // whether to try the next queue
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
	for mask := m.eligiblePriorities(session, queue, admitted); mask != 0; {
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

		// A priority's age is that of its first begun task or its first other task, whichever is
		// greater. Otherwise a steady supply of young begun tasks would keep it from aging, however
		// long its other tasks had waited.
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
	readyAt := cmp.Or(m.tasks.extra(rec).ready, rec.enqueued)
	bonus := Duration(m.tasks.shape(rec).priority) * queue.settings.PriorityAging
	return m.now - readyAt + bonus
}

// ageOfFirst returns the age of the task that is served next below a node. For node 0, it returns
// less than any age.
func (m *Machine) ageOfFirst(queue *queue, node uint32) Duration {
	if node == 0 {
		return math.MinInt64
	}
	lane := m.tree.At(m.tree.first(node))
	return m.age(queue, m.tasks.At(lane.head))
}

// eligiblePriorities returns a mask in which bit p is set if priority p may have tasks for the
// session. admitted has the risks that the session may receive. Kinds are not considered.
func (m *Machine) eligiblePriorities(session *session, queue *queue, admitted risks) (mask uint16) {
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
		if isBegun(m.tree.At(class).order) {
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
				kind, ok := m.kinds.Lookup(name)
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
				isOpen := class != 0 && m.tree.At(class).place != 0 // it has a task that may run
				if isOpen {
					consider(class)
				}
			}
		}
	}
	return begun, other
}

// freeSlots returns how many more tasks of the queue may run now. None may start while it is
// paused, rate limited or held.
func (q *queue) freeSlots() uint64 {
	if q.mode == QueuePaused || q.throttled || q.held {
		return 0
	}
	if limit := uint64(q.settings.MaxRunning); limit > 0 {
		return limit - min(q.live[Running], limit)
	}
	return math.MaxUint64
}

// pendingFor counts the tasks that are eligible for the session now. All isolated tasks together
// count as at most one, because a session runs only one at a time. Once count >= enough, the
// remaining queues of a pattern are skipped.
func (m *Machine) pendingFor(session *session, enough uint64) (count uint64) {
	if m.isClusterSuspended() || session.draining {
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
			class := m.tree.At(number)
			if session.takes(*m.kinds.At(class.index)) {
				count += uint64(class.count)
			}
		}
	}
	return count
}
