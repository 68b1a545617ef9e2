//go:build system

package compat

import "github.com/rowlock/rowlock/internal/test/process"

// The queue invites has a dead letter with the payload "first" and its pending failure task, and a pending task with the payload "second"
// and the same handler. The listings cover the queue's settings, and the step value that a completed task has kept.

// resumeInvites fails the pending task, and checks that the handler receives both failures.
func (s *stored) resumeInvites() {
	s.command("worker", "--queues", "invites", "--max-tasks", "1", "--exec", "exit 100")
	handler := `echo "$(cat): $ROWLOCK_FAILED_ERROR" >>'` + s.path("failures") + `'`
	s.command("worker", "--queues", "invites", "--failure-kinds", "sorry", "--concurrency", "1", "--max-tasks", "2", "--exec", handler)
	const want = `"first": exit status 100
"second": exit status 100
`
	if got := string(readFile(s.t, s.path("failures"))); got != want {
		s.t.Errorf("handled failures: got %q, want %q", got, want)
	}
}

// checkEnqueuer checks that form.token may enqueue, but not debounce as a producer could.
func (s *stored) checkEnqueuer() {
	args := []string{"enqueue", "invites", "--token-file", s.path("form.token"), "--unique-key", "form", "--delay", "1h"}
	s.command(args...)
	args = append(args, "--unique-mode", "debounce")
	exit, _, stderr, err := process.Run(s.t.Context(), binary, process.Options{Args: args, Env: s.env})
	if err != nil || exit != 4 {
		s.t.Errorf("an enqueuer debounces: exit code %d, want 4: %v %s", exit, err, stderr)
	}
}
