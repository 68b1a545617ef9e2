package steps

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// StepOption configures Step and Do.
type StepOption func(*stepOptions)

type stepOptions struct {
	retries
	retried bool // MaxAttempts or Backoff was passed
	timeout time.Duration
}

type retries struct {
	maxAttempts int
	backoff     client.BackoffPolicy
}

// Timeout limits each run of a step's function. After d, its context is done, and the step fails with ErrStepTimeout. A function that
// ignores its context is left running. 0 is unlimited.
func Timeout(d time.Duration) StepOption { return func(o *stepOptions) { o.timeout = d } }

// MaxAttempts gives a step n attempts of its own, which do not count towards the task's. The task is suspended between them. After the
// last one, or after a worker.Permanent error, the failure is final: this and every later attempt of the task get the same
// *StepFailedError. worker.RetryAfter extends a delay, and worker.Snooze is returned unchanged. An attempt that would outlast the task's
// timeout fails with ErrStepTimeout shortly before it.
func MaxAttempts(n int) StepOption {
	return func(o *stepOptions) { o.maxAttempts, o.retried = n, true }
}

// Backoff sets the delays of a step with MaxAttempts. The default is 1 s, doubling up to 1 h.
func Backoff(p client.BackoffPolicy) StepOption {
	p.Delays = slices.Clone(p.Delays)
	return func(o *stepOptions) { o.backoff, o.retried = p, true }
}

func optionsOf(options []StepOption) (out journal.Options) {
	if len(options) == 0 {
		return out
	}
	o := &stepOptions{}
	for _, option := range options {
		option(o)
	}
	if out.Timeout = o.timeout; o.retried {
		out.Policy = o.decide
	}
	switch b := o.backoff; {
	case o.timeout < 0:
		out.Invalid = errors.New("the timeout is negative")
	case o.retried && o.maxAttempts < 1:
		out.Invalid = errors.New("retries require MaxAttempts of at least 1")
	case b.Multiplier != 0 && !(b.Multiplier >= 1), slices.Min(append([]time.Duration{b.Initial, b.Maximum}, b.Delays...)) < 0:
		out.Invalid = errors.New("a backoff requires a multiplier of at least 1, and durations that are not negative")
	}
	return out
}

func (r *retries) decide(attempt int, err error) (bool, time.Duration) {
	// The error means what it would mean if a handler returned it.
	outcome := worker.Try(context.Background(), func(context.Context, *worker.RawTask) error { return err }, &worker.RawTask{}, nil)
	if outcome.Kind == worker.FailedForGood || attempt >= r.maxAttempts {
		return false, 0
	}
	return true, max(r.delay(attempt), outcome.Delay)
}

// delay returns the backoff after a number of failures, as the servers compute it for tasks.
func (r *retries) delay(failures int) time.Duration {
	b := r.backoff
	if len(b.Delays) > 0 {
		return b.Delays[min(failures, len(b.Delays))-1]
	}
	d := cmp.Or(b.Maximum, time.Hour)
	if grown := float64(cmp.Or(b.Initial, time.Second)) * math.Pow(cmp.Or(b.Multiplier, 2), float64(failures-1)); grown < float64(d) {
		d = time.Duration(grown)
	}
	return d - rand.N(d/2+1)
}
