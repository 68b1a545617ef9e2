package session

import "time"

// Pause is a worker's report that it has stopped leasing. It is not replicated: the worker repeats it to each new leader.
type Pause struct {
	Reason string // empty if the worker is not paused
	Since  time.Time
}

// SetPause records why a session's worker has stopped leasing. An empty reason ends the pause.
func (s *Keeper) SetPause(id uint64, reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.all[id]
	if x == nil {
		return
	}
	if x.pause.Reason == "" {
		x.pause.Since = time.Now()
	}
	x.pause.Reason = reason
}

// AnyPaused reports whether any session is paused.
func (s *Keeper) AnyPaused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.all {
		if x.pause.Reason != "" {
			return true
		}
	}
	return false
}

// Pause returns a session's pause. Only the leader knows of any.
func (s *Keeper) Pause(id uint64) Pause {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.all[id]; x != nil {
		return x.pause
	}
	return Pause{}
}
