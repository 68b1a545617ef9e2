package task

import (
	"iter"
	"slices"
)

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
	return slices.ContainsFunc(s.Queues, func(q QueueWeight) bool { return MatchQueue(q.Queue, queue) })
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
	s, ok := m.sessions.get(id)
	if !ok {
		return Session{}, false
	}
	view := s.view(nil)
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
	var out []Session
	for _, id := range m.sessions.ids() {
		s, _ := m.Session(id)
		out = append(out, s)
	}
	return out
}

// EachSession yields the open worker sessions in no particular order, without copying them. Each
// step overwrites the Session and its Queues. Kinds and Labels remain valid, because a session never
// changes them, and neither may the caller.
func (m *Machine) EachSession() iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		var view Session
		for _, s := range m.sessions.all {
			if s == nil {
				continue
			}
			view = s.view(view.Queues[:0])
			if !yield(&view) {
				return
			}
		}
	}
}

// SessionDrains reports whether a session is draining.
func (m *Machine) SessionDrains(id uint64) bool {
	s, ok := m.sessions.get(id)
	return ok && s.draining
}

// SessionLeases returns a session's leases, by ascending token.
func (m *Machine) SessionLeases(id uint64) []LeaseRef {
	s, ok := m.sessions.get(id)
	if !ok {
		return nil
	}
	out := make([]LeaseRef, 0, s.running)
	for i := s.head; i != 0; i = m.tasks.at(i).next {
		out = append(out, LeaseRef{ID: m.tasks.at(i).id, Token: m.tasks.extra(m.tasks.at(i)).token})
	}
	return out
}

// SessionHeld returns the number and digest of a session's leases.
func (m *Machine) SessionHeld(id uint64) (n int, digest uint64, ok bool) {
	s, ok := m.sessions.get(id)
	if !ok {
		return 0, 0, false
	}
	return int(s.running), s.digest, true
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
	s, ok := m.sessions.get(session)
	if !ok {
		return true
	}

	suitsStage := func(stage *stage) bool {
		if !s.satisfies(stage.require) {
			return false
		}
		for risk := range riskCount {
			if stage.nonEmpty[risk] != 0 && m.countReady(s, stage, risk) > 0 {
				return true
			}
		}
		return false
	}

	found := false
	for i := 0; i < len(s.queues) && !found; i++ {
		m.eachPending(s, i, func(q *queue) bool {
			found = found || (q.freeSlots() > 0 && slices.ContainsFunc(q.stages, suitsStage))
			return !found
		})
	}
	return found
}

// HasBacklog reports whether any pending task suits a session, including tasks that a limit or
// pause holds back.
func (m *Machine) HasBacklog(session uint64) bool {
	s, ok := m.sessions.get(session)
	if !ok {
		return false
	}
	found := false
	for i := range s.queues {
		m.eachPending(s, i, func(q *queue) bool {
			found = found || slices.ContainsFunc(q.classes, func(class uint32) bool {
				c := m.tree.at(class)
				return s.takes(*m.kinds.at(c.index)) && m.mayTake(s, m.stages.all[c.key])
			})
			return !found
		})
	}
	return found
}

// maxUnblockedScan limits how many tasks HasUnblocked examines. Beyond it, the result is true until
// Ticks have reduced the backlog.
const maxUnblockedScan = 10_000

// HasUnblocked reports whether a task that suits the session is blocked on a parent that has
// already ended. The next Tick resolves that dependency, which may make the task pending.
func (m *Machine) HasUnblocked(session uint64) bool {
	s, ok := m.sessions.get(session)
	if !ok {
		return false
	}
	looks := 0
	for _, c := range m.cascades {
		f := m.blockedOn[c.parent]
		if f == nil {
			continue
		}
		for _, id := range f.children {
			looks++
			if looks > maxUnblockedScan {
				return true
			}
			if i := m.index.get(id); i != 0 {
				if r := m.tasks.at(i); m.waitsFor(r, c.parent) && s.entry(m.queueOf(r)) >= 0 && s.takes(m.kindOf(r)) {
					return true
				}
			}
		}
	}
	return false
}

// SessionAssigned reports whether id has already been assigned or skipped, so that no future
// session can have it.
func (m *Machine) SessionAssigned(id uint64) bool { return id <= m.lastSession }
