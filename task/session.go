package task

import (
	"maps"
	"math"
	"slices"
	"strings"
)

// A worker opens a session, and takes all its leases under it. When the session ends, so do its
// leases, and endSession decides what each of them costs its task: nothing if the worker closed the
// session, and otherwise a worker death or a lost lease (lost_lease.go).
//
// The machine does not see heartbeats. The leader tracks them, and proposes MarkSilent and
// ExpireSessions. Both carry the leader's term, and are refused in any other term.

// session is an open worker session. Its leases form a linked list through the records of its
// running tasks, oldest first. That list is the only record of which worker runs which task, so
// leases cannot leak.
type session struct {
	id       uint64
	worker   string
	pool     string
	queues   []servedQueue
	kinds    []string        // empty means all kinds
	kindSet  map[string]bool // see indexKinds
	labels   []Label
	openedAt Time
	silent   Time     // start of the worker's recorded silence, or 0
	draining bool     // it receives no new leases
	ttl      Duration // see OpenSession
	local    bool
	started  []uint64 // see RecordStarts
	renewer  string   // see RecordRenewer

	head, tail slot // the oldest and the newest lease
	running    uint32
	byRisk     [riskCount]uint32 // leases by the risk of their tasks
	oneDeath   uint32            // leases of tasks that allow one worker death
	digest     uint64            // the XOR of the LeaseDigest of every lease
	runs       map[uint32]uint32 // leases by queue; nil if no queue has maxRunning

	stickyUses  []stickyUse // its uses of sticky keys, oldest first; some may be superseded
	stickyCount int         // uses that are not superseded

	dirty    bool // already in the dirty set
	outcomes SessionOutcomes
	failedAt Time // see SessionFailedAt
}

// servedQueue is a queue or pattern that a session serves, with its state for smooth weighted round
// robin.
type servedQueue struct {
	name       string
	weight     int64
	current    int64
	maxRunning uint32   // the session's limit on running tasks per queue; 0 is unlimited
	wild       bool     // name is a pattern
	pattern    *pattern // set if wild
	last       uint32   // queue of the pattern that was served last
}

// sessionTable holds the open sessions. Their indexes are reused and differ between members.
type sessionTable struct {
	all  []*session // index 0 is unused
	free []uint32
	byID map[uint64]uint32

	bytes int // footprint of all sessions

	closed []ClosedSession // oldest first; see rememberSession
}

func newSessionTable() sessionTable {
	return sessionTable{all: make([]*session, 1), byID: map[uint64]uint32{}}
}

func (t *sessionTable) get(id uint64) (*session, bool) {
	i, ok := t.byID[id]
	if !ok {
		return nil, false
	}
	return t.all[i], true
}

// add stores a session, and returns its index, which record.owner refers to.
func (t *sessionTable) add(session *session) uint32 {
	session.indexKinds()
	if slices.ContainsFunc(session.queues, func(q servedQueue) bool { return q.maxRunning > 0 }) {
		session.runs = map[uint32]uint32{}
	}

	var index uint32
	if last := len(t.free) - 1; last >= 0 {
		index = t.free[last]
		t.free = t.free[:last]
		t.all[index] = session
	} else {
		index = uint32(len(t.all))
		t.all = append(t.all, session)
	}

	t.byID[session.id] = index
	t.bytes += session.footprint()
	return index
}

func (t *sessionTable) remove(session *session) {
	index := t.byID[session.id]
	delete(t.byID, session.id)
	t.bytes -= session.footprint()
	t.all[index] = nil
	t.free = append(t.free, index)
}

// ids returns the IDs of the open sessions in ascending order.
func (t *sessionTable) ids() []uint64 { return slices.Sorted(maps.Keys(t.byID)) }

