//go:build system

package compat

// The queue texts has five tasks of the kind code, whose failures opened its breaker. They are in a
// backoff of 7000 hours, and give up after 8000. The listings cover their cost and their limit.

// closeBreaker checks that the stored breaker is open, and that a successful probe closes it.
func (s *stored) closeBreaker() {
	if got := s.openBreakers(); got != 1 {
		s.t.Errorf("open breakers: got %d, want 1", got)
	}
	s.command("enqueue", "texts", "--kind", "code")
	s.command("worker", "--queues", "texts", "--max-tasks", "1", "--exec", "true")
	if got := s.openBreakers(); got != 0 {
		s.t.Errorf("open breakers after a success: got %d, want 0", got)
	}
}

func (s *stored) openBreakers() int {
	s.t.Helper()
	var queue struct {
		Breakers struct{ Count int } `json:"open_breakers"`
	}
	s.decode(s.command("queue", "get", "texts", "-o", "json"), &queue)
	return queue.Breakers.Count
}

// checkGaveUp checks that the tasks expire, although they have started. The clock must be past
// their limit.
func (s *stored) checkGaveUp() {
	var tasks []struct{ Reason string }
	s.await("the tasks give up", func() bool {
		s.decode(s.command("task", "list", "--queue", "texts", "--state", "dead_letter", "-o", "json"), &tasks)
		return len(tasks) == 5
	})
	for _, t := range tasks {
		if t.Reason != "expired" {
			s.t.Errorf("reason of a task that gave up: got %q, want expired", t.Reason)
		}
	}
}
