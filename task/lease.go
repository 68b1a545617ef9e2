package task

import (
	"math"
	"math/bits"
	"strings"
)

func (*Lease) opcode() opcode    { return opLease }
func (*Lease) level() uint32     { return BaseLevel }
func (*Lease) creates() creation { return creation{} }
func (*Lease) needs(*needWalk)   {}

// apply leases pending tasks to a session, one at a time. It selects each task's queue by smooth weighted round robin, as in nginx: every
// eligible queue gains its weight, and the queue with the highest total is selected and loses the sum of the weights. bestLane selects the
// task within the queue.
func (c *Lease) apply(m *Machine) Result {
	s, ok := m.sessions.get(c.Session)
	if !ok {
		return Result{Code: UnknownSession}
	}
	n := min(c.Max, s.freeSlots())
	var res Result
	results := map[ID][]byte{} // parent results, shared between the leased tasks
	if n == 0 || m.suspended() {
		return res
	}
	m.touchSession(s)
	if len(m.patterns.all) > 0 {
		m.leaseCandidates = append(m.leaseCandidates[:0], m.patterns.pending...)
	}
	place := m.sessions.byID[s.id]
	if m.wantResults {
		ready := uint32(min(m.pendingFor(s, uint64(n)), uint64(n)))
		res.Leased = make([]Leased, 0, ready)
		res.Items = make([]Item, 0, ready)
	}
	for size := 0; n > 0; n-- {
		i, ok := m.next(s)
		if !ok {
			break
		}
		r := m.tasks.at(i)
		again := m.tasks.extra(r).token != 0
		m.grant(i, r, place)
		res.Items = append(res.Items, Item{ID: r.id, Other: m.lastToken, State: Running})
		if m.wantResults {
			res.Leased = append(res.Leased, m.leased(r, results, again))
		}
		if size += m.leaseBytes(r); size >= LeaseBytes && m.level >= levelByteBudgets {
			res.Partial = true
			break
		}
	}
	return res
}

func (m *Machine) grant(i slot, r *record, owner uint32) {
	share := m.tree.at(r.owner).parent
	m.chargeLease(m.queueOf(r), m.fairKeys.get(m.tree.at(share).key))
	m.leave(i, r)
	m.prepareUndo(r)
	if r.flags&flagJournal != 0 {
		m.expireEntries(i, r)
	}
	m.lastToken++
	r.owner = owner
	x := m.tasks.extend(r)
	x.token = m.lastToken
	x.attempt = increment(x.attempt, m.level)
	x.started = m.now
	x.at, x.basis = 0, basisNone
	if m.level >= levelTTLEndsAtLease {
		x.expires = 0 // the task started before its TTL ended
	}
	if timeout := m.tasks.shape(r).timeout; timeout > 0 {
		x.at = after(m.now, Duration(timeout)*1000)
	}
	if r.flags&flagOrdered != 0 {
		r.flags |= flagHolds
	}
	m.transit(i, r, Running)
	if key := m.keysOf(r).sticky; key != "" {
		m.recordSticky(m.queueOf(r), key, m.sessions.all[owner], x.token)
	}
}

// next returns the task that the session receives next. It removes any selected task that a purge or cancellation covers. If those removals
// use up the budget, it returns false and announces the queue, so that the dispatcher tries again.
func (m *Machine) next(s *session) (slot, bool) {
	for {
		l, ok := m.pick(s)
		if !ok {
			return 0, false
		}
		i := m.tree.at(l).head
		r := m.tasks.at(i)
		q := m.queueOf(r)
		if !m.sweep(i, r) {
			return i, true
		}
		if m.budget--; m.budget <= 0 {
			m.announce(q)
			return 0, false
		}
	}
}

// pick returns the lane whose first task the session receives next.
func (m *Machine) pick(s *session) (uint32, bool) {
	best, bestLane, total := -1, uint32(0), int64(0)
	for i := range s.queues {
		sq := &s.queues[i]
		l := m.entryLane(s, i)
		if l == 0 {
			continue
		}
		sq.current += sq.weight
		total += sq.weight
		if best < 0 || sq.current > s.queues[best].current {
			best, bestLane = i, l
		}
	}
	if best < 0 {
		return 0, false
	}
	sq := &s.queues[best]
	sq.current -= total
	if sq.pattern != nil {
		sq.last = m.tasks.shape(m.tasks.at(m.tree.at(bestLane).head)).queue
	}
	return bestLane, true
}