// link appends a running task to its session's leases. Tokens ascend along the list.
func (t *sessionTable) link(tasks *slab, slot slot, rec *record) {
	session := t.all[rec.owner]
	rec.prev = session.tail
	rec.next = 0
	if session.tail != 0 {
		tasks.at(session.tail).next = slot
	} else {
		session.head = slot
	}
	session.tail = slot

	session.running++
	if session.runs != nil {
		session.runs[tasks.shape(rec).queue]++
	}
	session.byRisk[tasks.riskOf(rec)]++
	session.oneDeath += uint32(b2i(tasks.shape(rec).maxDeaths == 1))
	session.digest ^= LeaseDigest(tasks.extra(rec).token)
}

// unlink removes a task from its session's leases, and reverses the counting of link.
func (t *sessionTable) unlink(tasks *slab, rec *record) {
	session := t.all[rec.owner]
	if rec.prev != 0 {
		tasks.at(rec.prev).next = rec.next
	} else {
		session.head = rec.next
	}
	if rec.next != 0 {
		tasks.at(rec.next).prev = rec.prev
	} else {
		session.tail = rec.prev
	}

	session.running--
	if session.runs != nil {
		queue := tasks.shape(rec).queue
		session.runs[queue]--
		if session.runs[queue] == 0 {
			delete(session.runs, queue)
		}
	}
	session.byRisk[tasks.riskOf(rec)]--
	session.oneDeath -= uint32(b2i(tasks.shape(rec).maxDeaths == 1))
	session.digest ^= LeaseDigest(tasks.extra(rec).token)

	rec.owner = 0
	rec.next = 0
	rec.prev = 0
}

// usesQueuePatterns reports whether the command requires levelQueuePatterns.
func (c *OpenSession) usesQueuePatterns() bool {
	return slices.ContainsFunc(c.Queues, func(q QueueWeight) bool {
		return q.MaxRunning > 0 || IsPattern(q.Queue)
	})
}

// OpenSession implements Command.

func (*OpenSession) opcode() opcode    { return opOpenSession }
func (*OpenSession) creates() creation { return creation{sessions: 1} }

func (c *OpenSession) level() uint32 {
	switch {
	case len(c.Kinds) > fewKinds:
		return levelManyKinds
	case c.TTL != 0 || c.Local:
		return LevelSessionTerms
	case c.usesQueuePatterns():
		return levelQueuePatterns
	}
	return BaseLevel
}

func (c *OpenSession) needs(walk *needWalk) {
	size := sessionFootprint + len(c.Queues)*servedFootprint
	need := QuotaNeed{Kind: NeedSession, Adds: QuotaUse{SessionBytes: uint64(size)}}
	for _, q := range c.Queues {
		need.Quotas = unionOfQuotas(need.Quotas, walk.m.quotasOf(q.Queue))
	}
	walk.yield(need)
}

func (c *OpenSession) apply(m *Machine) Result {
	m.lastSession++
	session := &session{
		id:       m.lastSession,
		worker:   strings.Clone(c.Worker),
		pool:     strings.Clone(c.Pool),
		labels:   cloneLabels(c.Labels),
		openedAt: m.now,
		outcomes: SessionOutcomes{Since: m.now},
	}
	if m.level >= LevelSessionTerms {
		session.ttl = c.TTL
		session.local = c.Local
	}

	for _, queue := range c.Queues {
		served := servedQueue{name: strings.Clone(queue.Queue), weight: int64(max(queue.Weight, 1))}
		if m.level >= levelQueuePatterns {
			served.maxRunning = uint32(queue.MaxRunning)
			served.wild = IsPattern(queue.Queue)
		}
		session.queues = append(session.queues, served)
	}
	for _, kind := range c.Kinds {
		session.kinds = append(session.kinds, strings.Clone(kind))
	}

	m.patterns.acquire(session, m.queues)
	m.sessions.add(session)
	m.meter.noteItem(KindSession, session.id)
	m.touchSession(session)
	return Result{Items: []Item{{ID: ID(session.id)}}}
}

