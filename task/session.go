package task

import (
	"maps"
	"math"
	"slices"
	"strings"
)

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

	head, tail  slot
	running     uint32
	byRisk      [riskCount]uint32 // leases by the risk of their tasks
	oneDeath    uint32            // leases of tasks that allow one worker death
	digest      uint64
	runs        map[uint32]uint32 // leases by queue; nil if no queue has maxRunning
	stickyUses  []stickyUse       // its uses of sticky keys, oldest first; some may be superseded
	stickyCount int               // uses that are not superseded
	dirty       bool
	outcomes    SessionOutcomes
	failedAt    Time // see SessionFailedAt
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

func (t *sessionTable) add(s *session) uint32 {
	s.indexKinds()
	if slices.ContainsFunc(s.queues, func(q servedQueue) bool { return q.maxRunning > 0 }) {
		s.runs = map[uint32]uint32{}
	}
	var i uint32
	if last := len(t.free) - 1; last >= 0 {
		i, t.free = t.free[last], t.free[:last]
		t.all[i] = s
	} else {
		i = uint32(len(t.all))
		t.all = append(t.all, s)
	}
	t.byID[s.id] = i
	t.bytes += s.footprint()
	return i
}

func (t *sessionTable) remove(s *session) {
	i := t.byID[s.id]
	delete(t.byID, s.id)
	t.bytes -= s.footprint()
	t.all[i] = nil
	t.free = append(t.free, i)
}

func (t *sessionTable) ids() []uint64 { return slices.Sorted(maps.Keys(t.byID)) }

// link appends a running task to its session's leases. Tokens ascend along the list.
func (t *sessionTable) link(tasks *slab, i slot, r *record) {
	s := t.all[r.owner]
	r.prev, r.next = s.tail, 0
	if s.tail != 0 {
		tasks.at(s.tail).next = i
	} else {
		s.head = i
	}
	s.tail = i
	s.running++
	if s.runs != nil {
		s.runs[tasks.shape(r).queue]++
	}
	s.byRisk[tasks.riskOf(r)]++
	s.oneDeath += uint32(b2i(tasks.shape(r).maxDeaths == 1))
	s.digest ^= LeaseDigest(tasks.extra(r).token)
}

func (t *sessionTable) unlink(tasks *slab, r *record) {
	s := t.all[r.owner]
	if r.prev != 0 {
		tasks.at(r.prev).next = r.next
	} else {
		s.head = r.next
	}
	if r.next != 0 {
		tasks.at(r.next).prev = r.prev
	} else {
		s.tail = r.prev
	}
	s.running--
	if s.runs != nil {
		queue := tasks.shape(r).queue
		s.runs[queue]--
		if s.runs[queue] == 0 {
			delete(s.runs, queue)
		}
	}
	s.byRisk[tasks.riskOf(r)]--
	s.oneDeath -= uint32(b2i(tasks.shape(r).maxDeaths == 1))
	s.digest ^= LeaseDigest(tasks.extra(r).token)
	r.owner = 0
	r.next = 0
	r.prev = 0
}

// usesQueuePatterns reports whether the command requires levelQueuePatterns.
func (c *OpenSession) usesQueuePatterns() bool {
	return slices.ContainsFunc(c.Queues, func(q QueueWeight) bool { return q.MaxRunning > 0 || IsPattern(q.Queue) })
}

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

func (c *OpenSession) needs(w *needWalk) {
	d := QuotaNeed{Kind: NeedSession, Adds: QuotaUse{SessionBytes: uint64(sessionFootprint + len(c.Queues)*servedFootprint)}}
	for _, q := range c.Queues {
		d.Quotas = unionOfQuotas(d.Quotas, w.m.quotasOf(q.Queue))
	}
	w.yield(d)
}

func (c *OpenSession) apply(m *Machine) Result {
	m.lastSession++
	s := &session{
		id: m.lastSession, worker: strings.Clone(c.Worker), pool: strings.Clone(c.Pool),
		labels: cloneLabels(c.Labels), openedAt: m.now, outcomes: SessionOutcomes{Since: m.now},
	}
	if m.level >= LevelSessionTerms {
		s.ttl, s.local = c.TTL, c.Local
	}
	for _, q := range c.Queues {
		sq := servedQueue{name: strings.Clone(q.Queue), weight: int64(max(q.Weight, 1))}
		if m.level >= levelQueuePatterns {
			sq.maxRunning, sq.wild = uint32(q.MaxRunning), IsPattern(q.Queue)
		}
		s.queues = append(s.queues, sq)
	}
	for _, k := range c.Kinds {
		s.kinds = append(s.kinds, strings.Clone(k))
	}
	m.patterns.acquire(s, m.queues)
	m.sessions.add(s)
	m.meter.noteItem(KindSession, s.id)
	m.touchSession(s)
	return Result{Items: []Item{{ID: ID(s.id)}}}
}

func (m *Machine) touchSession(s *session) {
	if !s.dirty {
		s.dirty = true
		m.dirty.markID(KindSession, s.id)
	}
}

func (*CloseSession) opcode() opcode    { return opCloseSession }
func (*CloseSession) level() uint32     { return BaseLevel }
func (*CloseSession) creates() creation { return creation{} }
func (*CloseSession) needs(*needWalk)   {}

