package journal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/worker/internal/disclose"
)

// Errors that packages steps and worker export.
var (
	ErrSuspended     = errors.New("steps: the task is suspended")
	ErrSignalTimeout = errors.New("timed out")
	ErrStepTimeout   = errors.New("the step timed out")
	ErrTaskCancelled = errors.New("the task was cancelled")
	ErrLoser         = errors.New("cancelled because another handle was first")
	ErrLeaseLost     = errors.New("worker: the lease is lost")
)

// ErrStalled ends the function of a step that depends on a wait (see Stalls) or on a failed
// command of its script. The step returns it, and records nothing.
var ErrStalled = errors.New("the step depends on a wait")

var (
	errNoTask   = errors.New("steps: the context does not belong to a task: pass the handler's context")
	errFinished = errors.New("steps: the handler has already returned")
	errChanged  = errors.New("steps: a repair has changed the journal, so the task starts again")
)

// StepFailedError is the final failure of a step. Package steps describes its fields.
type StepFailedError struct {
	Name, Message       string
	Type, Code, Details string
	cause               error
}

func (e *StepFailedError) Error() string { return fmt.Sprintf("step %q failed: %s", e.Name, e.Message) }

// Unwrap returns ErrStepTimeout if the step has timed out, and otherwise nil.
func (e *StepFailedError) Unwrap() error { return e.cause }

// ChildFailedError is the result of a child that was dead-lettered, cancelled or deleted.
type ChildFailedError struct{ Name, ID, Message string }

func (e *ChildFailedError) Error() string {
	if e.ID == "" {
		return fmt.Sprintf("child %q was not enqueued: %s", e.Name, e.Message)
	}
	return fmt.Sprintf("child %q (task %s) failed: %s", e.Name, e.ID, e.Message)
}

// ScriptError is the failure of a script. Its text quotes everything that the script wrote to
// standard error, including errors that it handled, so only Escaped tells which errors ended it.
type ScriptError struct {
	Err     error
	Escaped []error
}

func (e *ScriptError) Error() string   { return e.Err.Error() }
func (e *ScriptError) Unwrap() []error { return append([]error{e.Err}, e.Escaped...) }

// pauseError snoozes the task, because the cluster has no room for its next write.
type pauseError struct {
	delay time.Duration
	cause error
}

func (e *pauseError) Error() string {
	return fmt.Sprintf("steps: the task pauses for %v: %v", e.delay, e.cause)
}

// permanentError is an error that every retry would get too.
type permanentError struct{ error }

func (e *permanentError) Unwrap() error     { return e.error }
func (e *permanentError) Disclosed() string { return disclose.Chosen(e.error) }

func permanentf(format string, args ...any) error {
	return &permanentError{fmt.Errorf(format, args...)}
}

// IsPermanent reports whether err wraps an error of this package that every retry would get too.
func IsPermanent(err error) bool {
	_, ok := errors.AsType[*permanentError](err)
	return ok
}

// Pauses reports whether the error of an operation ends the attempt without failing it, so that the
// handler is run again later.
func Pauses(err error) bool {
	_, paused := errors.AsType[*pauseError](err)
	return paused || errors.Is(err, ErrSuspended) || errors.Is(err, errChanged)
}

// Outlived reports whether an operation has ended with err because the handler has returned.
func Outlived(err error) bool { return errors.Is(err, errFinished) }

// interruption returns the error of an operation whose context is done. It matches both the
// context's error and its cause.
func interruption(ctx context.Context) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, ctx.Err()) {
		return cause
	}
	return fmt.Errorf("%w: %w", cause, ctx.Err())
}

// wraps is errors.Is for errors whose methods may panic.
func wraps(err, target error) (is bool) {
	defer func() { _ = recover() }()
	return errors.Is(err, target)
}
