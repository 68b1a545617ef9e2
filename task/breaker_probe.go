package task

import "cmp"

// This file paces and selects the probes of an open breaker (breaker.go).
//
// Probes alternate between the task that is next anyway and the newest task that has never failed.
// If the breaker was opened by a run of tasks with bad input, the next task is probably bad too.
// The newest one then closes the breaker, without waiting for a probe of each bad task.

// The interval between probes is a tenth of the time for which the breaker has been open, within
// these bounds. Tasks resume soon after a short outage, and a long one costs two calls a minute.
const (
	minProbeInterval = 100 * millisecond
	maxProbeInterval = 30 * second
)

// tasksPerTransition is how many tasks a search may examine for one unit of the command's budget.
// The whole budget then covers 16,384 tasks, which take a few milliseconds.
const tasksPerTransition = 4

// interval returns the time until the next probe. It is at least half as long as the last failed
// attempt, so that calls which hang occupy about two slots.
func (b *breaker) interval(now Time) Duration {
	tenth := (now - b.openedAt) / 10
	return max(min(tenth, maxProbeInterval), minProbeInterval, b.lastTook/2)
}

// isPaused reports whether a kind or fair key waits for the next probe of its breaker.
func (q *queue) isPaused(mode BreakerMode, name string) bool {
	breaker := q.openBreaker(mode, name)
	return breaker != nil && breaker.pausedUntil != 0
}

// isKindPaused is isPaused for the kind with the given number.
func (q *queue) isKindPaused(m *Machine, kind uint32) bool {
	return q.breakers.open.Len() > 0 && q.isPaused(BreakerKind, *m.kinds.At(kind))
}

// pause keeps the tasks of an open breaker from starting for one interval.
func (t *breakerTable) pause(m *Machine, breaker *breaker) {
	t.setPause(m, breaker, after(m.now, breaker.interval(m.now)))
}

// setPause closes the target's part of the ready tree until the given time, or opens it if that
// is 0.
func (t *breakerTable) setPause(m *Machine, breaker *breaker, until Time) {
	breaker.pausedUntil = until
	t.touch(m, breaker)

	queue := m.queues[breaker.queue]
	if queue.settings.Breaker == BreakerKey {
		key := m.fairKeyFor(queue, breaker.name)
		m.limitFairKey(key)
		m.dropFairKeyIfUnused(key)
	} else {
		for class := range m.classesOfKind(queue, breaker.name) {
			m.tree.At(class).paused = until != 0
			m.updateNode(class, m.tree.contribution(class))
		}
	}
	if until == 0 && queue.live[Pending] > 0 {
		m.announce(queue)
	}
}

// isExemptFromProbes reports whether a task's lease is no probe. The first attempts of failure tasks are
// not, because a customer's tasks would otherwise be reported at the pace of the probes. Their
// retries are, in case they call the same service.
func (m *Machine) isExemptFromProbes(rec *record) bool {
	return m.level >= levelReportsSkipProbes && !rec.hasFlag(flagErrors) && m.reportsOnKey(rec)
}

// noteLease counts a new lease as a probe if the task's breaker is open.
func (t *breakerTable) noteLease(m *Machine, rec *record) {
	breaker := t.of(m, rec)
	if breaker == nil || !breaker.isOpen() || m.isExemptFromProbes(rec) {
		return
	}
	breaker.activeAt = m.now
	breaker.newestNext = !breaker.newestNext
	t.pause(m, breaker)
}

// selectProbe returns the task that a session receives in place of next, which is next itself
// unless its breaker is due to probe the newest task.
func (t *breakerTable) selectProbe(m *Machine, session *session, next slot) slot {
	breaker := t.of(m, m.tasks.At(next))
	if breaker == nil || !breaker.newestNext || m.isExemptFromProbes(m.tasks.At(next)) {
		return next
	}

	limit := max(m.budget, 0) * tasksPerTransition
	search := probeSearch{m: m, session: session, breaker: breaker, left: limit}
	complete := search.visitTarget()
	m.budget -= (limit - search.left) / tasksPerTransition
	if !complete {
		return cmp.Or(search.amongHighestIDs(limit), next)
	}
	return cmp.Or(search.newest, next)
}

