package task_test

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/rowlock/rowlock/task"
)

// modelSession is a worker session. Its leases are the running tasks that name it.
type modelSession struct {
	task.Session
	current []int64  // weighted round robin state of each queue
	last    []uint32 // the queue that was served last, for each pattern
	wild    bool     // it was opened at a feature level that supports patterns
	started []uint64 // the recorded starts
}

func (m *model) session(id uint64) *modelSession {
	for _, s := range m.sessions {
		if s.ID == id {
			return s
		}
	}
	return nil
}

func (m *model) openSession(c *task.OpenSession) task.Result {
	m.lastSession++
	s := &modelSession{current: make([]int64, len(c.Queues)), last: make([]uint32, len(c.Queues)), wild: m.level >= task.LevelCorrected}
	if !s.wild {
		c.Queues = slices.Clone(c.Queues)
		for i := range c.Queues {
			c.Queues[i].MaxRunning = 0
		}
	}
	s.Session = task.Session{
		ID: m.lastSession, Worker: c.Worker, Pool: c.Pool, Queues: c.Queues, Kinds: c.Kinds, Labels: c.Labels, OpenedAt: m.now,
	}
	m.sessions = append(m.sessions, s)
	return task.Result{Items: []task.Item{{ID: task.ID(s.ID)}}}
}

// leases returns a session's running tasks by ascending token.
func (m *model) leases(session uint64) []*modelTask {
	held := m.liveWhere(func(t *modelTask) bool { return t.State == task.Running && t.Session == session })
	slices.SortFunc(held, func(a, b *modelTask) int { return int(a.Token) - int(b.Token) })
	return held
}

func (m *model) closeSession(id uint64) task.Result {
	if m.session(id) == nil { // a retried request
		return task.Result{}
	}
	if m.action != nil {
		m.loseSession(id, true)
	}
	m.forgetSticky(id)
	m.announceReserved(id)
	m.forgetUnreached(id)
	var result task.Result
	for _, t := range m.leases(id) {
		if !m.cancelIfStopping(t) {
			m.interrupt(t, "the worker's session was closed after the task had started")
		}
		if t.State == task.DeadLetter {
			result.Items = append(result.Items, task.Item{ID: t.ID, State: t.State})
		}
	}
	m.dropSession(id)
	return result
}

// startsOnceLevel is the feature level from which a task that allows one death starts once.
const startsOnceLevel = 14

func (m *model) mustNotRepeat(t *modelTask) bool {
	return m.level >= startsOnceLevel && t.MaxWorkerDeaths == 1 && slices.Contains(m.session(t.Session).started, t.Token)
}

// interrupt ends a lease that the handler has not ended.
func (m *model) interrupt(t *modelTask, text string) {
	if m.mustNotRepeat(t) {
		m.workerDied(t, text)
		return
	}
	m.requeue(t)
}

// forgetSticky drops the sticky keys of a session that ends.
func (m *model) forgetSticky(id uint64) {
	maps.DeleteFunc(m.sticky, func(_ modelKey, s uint64) bool { return s == id })
}

// announceReserved announces the tasks that were reserved for a draining or ending session.
func (m *model) announceReserved(id uint64) {
	s := m.session(id)
	for i := range s.Queues {
		for _, q := range m.served(s, i) {
			reserved := func(t *modelTask) bool { return t.State == task.Pending && t.reserved == id && t.Queue == q }
			if m.level >= task.LevelCorrected && len(m.liveWhere(reserved)) > 0 {
				m.announce(q)
			}
		}
	}
}

// served returns the queues that one of a session's entries matches, in the order of their turns.
func (m *model) served(s *modelSession, i int) []string {
	var later, before []string
	for _, q := range m.allQueues() {
		switch {
		case m.entry(s, q.Name) != i:
		case q.Number > s.last[i]:
			later = append(later, q.Name)
		default:
			before = append(before, q.Name)
		}
	}
	return append(later, before...)
}

// entry returns the index of the entry through which a session serves a queue, or -1. An exact name takes precedence over the longest
// pattern.
func (m *model) entry(s *modelSession, queue string) int {
	found, length := -1, -1
	for i, q := range s.Queues {
		matches, _ := path.Match(q.Queue, queue) // the only special character in these tests is *
		switch {
		case q.Queue == queue:
			return i
		case s.wild && matches && len(q.Queue) > length:
			found, length = i, len(q.Queue)
		}
	}
	return found
}

// lostSessionsLevel is the feature level from which lost sessions are kept.
const lostSessionsLevel = 14