// touchSession marks a changed session for saving.
func (m *Machine) touchSession(session *session) {
	if !session.dirty {
		session.dirty = true
		m.dirty.markID(KindSession, session.id)
	}
}

// CloseSession implements Command.

func (*CloseSession) opcode() opcode    { return opCloseSession }
func (*CloseSession) level() uint32     { return BaseLevel }
func (*CloseSession) creates() creation { return creation{} }
func (*CloseSession) needs(*needWalk)   {}

// apply ends a session gracefully. An unknown session is not an error, because the request may be a
// retry.
func (c *CloseSession) apply(m *Machine) Result {
	if session, ok := m.sessions.get(c.Session); ok {
		m.endSession(session, nil /* started */)
	}
	return Result{}
}

// ExpireSessions implements Command.

func (*ExpireSessions) opcode() opcode    { return opExpireSessions }
func (*ExpireSessions) level() uint32     { return BaseLevel }
func (*ExpireSessions) creates() creation { return creation{} }
func (*ExpireSessions) needs(*needWalk)   {}

func (c *ExpireSessions) apply(m *Machine) Result {
	if c.Term != m.term {
		return Result{Code: WrongTerm}
	}

	items := make([]Item, len(c.Sessions))
	for i := range c.Sessions {
		expiry := &c.Sessions[i]
		items[i].ID = ID(expiry.Session)
		session, ok := m.sessions.get(expiry.Session)
		if !ok {
			items[i].Code = UnknownSession
			continue
		}

		// The map is never nil, because endSession would then treat the session as closed.
		started := make(map[uint64]bool, len(expiry.Started))
		for _, token := range slices.Concat(expiry.Started, session.started) {
			started[token] = true
		}
		m.endSession(session, started)
	}
	return Result{Items: items}
}

// MarkSilent implements Command.

func (*MarkSilent) opcode() opcode              { return opMarkSilent }
func (*MarkSilent) level() uint32               { return LevelMarkSilent }
func (*MarkSilent) creates() creation           { return creation{} }
func (*MarkSilent) needs(*needWalk)             {}
func (*MarkSilent) isPredictable(*Machine) bool { return true }

func (c *MarkSilent) apply(m *Machine) Result {
	if c.Term != m.term {
		return Result{Code: WrongTerm}
	}

	items := make([]Item, len(c.Silences))
	for i, silence := range c.Silences {
		items[i].ID = ID(silence.Session)
		session, ok := m.sessions.get(silence.Session)
		if !ok {
			items[i].Code = UnknownSession
			continue
		}

		session.silent = 0
		if silence.For > 0 {
			session.silent = max(m.now-silence.For, 1) // 0 would mean that it is not silent
		}
		m.touchSession(session)
	}
	return Result{Items: items}
}

// endSession removes a session and requeues its tasks. started is nil if the session was closed.
// Otherwise it has expired: each task whose token is in started counts a worker death, and the
// other leases are lost.
func (m *Machine) endSession(session *session, started map[uint64]bool) {
	// This comes first, so that the requeued tasks are not reserved for this session.
	m.dropAllSticky(session)
	m.announceReserved(session)

	// Each case ends the lease, which removes it from the list.
	for session.head != 0 {
		slot := session.head
		rec := m.tasks.at(slot)
		m.forgetUnreached(slot, rec)

		cancelled := m.cancelIfStopping(slot, rec)
		switch {
		case cancelled:
			// The task has finished.
		case started[m.tasks.extra(rec).token]:
			m.workerDied(slot, rec, session.worker, "the worker stopped answering")
		case started != nil:
			m.loseLease(slot, rec)
		default:
			m.requeue(slot, rec)
		}
	}

	m.rememberSession(session)
	m.patterns.release(session)
	m.sessions.remove(session)
	m.meter.noteItem(KindSession, session.id)
	m.dirty.markID(KindSession, session.id)
	m.effects.Closed = append(m.effects.Closed, session.id)
}

