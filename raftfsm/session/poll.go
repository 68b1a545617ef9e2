package session

// Hold keeps a session alive while one of its requests waits, until release is called.
func (s *Keeper) Hold(id uint64) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.sessions[id]
	if x == nil {
		return func() {}
	}
	x.polls++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		x.polls--
	}
}
