package exec

import (
	"context"
	"slices"
	"time"

	"github.com/rowlock/rowlock/worker/internal/journal"
)

// When a step command fails, the steps that read its pipe would take the end of their input for an
// empty value. So the pipe is marked as broken before the command exits. A step that reads a broken
// pipe is killed, or does not start, and fails with the same error. It is not recorded.

// brokenPipeError ends a step whose input comes from a command that has failed with cause.
type brokenPipeError struct{ cause error }

func (e *brokenPipeError) Error() string { return "the step's input has failed: " + e.cause.Error() }

// Unwrap keeps the journal from recording the step.
func (e *brokenPipeError) Unwrap() error { return journal.ErrStalled }

// breakPipes marks the pipes that depend on a failed command alone. It returns when no step's
// program reads them any more, or ctx is done.
func (c *command) breakPipes(ctx context.Context, cause error) {
	c.mu.Lock() // a step that starts meanwhile waits for the mark
	pipes := pipesFedBy(c.pid)
	if c.broken == nil {
		c.broken = map[string]error{}
	}
	for _, pipe := range pipes {
		c.broken[pipe] = &brokenPipeError{cause}
	}
	c.mu.Unlock()

	for c.hasReader(pipes) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(readerPoll):
		}
	}
}

func (j *jobs) hasReader(pipes []string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.commands {
		if slices.Contains(pipes, c.input) {
			return true
		}
	}
	return false
}

func (c *command) setInput(pipe string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.input = pipe
}

// inputError returns a *brokenPipeError if the command reads a broken pipe, or else nil.
func (c *command) inputError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.broken) == 0 {
		return nil
	}
	if p := readProcess(c.pid); p != nil {
		return c.broken[p.stdin]
	}
	return nil
}
