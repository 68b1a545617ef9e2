package journal

import (
	"context"
	"log/slog"
	"time"
)

// Host describes the worker that runs an attempt.
type Host struct {
	KeyFile     string // of the payload keys; empty if there is none
	Concurrency int
	Logger      *slog.Logger
}

// Host returns nil unless a worker runs the attempt. j may be nil.
func (j *Journal) Host() *Host {
	if j == nil {
		return nil
	}
	return j.attempt.Host
}

// Try is the attempt that a failure would use up.
type Try struct {
	Number int // starts at 1
	IsLast bool

	Timeout  time.Duration // 0 is unlimited
	Deadline time.Time     // when Timeout ends
}

// TryOf returns the attempt of the step that ctx belongs to. Outside a step, it returns the attempt
// of the task, not counting those that ended in a worker death. ctx must belong to a handler.
func TryOf(ctx context.Context) Try {
	s := ctx.Value(scopeKey{}).(*scope)
	try := s.try
	if try.Number == 0 {
		task := s.journal.Task()
		try.Number = int(task.GetAttempt()) - int(task.GetWorkerDeaths())
		try.IsLast = s.journal.IsLastAttempt(task)
	}
	if try.Timeout == 0 {
		try.Timeout = s.journal.timeout()
		try.Deadline = s.journal.deadline
	}
	return try
}

// try returns the step's next attempt.
func (c *stepCall) try() Try {
	number := c.failedAttempts() + 1
	return Try{Number: number, IsLast: number >= c.MaxAttempts}
}