// requeue makes a running task pending at the front of its priority, without counting the attempt.
func (m *Machine) requeue(slot slot, rec *record) {
	worker := m.sessions.all[rec.owner].worker
	m.leave(slot, rec)
	m.confirmStepFailures(slot, rec)
	m.undoAttempt(slot, rec, worker)
}

// undoAttempt records the attempt as an interruption and makes the task pending. The task must not
// be in a list; see leave.
func (m *Machine) undoAttempt(slot slot, rec *record, worker string) {
	m.recordInterruption(rec, worker)
	m.tasks.extend(rec).attempt--
	m.placeReturned(rec)
	m.transit(slot, rec, Pending)
}

// workerDied counts a worker's death against the task that it was running.
func (m *Machine) workerDied(slot slot, rec *record, worker, text string) {
	m.countFailure(rec)
	m.tallyCrash(rec)
	m.leave(slot, rec)
	m.confirmStepFailures(slot, rec)

	cold := m.coldOf(rec)
	extra := m.tasks.extend(rec)
	// A long task may outlive many workers, so only deaths without progress add up.
	if m.madeProgress(rec) {
		extra.deaths = 0
		cold.lostLeases = 0
	}
	cold.addError(AttemptError{
		At:      m.now,
		Attempt: extra.attempt,
		Cause:   CauseWorkerLost,
		Message: text,
		Worker:  worker,
	})
	m.detailOf(rec).trim(&cold)
	m.setCold(rec, cold)

	extra.deaths = increment(extra.deaths, m.level)
	if extra.deaths >= m.tasks.shape(rec).maxDeaths {
		m.quarantine(slot, rec, worker)
		return
	}
	m.placeFirst(rec)
	m.transit(slot, rec, Pending)
}

// revoke adds an effect that tells a running task's session that it has lost the lease.
func (m *Machine) revoke(rec *record, why RevokeReason) {
	session := m.sessions.all[rec.owner]
	m.effects.Revoked = append(m.effects.Revoked, Revoked{
		Session: session.id,
		ID:      rec.id,
		Token:   m.tasks.extra(rec).token,
		Why:     why,
	})
}

// DrainSession implements Command.

func (*DrainSession) opcode() opcode    { return opDrainSession }
func (*DrainSession) level() uint32     { return LevelFeatures }
func (*DrainSession) creates() creation { return creation{} }
func (*DrainSession) needs(*needWalk)   {}

func (c *DrainSession) isNoOp(m *Machine) bool {
	session, ok := m.sessions.get(c.Session)
	return ok && session.draining
}

// apply marks a session as draining. No more tasks are reserved for it, and its existing
// reservations are released.
func (c *DrainSession) apply(m *Machine) Result {
	item := Item{ID: ID(c.Session)}
	session, ok := m.sessions.get(c.Session)
	switch {
	case !ok:
		item.Code = UnknownSession
	case !session.draining:
		session.draining = true
		m.dropAllSticky(session)
		m.touchSession(session)
		m.announceReserved(session)
		m.effects.Drained = append(m.effects.Drained, session.id)
	}
	return Result{Items: []Item{item}}
}

// freeSlotsIn returns how many more tasks of a queue the session may run. served is the session's
// entry for that queue.
func (s *session) freeSlotsIn(served *servedQueue, queue *queue) uint64 {
	if served.maxRunning == 0 {
		return math.MaxUint64
	}
	return uint64(served.maxRunning - min(s.runs[queue.number], served.maxRunning))
}

// isFull reports whether the session has reached its limit on running tasks of a queue.
func (s *session) isFull(queue *queue) bool {
	if s.runs == nil {
		return false
	}
	i := s.entry(queue) // -1 if a repair has renamed the queue
	return i >= 0 && s.freeSlotsIn(&s.queues[i], queue) == 0
}

// freeSlots returns how many more leases the session may receive.
func (s *session) freeSlots() uint32 {
	if s.draining {
		return 0
	}
	return maxSessionLeases - min(s.running, maxSessionLeases)
}
