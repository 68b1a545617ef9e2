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
type StepOption func(*retries)

type retries struct {
	maxAttempts int
	backoff     client.BackoffPolicy
}

// MaxAttempts gives a step n attempts of its own, which do not count towards the task's. The task is suspended between them. After the
// last one, or after a worker.Permanent error, the failure is final: this and every later attempt of the task get the same
// *StepFailedError. worker.RetryAfter extends a delay, and worker.Snooze is returned unchanged.
func MaxAttempts(n int) StepOption { return func(r *retries) { r.maxAttempts = n } }

// Backoff sets the delays of a step with MaxAttempts. The default is 1 s, doubling up to 1 h.
func Backoff(p client.BackoffPolicy) StepOption {
	p.Delays = slices.Clone(p.Delays)
	return func(r *retries) { r.backoff = p }
}

// policyOf returns nil if there are no options.
func policyOf(options []StepOption) (journal.Policy, error) {
	if len(options) == 0 {
		return nil, nil
	}
	r := &retries{}
	for _, option := range options {
		option(r)
	}
	switch b := r.backoff; {
	case r.maxAttempts < 1:
		return nil, errors.New("retries require MaxAttempts of at least 1")
	case b.Multiplier != 0 && !(b.Multiplier >= 1), slices.Min(append([]time.Duration{b.Initial, b.Maximum}, b.Delays...)) < 0:
		return nil, errors.New("a backoff requires a multiplier of at least 1, and durations that are not negative")
	}
	return r.decide, nil
}

func (r *retries) decide(attempt int, err error) (journal.Action, time.Duration) {
	// The error means what it would mean if a handler returned it.
	outcome := worker.Try(context.Background(), func(context.Context, *worker.RawTask) error { return err }, &worker.RawTask{}, nil)
	switch {
	case outcome.Kind == worker.Snoozed:
		return journal.Pass, 0
	case outcome.Kind == worker.FailedForGood, attempt >= r.maxAttempts:
		return journal.GiveUp, 0
	}
	return journal.Retry, max(r.delay(attempt), outcome.Delay)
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
