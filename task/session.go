package task

import (
	"maps"
	"math"
	"slices"
	"strings"
)

// session is an open worker session. Its leases are a list through the records of its running tasks, oldest first, so
// that their number can't leak: there is no other count of who runs what.
type session struct {
	id       uint64
	worker   string
	pool     string
	queues   []servedQueue
	kinds    []string // empty: any
	labels   []Label
	openedAt Time
	silent   Time // since when its worker hasn't been heard of; 0: it isn't known to be silent
	draining bool // it gets no more leases

	head, tail  slot
	running     uint32
	suspects    uint32 // leases of tasks that have seen a worker die: at most one
	digest      uint64
	runs        map[uint32]uint32 // leases by queue; nil where no queue has maxRunning
	stickyUses  []stickyUse       // the sticky keys that it ran last, oldest first; some may be another's by now
	stickyCount int               // how many aren't
	dirty       bool
}

// servedQueue is a queue of a session, or a pattern of queues, with its state of the smooth weighted round robin.
type servedQueue struct {
	name       string
	weight     int64
	current    int64
	maxRunning uint32   // tasks of each queue that the session may run at once; 0: any number
	wild       bool     // name is a pattern
	pattern    *pattern // of a wild one
	last       uint32   // queue of the pattern that was served last
}

// sessionTable has the open sessions. Their places in it are reused and differ between members.
type sessionTable struct {
	all  []*session // by place; 0 is none
	free []uint32
	byID map[uint64]uint32

	bytes int // footprint of all sessions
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

// link puts a running task at the end of its owner's leases. Tokens ascend along the list.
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
	s.suspects += uint32(b2i(tasks.isSuspect(r)))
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
		if s.runs[queue]--; s.runs[queue] == 0 {
			delete(s.runs, queue)
		}
	}
	s.suspects -= uint32(b2i(tasks.isSuspect(r)))
	s.digest ^= LeaseDigest(tasks.extra(r).token)
	r.owner, r.next, r.prev = 0, 0, 0
}

func (m *Machine) openSession(c *OpenSession) Result {
	m.lastSession++
	s := &session{
		id: m.lastSession, worker: strings.Clone(c.Worker), pool: strings.Clone(c.Pool),
		labels: cloneLabels(c.Labels), openedAt: m.now,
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
	m.touchSession(s)
	return Result{Items: []Item{{ID: ID(s.id)}}}
}

func (m *Machine) touchSession(s *session) {
	if !s.dirty {
		s.dirty = true
		m.dirty.record(KindSession, s.id)
	}
}

// closeSession ends a session in an orderly way. A session that is gone already is no error: the call may be a repeat.
func (m *Machine) closeSession(c *CloseSession) Result {
	if s, ok := m.sessions.get(c.Session); ok {
		m.endSession(s, nil)
	}
	return Result{}
}

func (m *Machine) expireSessions(c *ExpireSessions) Result {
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
		for _, t := range e.Started {
			started[t] = true
		}
		m.endSession(s, started)
	}
	return Result{Items: items}
}

func (m *Machine) markSilent(c *MarkSilent) Result {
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

// endSession gives a session's leases back and removes it. Tasks that had been started count a worker's death.
func (m *Machine) endSession(s *session, started map[uint64]bool) {
	m.dropAllSticky(s) // nothing is reserved for it any more
	m.announceReserved(s)
	for s.head != 0 {
		i := s.head
		r := m.tasks.at(i)
		switch {
		case m.stopped(i, r):
		case started[m.tasks.extra(r).token]:
			m.workerDied(i, r, s.worker, "the worker stopped answering")
		default:
			m.giveBack(i, r)
		}
	}
	m.patterns.release(s)
	m.sessions.remove(s)
	m.dirty.record(KindSession, s.id)
	m.effects.Closed = append(m.effects.Closed, s.id)
}

// giveBack makes a running task pending as if it hadn't been leased, before all others of its priority.
func (m *Machine) giveBack(s slot, r *record) {
	worker := m.sessions.all[r.owner].worker
	m.leave(s, r)
	m.noteInterruption(r, worker)
	m.tasks.extend(r).attempt--
	m.placeFirst(r)
	m.transit(s, r, Pending)
}

// workerDied counts a worker's death against the task that it was running.
func (m *Machine) workerDied(s slot, r *record, worker, text string) {
	m.leave(s, r)
	c, x := m.coldOf(r), m.tasks.extend(r)
	if m.madeProgress(r) { // a long task outlives many workers, and is poison only if it gets nowhere
		x.deaths = 0
	}
	c.note(AttemptError{At: m.now, Attempt: x.attempt, Cause: CauseWorkerLost, Message: text, Worker: worker})
	m.detail.trim(&c)
	m.setCold(r, c)
	x.deaths = increment(x.deaths, m.level)
	if x.deaths >= m.tasks.shape(r).maxDeaths {
		x.at, x.reason = m.now, ReasonPoison
		m.transit(s, r, DeadLetter)
		return
	}
	m.placeFirst(r)
	m.transit(s, r, Pending)
}

// revoke tells, through the effects, the session that runs a task that it lost the lease.
func (m *Machine) revoke(r *record, why RevokeReason) {
	s := m.sessions.all[r.owner]
	m.effects.Revoked = append(m.effects.Revoked, Revoked{Session: s.id, ID: r.id, Token: m.tasks.extra(r).token, Why: why})
}

// drainSession marks a session. Nothing waits for it from then on, and what is reserved for it already is anybody's.
func (m *Machine) drainSession(c *DrainSession) Result {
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

// roomIn is how many more tasks of a queue the session may run, by the limit of the entry that serves it.
func (s *session) roomIn(sq *servedQueue, q *queue) uint64 {
	if sq.maxRunning == 0 {
		return math.MaxUint64
	}
	return uint64(sq.maxRunning - min(s.runs[q.number], sq.maxRunning))
}

// isFull reports whether the session runs as many tasks of a queue as it may by its limit for that queue.
func (s *session) isFull(q *queue) bool {
	if s.runs == nil {
		return false
	}
	i := s.entry(q) // none where a repair gave the queue another name
	return i >= 0 && s.roomIn(&s.queues[i], q) == 0
}

// room is how many more leases the session may get.
func (s *session) room() uint32 {
	if s.draining {
		return 0
	}
	return maxSessionLeases - min(s.running, maxSessionLeases)
}
