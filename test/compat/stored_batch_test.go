//go:build system

package compat

// resumeFailedBatch retries the dead letter that holds up on_success of the batch night. The listings cover the batch's outcome.
func (s *stored) resumeFailedBatch() {
	s.command("task", "retry", s.firstTask("nights", "dead_letter"))
	handler := `echo "$ROWLOCK_KIND" >>'` + s.path("nights") + `'`
	s.command("worker", "--queues", "nights", "--max-tasks", "2", "--exec", handler)
	const want = "bad\ntotal\n"
	if got := string(readFile(s.t, s.path("nights"))); got != want {
		s.t.Errorf("tasks that ran after the retry: got %q, want %q", got, want)
	}
}