// entryLane returns the next lane for s.queues[i], or 0 if it has no eligible task. The queues of a pattern take turns. A pattern can match
// thousands of queues, so a queue without an eligible task is skipped for the rest of the command.
func (m *Machine) entryLane(s *session, i int) (lane uint32) {
	m.eachOf(m.leaseCandidates, s, i, func(q *queue) bool {
		if s.freeSlotsIn(&s.queues[i], q) > 0 {
			lane, _ = m.bestLane(s, q)
		}
		if lane == 0 {
			m.leaseCandidates.remove(q.number)
		}
		return lane == 0
	})
	return lane
}

// bestLane returns the lane of q that serves the session next. It considers only tasks with a kind and required labels that suit the
// session, and orders them by priority (adjusted for waiting time if aging is enabled), and then by tree.less. It passes
// over tasks that may not share a worker with those that the session holds; see isolation.go.
func (m *Machine) bestLane(s *session, q *queue) (uint32, bool) {
	if q.freeSlots() == 0 {
		return 0, false
	}
	best, bestAge := uint32(0), Duration(0)
	admitted := m.admitted(s)
	for mask := m.openTo(s, q, admitted); mask != 0; {
		p := uint8(bits.Len16(mask) - 1)
		mask &^= 1 << p
		begun, other := m.bestClasses(s, q, admitted, p)
		c := m.tree.better(begun, other)
		if c == 0 {
			continue
		}
		lane := m.tree.first(c)
		if q.settings.PriorityAging == 0 {
			return lane, true
		}
		age := max(m.ageOfFirst(q, begun), m.ageOfFirst(q, other)) // begun tasks must not hide the wait of those that they overtake
		if best == 0 || age > bestAge {
			best, bestAge = lane, age
		}
	}
	return best, best != 0
}

// age returns how long a task has been ready, plus the aging bonus for its priority.
func (m *Machine) age(q *queue, r *record) Duration {
	return m.now - first(m.tasks.extra(r).ready, r.enqueued) + Duration(m.tasks.shape(r).priority)*q.settings.PriorityAging
}

// ageOfFirst returns the age of the task that is served next below a node. For node 0, it returns less than any age.
func (m *Machine) ageOfFirst(q *queue, node uint32) Duration {
	if node == 0 {
		return math.MinInt64
	}
	lane := m.tree.at(m.tree.first(node))
	return m.age(q, m.tasks.at(lane.head))
}

// openTo returns a bit mask of the priorities that may have tasks for the session.
func (m *Machine) openTo(s *session, q *queue, admitted risks) (mask uint16) {
	for _, st := range q.stages {
		if !m.mayTake(s, st) {
			continue
		}
		for k := range riskCount {
			if admitted.has(k) {
				mask |= st.nonEmpty[k]
			}
		}
	}
	return mask
}

