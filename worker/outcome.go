package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/worker/internal/disclose"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// Causes for the cancellation of a handler's context, as returned by context.Cause.
var (
	// ErrLeaseLost means that another worker may be running the task: the servers revoked the
	// lease, or were unreachable for the session TTL.
	ErrLeaseLost = journal.ErrLeaseLost
	// ErrCancelled means that the task was cancelled.
	ErrCancelled = errors.New("worker: the task was cancelled")
	// ErrTimeout means that the attempt exceeded the task's timeout, which is the context's
	// deadline. It matches context.DeadlineExceeded.
	ErrTimeout = journal.ErrTimeout
	// ErrSuperseded means that the next tick of the task's schedule is waiting for the handler to
	// stop, under the overlap policy cancel. The lease lasts until the handler returns. The task
	// completes if it returns nil, and is cancelled otherwise.
	ErrSuperseded = errors.New("worker: the next tick of the schedule waits")
	// ErrShutdown means that the worker is stopping and the grace period has expired. Unless the
	// handler completes the task, it is released without counting an attempt, or becomes a dead
	// letter if it allows only one worker death.
	ErrShutdown = errors.New("worker: the worker is stopping")
)

// Permanent wraps an error that must not be retried, so that the task is dead-lettered. It returns
// nil if err is nil.
//
// A worker with payload keys encrypts the text of most errors. The text of err is stored as it is,
// unencrypted.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return &permanentError{err}
}

type permanentError struct{ err error }

func (e *permanentError) Error() string     { return e.err.Error() }
func (e *permanentError) Unwrap() error     { return e.err }
func (e *permanentError) Disclosed() string { return disclose.Chosen(e.err) }

// maxDelay is the longest delay that the servers accept.
const maxDelay = 100 * 365 * 24 * time.Hour

// Snooze returns an error that makes the task run again after d, without counting an attempt. d is
// capped at 100 years.
func Snooze(d time.Duration) error { return &snoozeError{delay: min(max(d, 0), maxDelay)} }

type snoozeError struct {
	delay time.Duration
	why   error // for the log; may be nil

	holdsKey   bool
	holdReason string
}

func (e *snoozeError) Error() string { return fmt.Sprintf("snoozed for %v", e.delay) }

// Snoozes tells the journal that a step which returns this error has not failed.
func (*snoozeError) Snoozes() {}

// RetryAfter wraps an error so that the task waits at least d before its next attempt, even if its
// backoff is shorter. It returns nil if err is nil. As with Permanent, the text of err is stored
// unencrypted.
func RetryAfter(err error, d time.Duration) error {
	if err == nil {
		return nil
	}
	return &retryAfterError{err, min(max(d, 0), maxDelay)}
}

type retryAfterError struct {
	err   error
	delay time.Duration
}

func (e *retryAfterError) Error() string     { return e.err.Error() }
func (e *retryAfterError) Unwrap() error     { return e.err }
func (e *retryAfterError) Disclosed() string { return disclose.Chosen(e.err) }

// OutcomeKind classifies how an attempt ended.
type OutcomeKind uint8

// The outcomes.
const (
	// Completed means that the handler returned nil, or steps.ErrTaskCancelled after a graceful
	// cancellation.
	Completed OutcomeKind = iota
	// Failed means that the task is retried if it has attempts left.
	Failed
	// FailedForGood means that the handler returned a Permanent error, so the task is dead-lettered.
	FailedForGood
	// Snoozed means that the task runs again after Delay, without counting an attempt.
	Snoozed
	// Released means that the task is requeued immediately, without counting an attempt. A started
	// task that allows only one worker death becomes a dead letter instead.
	Released
	// Suspended means that the task waits for a sleep, signal or child, without counting an
	// attempt. See package steps.
	Suspended
)

var outcomeNames = [...]string{"completed", "failed", "failed for good", "snoozed", "released", "suspended"}

// String returns a human-readable name.
func (k OutcomeKind) String() string { return outcomeNames[k] }

// Outcome describes how an attempt ended.
type Outcome struct {
	Kind   OutcomeKind
	Result []byte        // set for a completed task
	Err    error         // set for a failed task, or for a snoozed task that cannot run on this worker
	Delay  time.Duration // the snooze time, or the minimum delay before a failed task is retried
	// HoldsKey reports that a snooze also holds the task's fair key; see HoldKey.
	HoldsKey   bool
	HoldReason string
}

// OutcomeOf converts a handler's return value to an Outcome, for use in middleware. ctx is the
// handler's context.
func OutcomeOf(ctx context.Context, t *RawTask, err error) Outcome {
	v := t.journal.Verdict(err)
	switch {
	case v.Ending == journal.Suspended:
		return Outcome{Kind: Suspended}
	case v.Ending == journal.Snoozed:
		return Outcome{Kind: Snoozed, Delay: v.Delay}
	case v.Ending == journal.Cancelled: // the servers record the task as cancelled
		return Outcome{Kind: Completed}
	case v.Err == nil:
		return Outcome{Kind: Completed, Result: t.result}
	}
	return outcomeOfError(ctx, t, v.Err)
}

func outcomeOfError(ctx context.Context, t *RawTask, err error) Outcome {
	if snooze, ok := errors.AsType[*snoozeError](err); ok {
		return Outcome{Kind: Snoozed, Delay: snooze.delay, Err: snooze.why, HoldsKey: snooze.holdsKey, HoldReason: snooze.holdReason}
	}
	o := Outcome{Kind: Failed, Err: err}
	if later, ok := errors.AsType[*retryAfterError](err); ok {
		o.Delay = later.delay
	}
	_, isPermanent := errors.AsType[*permanentError](err)
	isPermanent = isPermanent || journal.IsPermanent(err)
	if isPermanent {
		o.Kind = FailedForGood
	}
	if _, panicked := errors.AsType[*PanicError](err); panicked || ctx.Err() == nil {
		return o
	}
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, ErrTimeout):
		late := fmt.Errorf("%w after %v", ErrTimeout, t.Timeout)
		o.Err = disclose.As(fmt.Errorf("%w: %w", late, err), late.Error()+": "+disclose.Text(err))
	case isPermanent && !errors.Is(err, context.Canceled):
		// The failure was not caused by the cancellation.
	case errors.Is(cause, ErrShutdown), errors.Is(cause, ErrLeaseLost), errors.Is(cause, ErrSuperseded):
		return Outcome{Kind: Released}
	}
	return o
}
