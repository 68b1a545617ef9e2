package journal

import (
	"context"
	"errors"
	"time"
)

// ErrTimeout is worker.ErrTimeout.
var ErrTimeout error = timeoutError{}

// timeoutError matches context.DeadlineExceeded, because libraries such as net/http return a
// context's cause instead of its error.
type timeoutError struct{}

func (timeoutError) Error() string        { return "worker: the attempt timed out" }
func (timeoutError) Timeout() bool        { return true }
func (timeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// WithDeadline is context.WithDeadlineCause with ErrTimeout, but the error is also
// context.DeadlineExceeded if the parent is cancelled with that cause. The servers start their
// timer before the worker does, so their revocation can precede the deadline.
func WithDeadline(parent context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithDeadlineCause(parent, deadline, ErrTimeout)
	c := &deadlineContext{inner, make(chan struct{})}
	context.AfterFunc(inner, func() { close(c.done) })
	return c, cancel
}

type deadlineContext struct {
	context.Context
	done chan struct{} // with a channel of its own, derived contexts take their error from Err
}

func (c *deadlineContext) Done() <-chan struct{} { return c.done }

// Err is never nil after the deadline, so that a call that gave up by its own timer is attributed
// to the timeout.
func (c *deadlineContext) Err() error {
	if deadline, _ := c.Deadline(); c.Context.Err() == nil && time.Now().Before(deadline) {
		return nil
	}
	<-c.done
	if errors.Is(context.Cause(c.Context), ErrTimeout) {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}
