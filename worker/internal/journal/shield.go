package journal

import "context"

// Shield runs fn, and delivers no graceful cancellation to the task meanwhile, even if fn suspends it.
func Shield(ctx context.Context, fn func() error) error {
	s, ok := ctx.Value(scopeKey{}).(*scope)
	if !ok {
		return errNoTask
	}
	j := s.journal
	j.mu.Lock()
	j.shields++
	j.mu.Unlock()
	defer func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.shields--
		for i := range s.waits { // fn has returned only because the scope is suspended
			s.waits[i].shielded = true
		}
	}()
	return fn()
}
