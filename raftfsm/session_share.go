package raftfsm

import (
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

// refusalLife is how long a team stays refused while the memory for sessions is full.
const refusalLife = 250 * time.Millisecond

// sessionShare admits worker sessions. Checking a team's use of the reserve reads all sessions
// under the state's lock, so a refusal is cached for refusalLife. Otherwise a client that keeps
// trying would slow down Apply.
type sessionShare struct {
	mu      sync.Mutex
	refused map[task.Team]bool
	since   time.Time
}

func (s *sessionShare) admits(state task.View, team task.Team, limit uint64) bool {
	if state.MemoryFootprint().Sessions < limit {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refused == nil || time.Since(s.since) > refusalLife {
		s.refused = map[task.Team]bool{}
		s.since = time.Now()
	}
	s.refused[team] = s.refused[team] || !state.AdmitsSession(team, limit)
	return !s.refused[team]
}