// probeSearch finds the task of a breaker that became ready last, among those that a session may
// lease and that have never failed.
//
// Members store the same tree in different orders, so they would not agree on the result of a
// partial search. They do agree on whether the search is complete, because the number of tasks to
// examine does not depend on the order.
type probeSearch struct {
	m       *Machine
	session *session
	breaker *breaker
	left    int  // how many more tasks it may examine
	newest  slot // so far, or 0
}

// visitTarget examines the target's eligible lanes, and reports whether it has covered them all.
func (s *probeSearch) visitTarget() bool {
	m := s.m
	queue := m.queues[s.breaker.queue]
	if queue.settings.Breaker == BreakerKey {
		for _, share := range m.fairKeyFor(queue, s.breaker.name).shares {
			if s.takesShare(share) && !s.visitShare(share) {
				return false
			}
		}
		return true
	}

	for class := range m.classesOfKind(queue, s.breaker.name) {
		if !s.takesClass(class) {
			continue
		}
		for _, share := range m.tree.At(class).children.heap {
			if !s.visitShare(share) {
				return false
			}
		}
	}
	return true
}

// visitShare is visitTarget for the open lanes of one share.
func (s *probeSearch) visitShare(share uint32) bool {
	tasks := &s.m.tasks
	for _, number := range s.m.tree.At(share).children.heap {
		lane := s.m.tree.At(number)
		candidate := lane.tail
		if lane.key != 0 {
			candidate = lane.head // the tasks of a singleton key do not overtake each other
		}

		for ; candidate != 0; candidate = tasks.At(candidate).prev {
			if s.left == 0 {
				return false
			}
			s.left--
			if tasks.At(candidate).flags&flagErrors == 0 {
				s.consider(candidate)
				break
			}
		}
	}
	return true
}

// consider keeps a candidate if it is the newest so far.
func (s *probeSearch) consider(candidate slot) {
	order := func(task slot) int64 { return readyOrder(s.m.tasks.At(task).order) }
	if s.newest == 0 || order(candidate) > order(s.newest) {
		s.newest = candidate
	}
}

// amongHighestIDs is the search for a target that is too large to visit. It examines up to limit
// live tasks of all queues by descending ID, and returns the first that qualifies, or 0.
func (s *probeSearch) amongHighestIDs(limit int) (found slot) {
	s.m.index.Between(0, 0, true /* backwards */, func(_ ID, candidate slot) bool {
		if s.qualifies(candidate) {
			found = candidate
		}
		limit--
		return found == 0 && limit > 0
	})
	return found
}

// qualifies reports whether a live task can be the probe.
func (s *probeSearch) qualifies(candidate slot) bool {
	m := s.m
	rec := m.tasks.At(candidate)
	if rec.state != Pending || rec.flags&flagErrors != 0 || m.breakers.of(m, rec) != s.breaker {
		return false
	}
	lane := m.tree.At(rec.owner)
	overtakes := lane.key != 0 && lane.head != candidate
	return !overtakes && lane.place != 0 && s.takesShare(lane.parent)
}

// takesShare reports whether a share has a task that the session may lease.
func (s *probeSearch) takesShare(number uint32) bool {
	share := s.m.tree.At(number)
	return share.place != 0 && s.takesClass(share.parent)
}

// takesClass reports whether a class has a task that the session may lease.
func (s *probeSearch) takesClass(number uint32) bool {
	m := s.m
	class := m.tree.At(number)
	return class.place != 0 &&
		m.takesClass(s.session, number) &&
		m.mayTake(s.session, m.stages.all[class.key]) &&
		m.admitted(s.session).has(class.risk)
}
