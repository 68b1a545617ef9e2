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

// SessionFailedAt returns when a task or step of an open session last failed or timed out, or 0.
// Unlike SessionOutcomes, it includes the steps whose errors the handler has caught. It is not
// replicated either.
func (m *Machine) SessionFailedAt(id uint64) Time {
	s, ok := m.sessions.get(id)
	if !ok {
		return 0
	}
	return s.failedAt
}

// rememberSession keeps a closing session if it had failures, so that they can be traced to its
// labels after a deployment is rolled back.
func (m *Machine) rememberSession(s *session) {
	if s.outcomes.Failed == 0 {
		return
	}
	view, _ := m.Session(s.id)
	closed := m.sessions.closed
	closed = slices.Delete(closed, 0, max(0, len(closed)+1-maxClosedSessions))
	m.sessions.closed = append(closed, ClosedSession{Session: view, ClosedAt: m.now})
}

// SessionOutcomes returns the counts of an open session.
func (m *Machine) SessionOutcomes(id uint64) SessionOutcomes {
	s, ok := m.sessions.get(id)
	if !ok {
		return SessionOutcomes{}
	}
	return s.outcomes
}

// ClosedSessions returns the most recently closed sessions that had failures. Like SessionOutcomes,
// they are not replicated.
func (m *Machine) ClosedSessions() []ClosedSession { return slices.Clone(m.sessions.closed) }
