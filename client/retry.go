package client

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	firstRetryWait = 20 * time.Millisecond
	// maxRetryWait is short compared with a leader election, because any extra sleep prolongs the
	// outage. Overloaded servers specify their own delay.
	maxRetryWait = 250 * time.Millisecond
)

// retrier decides whether and when a call is retried.
type retrier struct {
	began   time.Time // when the call started
	until   time.Time // zero before the first failure
	bound   time.Duration
	attempt int
}

// wait returns nil when it is time to retry, or the call's final error.
func (r *retrier) wait(ctx context.Context, e *Error) error {
	if !e.retryable() || r.bound < 0 {
		return e
	}
	now := time.Now()
	if r.until.IsZero() {
		// The time that it took to notice the failure counts. A long wait at a healthy server
		// before that does not.
		r.until = now.Add(r.bound - min(now.Sub(r.began), frozenAfter))
	}
	pause := backoff(r.attempt, firstRetryWait, maxRetryWait)
	pause = max(pause, e.RetryAfter)
	r.attempt++
	if now.Add(pause).After(r.until) {
		return e
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return e
	}
}

// backoff doubles the pause with every attempt. Its upper half is random, so that clients that
// failed together do not retry together.
func backoff(attempt int, first, limit time.Duration) time.Duration {
	d := limit
	if attempt < 30 {
		d = min(first<<attempt, limit)
	}
	return d/2 + rand.N(d/2+1)
}
