package task

import (
	"iter"
	"slices"
)

// A session is a worker's registration with the cluster: it says which tasks the worker runs, and
// holds the worker's leases (session.go). This file has the read API of sessions. Its first half
// copies sessions and their leases, and its second half finds out whether a session has work.
//
// Pending tasks are grouped in the ready tree (ready_tree.go). There, a stage has the tasks of a
// queue that ask the same of a worker, such as its labels. A class has the tasks of one stage with
// the same kind, priority and risk, which classifies a task by its worker deaths and lost leases.

// Session is a copy of a worker session.
type Session struct {
	ID       uint64
	Worker   string
	Pool     string
	Queues   []QueueWeight
	Kinds    []string
	Labels   []Label
	OpenedAt Time

	// SilentSince is when the worker became silent according to the log, or 0 if no silence is
	// recorded.
	SilentSince Time
	Draining    bool     // it receives no new leases
	TTL         Duration // see OpenSession
	Local       bool
	Renewer     string // see RecordRenewer
	Running     uint32
	Digest      uint64 // XOR of LeaseDigest over its leases
}

// Serves reports whether the session serves a queue, by its name or by a pattern.
func (s *Session) Serves(queue string) bool {
	return slices.ContainsFunc(s.Queues, func(served QueueWeight) bool {
		return MatchQueue(served.Queue, queue)
	})
}

// LeaseRef identifies a lease.
type LeaseRef struct {
	ID    ID
	Token uint64
}

// LeaseDigest returns a lease's contribution to the digest in heartbeats: the 64-bit MurmurHash3
// finalizer of its token.
func LeaseDigest(token uint64) uint64 {
	x := token
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	x ^= x >> 33
	return x
}

// Session returns an open worker session.
func (m *Machine) Session(id uint64) (Session, bool) {
	session, ok := m.sessions.get(id)
	if !ok {
		return Session{}, false
	}
	view := session.view(nil /* buffer */)
	view.Kinds = slices.Clone(view.Kinds)
	view.Labels = slices.Clone(view.Labels)
	return view, true
}

// view returns a Session that shares the session's kinds and labels, and appends its queues to
// buffer.
func (s *session) view(buffer []QueueWeight) Session {
	for i := range s.queues {
		served := &s.queues[i]
		buffer = append(buffer, QueueWeight{
			Queue:      served.name,
			Weight:     uint16(served.weight),
			MaxRunning: uint16(served.maxRunning),
		})
	}
	return Session{
		ID:          s.id,
		Worker:      s.worker,
		Pool:        s.pool,
		Queues:      buffer,
		Kinds:       s.kinds,
		Labels:      s.labels,
		OpenedAt:    s.openedAt,
		SilentSince: s.silentSince,
		Draining:    s.draining,
		TTL:         s.ttl,
		Local:       s.local,
		Renewer:     s.renewer,
		Running:     s.running,
		Digest:      s.digest,
	}
}

// Sessions returns copies of the open worker sessions by ID.
func (m *Machine) Sessions() []Session {
	var sessions []Session
	for _, id := range m.sessions.ids() {
		session, _ := m.Session(id)
		sessions = append(sessions, session)
	}
	return sessions
}

// EachSession yields the open worker sessions in no particular order, without copying them. Each
// step overwrites the Session and its Queues. Kinds and Labels remain valid, because a session never
// changes them, and neither may the caller.
func (m *Machine) EachSession() iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		var view Session
		for _, session := range m.sessions.all {
			if session == nil {
				continue
			}
			view = session.view(view.Queues[:0])
			if !yield(&view) {
				return
			}
		}
	}
}

// SessionDrains reports whether a session is draining.
func (m *Machine) SessionDrains(id uint64) bool {
	session, ok := m.sessions.get(id)
	return ok && session.draining
}

// SessionLeases returns a session's leases, by ascending token.
func (m *Machine) SessionLeases(id uint64) []LeaseRef {
	session, ok := m.sessions.get(id)
	if !ok {
		return nil
	}

	leases := make([]LeaseRef, 0, session.running)
	for slot := session.head; slot != 0; {
		rec := m.tasks.at(slot)
		leases = append(leases, LeaseRef{ID: rec.id, Token: m.tasks.extra(rec).token})
		slot = rec.next
	}
	return leases
}