func (m *model) loseSession(id uint64, evicted bool) {
	if m.level < lostSessionsLevel {
		return
	}
	s := m.session(id)
	lost := task.LostSession{SeenAt: cmp.Or(s.SilentSince, m.now), LostAt: m.now, Evicted: evicted}
	lost.Session = task.Session{
		ID: id, Worker: s.Worker, Pool: s.Pool, Queues: s.Queues, Kinds: s.Kinds, Labels: s.Labels, OpenedAt: s.OpenedAt,
		Running: uint32(len(m.leases(id))),
	}
	if s.SilentSince == 0 && !evicted {
		lost.SeenAt = max(m.now-s.TTL, s.OpenedAt)
	}
	m.lost = slices.Insert(m.lost, 0, lost)
}

func (m *model) dropSession(id uint64) {
	m.sessions = slices.DeleteFunc(m.sessions, func(s *modelSession) bool { return s.ID == id })
	m.effects.Closed = append(m.effects.Closed, id)
}

func (m *model) expireSessions(c *task.ExpireSessions) task.Result {
	if c.Term != m.term {
		return task.Result{Code: task.WrongTerm}
	}
	return items(c.Sessions, m.expireOne)
}

func (m *model) expireOne(e task.Expiry) task.Item {
	if m.session(e.Session) == nil {
		return task.Item{ID: task.ID(e.Session), Code: task.UnknownSession}
	}
	m.loseSession(e.Session, false)
	m.forgetSticky(e.Session)
	m.announceReserved(e.Session)
	m.forgetUnreached(e.Session)
	for _, t := range m.leases(e.Session) {
		started := slices.Contains(e.Started, t.Token) || slices.Contains(m.session(e.Session).started, t.Token)
		switch {
		case m.cancelIfStopping(t):
		case started && t.IsOverdue() && t.MaxWorkerDeaths > 1:
			m.timeOut(t)
		case started:
			m.workerDied(t, "the worker stopped answering")
		default:
			m.loseLease(t)
		}
	}
	m.dropSession(e.Session)
	return task.Item{ID: task.ID(e.Session)}
}

// oneDeathLevel is the feature level from which leases report the limit on worker deaths, and any session may record starts.
const oneDeathLevel = 10

func (m *model) recordStarts(c *task.RecordStarts) task.Result {
	s := m.session(c.Session)
	switch {
	case s == nil:
		return task.Result{Code: task.UnknownSession}
	case m.level < oneDeathLevel:
		return task.Result{Code: task.Invalid}
	}
	for _, t := range m.leases(s.ID) {
		if slices.Contains(c.Tokens, t.Token) {
			s.started = append(s.started, t.Token)
		}
	}
	return task.Result{}
}

func (m *model) unrecordedLeases(s *modelSession) (leases []task.LeaseRef) {
	for _, t := range m.leases(s.ID) {
		if t.MaxWorkerDeaths == 1 && !slices.Contains(s.started, t.Token) {
			leases = append(leases, task.LeaseRef{ID: t.ID, Token: t.Token})
		}
	}
	return leases
}

func (m *model) markSilent(c *task.MarkSilent) task.Result {
	if c.Term != m.term {
		return task.Result{Code: task.WrongTerm}
	}
	return items(c.Silences, func(x task.Silence) task.Item {
		s := m.session(x.Session)
		if s == nil {
			return task.Item{ID: task.ID(x.Session), Code: task.UnknownSession}
		}
		s.SilentSince = 0
		if x.For > 0 {
			s.SilentSince = m.now - x.For
		}
		return task.Item{ID: task.ID(x.Session)}
	})
}

func (m *model) drainSession(c *task.DrainSession) task.Result {
	item := task.Item{ID: task.ID(c.Session)}
	s := m.session(c.Session)
	switch {
	case s == nil:
		item.Code = task.UnknownSession
	case !s.Draining:
		s.Draining = true
		m.forgetSticky(s.ID)
		m.announceReserved(s.ID)
		m.effects.Drained = append(m.effects.Drained, s.ID)
	}
	return task.Result{Items: []task.Item{item}}
}

func (m *model) workerDied(t *modelTask, text string) {
	m.startTrials(t, 1)
	t.WorkerDeaths++
	m.addError(t, task.CauseWorkerLost, text)
	if t.WorkerDeaths >= t.MaxWorkerDeaths {
		m.quarantine(t)
		return
	}
	m.endLease(t)
	m.toPending(t, true)
}

func (m *model) loseLease(t *modelTask) {
	if m.mustNotRepeat(t) {
		m.workerDied(t, "the worker lost the task after it had started")
		return
	}
	if m.level >= task.LevelLostLeases {
		t.LostLeases++
	}
	if t.LostLeases < 5 || t.LostLeases < uint16(t.MaxWorkerDeaths)+2 {
		m.requeue(t)
		return
	}
	m.addError(t, task.CauseWorkerLost, strconv.Itoa(int(t.LostLeases))+" leases ended without an outcome")
	m.quarantine(t)
}