// apply ends a session gracefully. An unknown session is not an error, because the request may be a
// retry.
func (c *CloseSession) apply(m *Machine) Result {
	if s, ok := m.sessions.get(c.Session); ok {
		m.endSession(s, nil)
	}
	return Result{}
}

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
		e := &c.Sessions[i]
		items[i].ID = ID(e.Session)
		s, ok := m.sessions.get(e.Session)
		if !ok {
			items[i].Code = UnknownSession
			continue
		}
		started := make(map[uint64]bool, len(e.Started))
		for _, t := range slices.Concat(e.Started, s.started) {
			started[t] = true
		}
		m.endSession(s, started)
	}
	return Result{Items: items}
}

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
		s, ok := m.sessions.get(silence.Session)
		if !ok {
			items[i].Code = UnknownSession
			continue
		}
		s.silent = 0
		if silence.For > 0 {
			s.silent = max(m.now-silence.For, 1)
		}
		m.touchSession(s)
	}
	return Result{Items: items}
}

// endSession removes a session and requeues its tasks. started is nil if the session was closed.
// Otherwise it has expired: each task whose token is in started counts a worker death, and the
// other leases are lost.
func (m *Machine) endSession(s *session, started map[uint64]bool) {
	m.dropAllSticky(s) // do this first, so that the requeued tasks are not reserved for this session
	m.announceReserved(s)
	for s.head != 0 {
		i := s.head
		r := m.tasks.at(i)
		m.forgetUnreached(i, r)
		switch {
		case m.cancelIfStopping(i, r):
		case started[m.tasks.extra(r).token]:
			m.workerDied(i, r, s.worker, "the worker stopped answering")
		case started != nil:
			m.loseLease(i, r)
		default:
			m.requeue(i, r)
		}
	}
	m.rememberSession(s)
	m.patterns.release(s)
	m.sessions.remove(s)
	m.meter.noteItem(KindSession, s.id)
	m.dirty.markID(KindSession, s.id)
	m.effects.Closed = append(m.effects.Closed, s.id)
}

// requeue makes a running task pending at the front of its priority, without counting the attempt.
func (m *Machine) requeue(s slot, r *record) {
	worker := m.sessions.all[r.owner].worker
	m.leave(s, r)
	m.confirmStepFailures(s, r)
	m.undoAttempt(s, r, worker)
}

// undoAttempt records the attempt as an interruption and makes the task pending. The task must not
// be in a list; see leave.
func (m *Machine) undoAttempt(s slot, r *record, worker string) {
	m.recordInterruption(r, worker)
	m.tasks.extend(r).attempt--
	m.placeReturned(r)
	m.transit(s, r, Pending)
}

// workerDied counts a worker's death against the task that it was running.
func (m *Machine) workerDied(s slot, r *record, worker, text string) {
	m.countFailure(r)
	m.tallyCrash(r)
	m.leave(s, r)
	m.confirmStepFailures(s, r)
	c, x := m.coldOf(r), m.tasks.extend(r)
	if m.madeProgress(r) { // a long task may outlive many workers, so only deaths without progress add up
		x.deaths, c.lostLeases = 0, 0
	}
	c.addError(AttemptError{At: m.now, Attempt: x.attempt, Cause: CauseWorkerLost, Message: text, Worker: worker})
	m.detailOf(r).trim(&c)
	m.setCold(r, c)
	x.deaths = increment(x.deaths, m.level)
	if x.deaths >= m.tasks.shape(r).maxDeaths {
		m.quarantine(s, r, worker)
		return
	}
	m.placeFirst(r)
	m.transit(s, r, Pending)
}

// revoke adds an effect that tells a running task's session that it has lost the lease.
func (m *Machine) revoke(r *record, why RevokeReason) {
	s := m.sessions.all[r.owner]
	m.effects.Revoked = append(m.effects.Revoked, Revoked{Session: s.id, ID: r.id, Token: m.tasks.extra(r).token, Why: why})
}

func (*DrainSession) opcode() opcode    { return opDrainSession }
func (*DrainSession) level() uint32     { return LevelFeatures }
func (*DrainSession) creates() creation { return creation{} }
func (*DrainSession) needs(*needWalk)   {}

func (c *DrainSession) isNoOp(m *Machine) bool {
	s, ok := m.sessions.get(c.Session)
	return ok && s.draining
}

// apply marks a session as draining. No more tasks are reserved for it, and its existing
// reservations are released.
func (c *DrainSession) apply(m *Machine) Result {
	item := Item{ID: ID(c.Session)}
	s, ok := m.sessions.get(c.Session)
	switch {
	case !ok:
		item.Code = UnknownSession
	case !s.draining:
		s.draining = true
		m.dropAllSticky(s)
		m.touchSession(s)
		m.announceReserved(s)
		m.effects.Drained = append(m.effects.Drained, s.id)
	}
	return Result{Items: []Item{item}}
}

// freeSlotsIn returns how many more tasks of q the session may run under the limit of sq.
func (s *session) freeSlotsIn(sq *servedQueue, q *queue) uint64 {
	if sq.maxRunning == 0 {
		return math.MaxUint64
	}
	return uint64(sq.maxRunning - min(s.runs[q.number], sq.maxRunning))
}

// isFull reports whether the session has reached its limit on running tasks of q.
func (s *session) isFull(q *queue) bool {
	if s.runs == nil {
		return false
	}
	i := s.entry(q) // -1 if a repair has renamed the queue
	return i >= 0 && s.freeSlotsIn(&s.queues[i], q) == 0
}

// freeSlots returns how many more leases the session may receive.
func (s *session) freeSlots() uint32 {
	if s.draining {
		return 0
	}
	return maxSessionLeases - min(s.running, maxSessionLeases)
}