// SessionHeld returns the number and digest of a session's leases.
func (m *Machine) SessionHeld(id uint64) (n int, digest uint64, ok bool) {
	session, ok := m.sessions.get(id)
	if !ok {
		return 0, 0, false
	}
	return int(session.running), session.digest, true
}

// enoughPending is the count at which PendingFor stops examining the queues of a pattern.
const enoughPending = 1024

// PendingFor returns the number of pending tasks that are eligible for a session, or 0 for an
// unknown session. If the session serves a pattern, a result of enoughPending or more is a lower
// bound.
func (m *Machine) PendingFor(session uint64) uint64 {
	s, ok := m.sessions.get(session)
	if !ok {
		return 0
	}
	return m.pendingFor(s, enoughPending)
}

// Suits reports whether a task that may start has a queue, kind and required labels that suit a
// session. If not, PendingFor is 0 for every session with the same queues, kinds, pool and labels.
// The result is true for an unknown session, which says nothing about others.
func (m *Machine) Suits(session uint64) bool {
	worker, ok := m.sessions.get(session)
	if !ok {
		return true
	}

	suitsStage := func(stage *stage) bool { return m.hasReadyTaskFor(worker, stage) }
	return m.anyServedQueue(worker, func(queue *queue) bool {
		return queue.freeSlots() > 0 && slices.ContainsFunc(queue.stages, suitsStage)
	})
}

// hasReadyTaskFor reports whether a stage has a task that may start, and whose kind and required
// labels suit a session.
func (m *Machine) hasReadyTaskFor(session *session, stage *stage) bool {
	if !session.satisfies(stage.require) {
		return false
	}
	for risk := range riskCount {
		if stage.nonEmpty[risk] != 0 && m.countReady(session, stage, risk) > 0 {
			return true
		}
	}
	return false
}

// anyServedQueue reports whether matches accepts one of the queues that a session serves. Of the
// queues of a pattern, it tries only those with pending tasks.
func (m *Machine) anyServedQueue(session *session, matches func(*queue) bool) bool {
	found := false
	for i := 0; i < len(session.queues) && !found; i++ {
		m.eachPending(session, i, func(queue *queue) bool {
			found = found || matches(queue)
			return !found
		})
	}
	return found
}

// HasBacklog reports whether any pending task suits a session, including tasks that a limit or
// pause holds back.
func (m *Machine) HasBacklog(session uint64) bool {
	worker, ok := m.sessions.get(session)
	if !ok {
		return false
	}

	suitsClass := func(number uint32) bool {
		class := m.tree.at(number)
		kind := *m.kinds.at(class.index) // a class has its kind in index, and its stage in key
		return worker.takes(kind) && m.mayTake(worker, m.stages.all[class.key])
	}
	return m.anyServedQueue(worker, func(queue *queue) bool {
		return slices.ContainsFunc(queue.classes, suitsClass)
	})
}

// maxUnblockedScan limits how many tasks HasUnblocked examines. Beyond it, the result is true until
// Ticks have reduced the backlog.
const maxUnblockedScan = 10_000

// HasUnblocked reports whether a task that suits the session is blocked on a parent that has
// already ended. The next Tick resolves that dependency, which may make the task pending.
func (m *Machine) HasUnblocked(session uint64) bool {
	worker, ok := m.sessions.get(session)
	if !ok {
		return false
	}

	examined := 0
	for _, cascade := range m.cascades { // one for each ended parent with children to notify
		blocked := m.blockedOn[cascade.parent]
		if blocked == nil {
			continue
		}
		for _, child := range blocked.children {
			examined++
			if examined > maxUnblockedScan || m.isWaitingChildFor(worker, child, cascade.parent) {
				return true
			}
		}
	}
	return false
}

// isWaitingChildFor reports whether child still waits for parent, and has a queue and a kind that
// the session serves.
func (m *Machine) isWaitingChildFor(session *session, child, parent ID) bool {
	slot := m.index.get(child)
	if slot == 0 {
		return false
	}
	rec := m.tasks.at(slot)
	if !m.waitsFor(rec, parent) {
		return false
	}
	servesQueue := session.entry(m.queueOf(rec)) >= 0
	return servesQueue && session.takes(m.kindOf(rec))
}

// SessionAssigned reports whether id has already been assigned or skipped, so that no future
// session can have it.
func (m *Machine) SessionAssigned(id uint64) bool { return id <= m.lastSession }