// isolationLevel is the feature level from which one death does not always isolate a task.
const isolationLevel = 9

func (m *model) quarantine(t *modelTask) {
	if m.level >= isolationLevel {
		m.effects.Quarantined = append(m.effects.Quarantined, task.Quarantine{
			ID: t.ID, Queue: t.Queue, Worker: m.session(t.Session).Worker, WorkerDeaths: t.WorkerDeaths, LostLeases: t.LostLeases,
		})
	}
	m.endLease(t)
	m.noteFailure(t)
	m.toDeadLetter(t, task.ReasonPoison)
}

// isolatedAt reports whether a task is isolated at a feature level.
func (t *modelTask) isolatedAt(level uint32) bool {
	deaths, lost, limit := int(t.WorkerDeaths), int(t.LostLeases), int(t.MaxWorkerDeaths)
	switch {
	case level < isolationLevel:
		return deaths > 0 || lost >= 2
	case level < rerunLevel:
		return deaths >= 2 || deaths == 1 && limit <= 2 || lost >= 2
	}
	return deaths > 0 && 2*deaths >= limit || lost >= 2 && 2*lost >= limit
}

// apart reports whether two tasks may not share a session.
func (m *model) apart(a, b *modelTask) bool {
	if m.level < isolationLevel {
		return a.isolatedAt(m.level) && b.isolatedAt(m.level)
	}
	involved := func(t *modelTask) bool { return t.WorkerDeaths > 0 || t.LostLeases > 0 }
	return a.isolatedAt(m.level) && involved(b) || b.isolatedAt(m.level) && involved(a)
}

func (m *model) lease(c *task.Lease) task.Result {
	s := m.session(c.Session)
	if s == nil {
		return task.Result{Code: task.UnknownSession}
	}
	var r task.Result
	if m.suspended() {
		return r
	}
	for range c.Max {
		t := m.next(s)
		for t != nil && (m.sweep(t) || m.expireAtLease(t)) {
			t = m.next(s)
		}
		if t == nil {
			break
		}
		again := t.Token != 0
		m.toRunning(t, s)
		m.countProbe(t)
		m.receive(t)
		r.Items = append(r.Items, task.Item{ID: t.ID, Other: t.Token, State: t.State})
		r.Leased = append(r.Leased, m.leased(t.Task, again))
	}
	return r
}

// expireAtLease expires a task that must not start any more, and reports whether it did.
func (m *model) expireAtLease(t *modelTask) bool {
	ttlPassed := t.Token == 0 && t.ExpiresAt != 0 && t.ExpiresAt <= m.now
	expires := m.level >= servicesLevel && ttlPassed || m.gaveUp(t)
	if expires {
		m.toDeadLetter(t, task.ReasonExpired)
	}
	return expires
}

// next picks the next task of a session by smooth weighted round robin over its queues that have one for it.
func (m *model) next(s *modelSession) *modelTask {
	best, total := -1, int64(0)
	heads := make([]*modelTask, len(s.Queues))
	for i, qw := range s.Queues {
		for _, q := range m.served(s, i) {
			heads[i] = cmp.Or(heads[i], m.head(s, q))
		}
		if heads[i] == nil {
			continue
		}
		s.current[i] += int64(qw.Weight)
		total += int64(qw.Weight)
		if best < 0 || s.current[i] > s.current[best] {
			best = i
		}
	}
	if best < 0 {
		return nil
	}
	s.current[best] -= total
	if s.wild && task.IsPattern(s.Queues[best].Queue) {
		s.last[best] = m.queueOf(heads[best]).Number
	}
	return m.probeFor(s, heads[best])
}

// head returns the task of a queue that the session receives next. Within each priority, it selects by place.
// Among those tasks, it selects the highest priority or, with aging, the longest wait including the priority bonus.
func (m *model) head(s *modelSession, queue string) *modelTask {
	q := m.queue(queue)
	m.settleKeys()
	byPriority := map[uint8][]*modelTask{}
	for _, t := range slices.SortedFunc(slices.Values(m.eligible(s, queue)), m.byPlace) {
		byPriority[t.Priority] = append(byPriority[t.Priority], t)
	}
	var best []*modelTask
	for _, p := range slices.Backward(slices.Sorted(maps.Keys(byPriority))) {
		if best == nil || q.Settings.PriorityAging > 0 && m.ageOfPriority(byPriority[p]) > m.ageOfPriority(best) {
			best = byPriority[p]
		}
	}
	if best == nil {
		return nil
	}
	return best[0]
}