// bestClasses returns the classes of priority p that serve the session next, among the begun tasks and among the others. Either may be 0.
func (m *Machine) bestClasses(s *session, q *queue, admitted risks, p uint8) (begun, other uint32) {
	consider := func(c uint32) {
		if isBegun(m.tree.at(c).order) {
			begun = m.tree.better(begun, c)
		} else {
			other = m.tree.better(other, c)
		}
	}
	for _, st := range q.stages {
		if !m.mayTake(s, st) {
			continue
		}
		for k := range riskCount {
			if st.nonEmpty[k]&(1<<p) == 0 || !admitted.has(k) {
				continue
			}
			if front := st.heaps[k][p][0]; m.takesClass(s, front) {
				consider(front)
				continue
			}
			for _, name := range s.kinds {
				kind, ok := m.kinds.numbers[name]
				if !ok {
					continue
				}
				key := classKey{queue: q.number, kind: kind, stage: st.number, risk: k, priority: p}
				if c := m.tree.classes[key]; c != 0 && m.tree.at(c).place != 0 {
					consider(c)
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

// pendingFor counts the tasks that are eligible for the session now. All isolated tasks together count as at most one, because a session
// runs only one at a time. Once the count reaches the value enough, the remaining queues of a pattern are skipped.
func (m *Machine) pendingFor(s *session, enough uint64) (n uint64) {
	if m.suspended() || s.draining {
		return 0
	}
	admitted, isolated := m.admitted(s), false
	for i := range s.queues {
		m.eachPending(s, i, func(q *queue) bool {
			free, ready := min(q.freeSlots(), s.freeSlotsIn(&s.queues[i], q)), uint64(0)
			for _, st := range q.stages {
				if free == 0 || !m.mayTake(s, st) {
					continue
				}
				for k := range riskCount {
					switch {
					case st.nonEmpty[k] == 0 || !admitted.has(k):
					case m.conflicts(k).has(k):
						isolated = isolated || m.countReady(s, st, k) > 0
					default:
						ready += m.countReady(s, st, k)
					}
				}
			}
			n += min(ready, free)
			return n < enough
		})
	}
	if isolated {
		n++
	}
	return n
}

// countReady counts the eligible tasks of a stage that have risk k, and whose kinds the session accepts.
func (m *Machine) countReady(s *session, st *stage, k risk) (n uint64) {
	if len(s.kinds) == 0 {
		return st.ready[k]
	}
	for mask := st.nonEmpty[k]; mask != 0; mask &= mask - 1 {
		for _, c := range st.heaps[k][bits.TrailingZeros16(mask)] {
			if class := m.tree.at(c); s.takes(*m.kinds.at(class.index)) {
				n += uint64(class.count)
			}
		}
	}
	return n
}

// leased returns a copy of the task data that a worker needs.
func (m *Machine) leased(r *record, results map[ID][]byte, again bool) Leased {
	s, x := m.tasks.shape(r), m.tasks.extra(r)
	l := Leased{
		ID: r.id, Token: x.token, Queue: m.queueOf(r).name, Kind: m.kindOf(r),
		Attempt: x.attempt, MaxAttempts: s.maxAttempts, Priority: s.priority, WorkerDeaths: x.deaths,
		Timeout: Duration(s.timeout) * 1000, EnqueuedAt: r.enqueued, Redelivered: again, AttemptsLeft: m.attemptsLeft(r),
	}
	switch {
	case r.payload != 0:
		l.Payload = append([]byte(nil), m.arena.get(r.payload, int(r.payloadLen))...)
	case r.payloadLen > 0:
		l.PayloadOnDisk = true
	}
	l.Parents = m.outcomes(r, results)
	if m.level >= LevelStepRules {
		l.FeatureLevel = m.level
	}
	if m.level >= levelOneDeath {
		l.MaxWorkerDeaths = s.maxDeaths
	}
	if m.level >= LevelRun {
		l.Backoff = m.queueOf(r).settings.Backoff
	}
	if r.cold != 0 {
		c := m.coldOf(r)
		if m.level >= LevelRun && !c.backoff.IsZero() {
			l.Backoff = c.backoff
		}
		l.FairKey, l.TraceContext = strings.Clone(c.fairKey), strings.Clone(c.trace)
		l.Labels = cloneLabels(c.labels)
		l.Schedule, l.NominalTime = strings.Clone(c.tick.schedule), c.tick.nominal
		l.Batch, l.CallbackOf, l.Callback = c.batch, c.callbackOf, c.callback
		l.Failure = c.failure.clone()
		l.UnreachedFor = m.unreachedFor(c.unreached)
		st := c.stepState()
		l.KeyPrefix, l.CancelRequested = strings.Clone(st.keyPrefix), st.cancel.requested()
		l.MaxAttempts = lastAttempt(s.maxAttempts, st.baseline)
		if m.level >= LevelRun {
			l.AttemptBaseline = l.MaxAttempts - s.maxAttempts
		}
		if c.journal.get(journalCount) > 0 || len(st.iterations) > 0 {
			l.Journal = new(m.workerPage(r, func(entry) bool { return false }, 0, c.journal.leasePageBytes()))
		}
	}
	return l
}
