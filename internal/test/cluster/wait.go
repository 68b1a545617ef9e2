package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// DefaultTimeout limits the wait for something that should happen soon. It is long so that tests pass on a busy machine.
const DefaultTimeout = time.Minute

// ErrTimeout means that a wait or a start has reached its time limit.
var ErrTimeout = errors.New("timed out")

// The pause between two checks is as long as the last check took, within these bounds, so that expensive checks run less often.
const (
	minPause = 20 * time.Millisecond
	maxPause = 100 * time.Millisecond
)

// Until polls cond until it returns true. An error from cond does not end the wait; it explains why the condition does not hold yet,
// and the last one is part of the error that Until returns when the timeout expires or ctx is canceled.
func Until(ctx context.Context, timeout time.Duration, cond func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w after %s", ErrTimeout, timeout))
	defer cancel()
	var last error
	for {
		start := time.Now()
		ok, err := cond(ctx)
		if ok {
			return nil
		}
		if last == nil || ctx.Err() == nil { // an interrupted check explains less than the one before it
			last = err
		}
		select {
		case <-time.After(min(max(time.Since(start), minPause), maxPause)):
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), last)
		}
	}
}

// Eventually fails the test unless cond returns true within DefaultTimeout. The failure message includes what, which describes the
// condition.
func Eventually(t testing.TB, what string, cond func(context.Context) (bool, error)) {
	t.Helper()
	if err := Until(t.Context(), DefaultTimeout, cond); err != nil {
		t.Fatalf("waiting for %q: %v", what, err)
	}
}