func (m *model) age(t *modelTask) task.Duration {
	return m.now - cmp.Or(t.since, t.EnqueuedAt) + task.Duration(t.Priority)*m.queueOf(t).Settings.PriorityAging
}

// before reports whether a is leased before b of the same queue and fair key.
func (m *model) before(a, b *modelTask) bool {
	if a.Priority == b.Priority {
		return m.byPlace(a, b) < 0
	}
	if x, y := m.age(a), m.age(b); m.queueOf(a).Settings.PriorityAging > 0 && x != y {
		return x > y
	}
	return a.Priority > b.Priority
}

// eligible returns the pending tasks of a queue that the session may lease now.
func (m *model) eligible(s *modelSession, queue string) []*modelTask {
	q := m.queue(queue)
	if q == nil || m.freeSlots(q) == 0 || s.Draining {
		return nil
	}
	if most := s.Queues[m.entry(s, queue)].MaxRunning; most > 0 && m.running(s, queue) >= int(most) {
		return nil
	}
	held := m.leases(s.ID)
	return m.liveWhere(func(t *modelTask) bool {
		return t.State == task.Pending && t.Queue == queue &&
			(len(s.Kinds) == 0 || slices.Contains(s.Kinds, t.Kind)) &&
			!slices.ContainsFunc(held, func(other *modelTask) bool { return m.apart(t, other) }) &&
			satisfies(s, t.keys.require) && m.allowed(t) &&
			(t.reserved == 0 || t.reserved == s.ID || !m.waitsForSession(t.reserved))
	})
}

// running returns how many tasks of a queue a session is running.
func (m *model) running(s *modelSession, queue string) int {
	return len(m.liveWhere(func(t *modelTask) bool { return t.State == task.Running && t.Session == s.ID && t.Queue == queue }))
}

// waitsForSession reports whether reservations for a session are still in effect.
func (m *model) waitsForSession(id uint64) bool {
	s := m.session(id)
	return s != nil && (!s.Draining || m.level < task.LevelCorrected)
}

func satisfies(s *modelSession, require []task.Label) bool {
	for _, l := range require {
		if l == namedKind && len(s.Kinds) > 0 {
			continue
		}
		if !slices.Contains(s.Labels, l) && l != (task.Label{Key: "pool", Value: s.Pool}) {
			return false
		}
	}
	return true
}

func (m *model) leased(t task.Task, again bool) task.Leased {
	var level uint32
	if m.level >= task.LevelStepRules {
		level = m.level
	}
	if m.level < oneDeathLevel {
		t.MaxWorkerDeaths = 0
	}
	var backoff task.Backoff
	for _, b := range []task.Backoff{m.queueOf(&modelTask{Task: t}).Settings.Backoff, t.Backoff} {
		if m.level >= task.LevelRun && !b.IsZero() {
			backoff = b
		}
	}
	var left uint16
	if m.level >= 10 {
		left = uint16(max(int(t.MaxAttempts)-int(t.Failures), 1))
	}
	var unreached task.Duration
	if m.level >= 9 && t.Unreached.Since != 0 {
		unreached = m.now - t.Unreached.Since
	}
	var journal *task.JournalPage
	if len(t.Journal.Entries) > 0 {
		journal = &t.Journal
	}
	t.MaxAttempts += t.AttemptBaseline
	if m.level < task.LevelRun {
		t.AttemptBaseline = 0
	}
	return task.Leased{
		ID: t.ID, Token: t.Token, Queue: t.Queue, Kind: t.Kind, Payload: t.Payload, PayloadOnDisk: t.PayloadOnDisk,
		Attempt: t.Attempt, MaxAttempts: t.MaxAttempts, Priority: t.Priority, WorkerDeaths: t.WorkerDeaths, Redelivered: again,
		Timeout: t.Timeout, EnqueuedAt: t.EnqueuedAt, FairKey: t.FairKey, Labels: t.Labels, TraceContext: t.TraceContext, Schedule: t.Schedule, NominalTime: t.NominalTime,
		Parents: m.outcomes(t),
		Batch:   t.Batch, CallbackOf: t.CallbackOf, Callback: t.Callback, FeatureLevel: level, Backoff: backoff, UnreachedFor: unreached,
		MaxWorkerDeaths: t.MaxWorkerDeaths, AttemptsLeft: left,
		Failure: t.Failure, Journal: journal, KeyPrefix: t.KeyPrefix, AttemptBaseline: t.AttemptBaseline,
	}
}
