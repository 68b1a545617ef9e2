package task

import "slices"

// SessionOutcomes counts the attempts that a session has ended. It is not part of the replicated
// state: each member counts the entries that it applies, and starts again when it loads its state.
type SessionOutcomes struct {
	Since             Time // when counting began
	Completed, Failed uint64
	LastFailed        ID // the task of the last failed attempt
	LastFailedAt      Time
}

// ClosedSession is a session that has ended.
type ClosedSession struct {
	Session
	ClosedAt Time
}

// maxClosedSessions is how many closed sessions a member remembers.
const maxClosedSessions = 256

// countFailure counts a failed attempt of a running task against its session.
func (m *Machine) countFailure(r *record) {
	o := &m.sessions.all[r.owner].outcomes
	o.Failed++
	o.LastFailed = r.id
	o.LastFailedAt = m.now
	m.noteSessionFailure(r)
}

// noteSessionFailure records that a running task, or one of its steps, has just failed.
func (m *Machine) noteSessionFailure(r *record) {
	m.sessions.all[r.owner].failedAt = m.now
}

// rememberSession keeps a closing session if it had failures, so that they can be traced to its
// labels after a deployment is rolled back.
func (m *Machine) rememberSession(s *session) {
	if s.outcomes.Failed == 0 {
		return
	}
	closed := m.sessions.closed
	closed = slices.Delete(closed, 0, max(0, len(closed)+1-maxClosedSessions))
	m.sessions.closed = append(closed, ClosedSession{Session: s.copy(), ClosedAt: m.now})
}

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

// copy returns a Session that shares no memory with the session.
func (s *session) copy() Session {
	copied := s.view(nil /* buffer */)
	copied.Kinds = slices.Clone(copied.Kinds)
	copied.Labels = slices.Clone(copied.Labels)
	return copied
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
