package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// errBusy means that an earlier call to the destination, the bucket that stores the log archive,
// has not returned yet.
var errBusy = errors.New("an earlier request to the destination is still pending")

// boundedCall puts a timeout on calls that may ignore their context and hang, such as calls to a
// network file system. A call that times out keeps running in the background, and further calls
// fail with errBusy until it returns.
type boundedCall struct {
	busy chan struct{} // holds one element while a call is running
}

func newBoundedCall() *boundedCall { return &boundedCall{busy: make(chan struct{}, 1)} }

// call returns the result of fn, or an error if limit elapses or ctx is done first. fn runs on its
// own goroutine and can outlive the call, so it must not use data that the caller changes later.
func call[T any](
	ctx context.Context,
	calls *boundedCall,
	limit time.Duration,
	fn func(ctx context.Context) (T, error),
) (T, error) {
	var zero T
	select {
	case calls.busy <- struct{}{}:
	default:
		return zero, errBusy
	}

	callCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1) // buffered, because the caller may have stopped waiting
	go func() {
		value, err := fn(callCtx)
		<-calls.busy // free the slot before the caller can make its next call
		done <- result{value, err}
	}()

	select {
	case result := <-done:
		return result.value, result.err
	case <-callCtx.Done():
		if ctx.Err() != nil {
			return zero, ctx.Err()
		}
		return zero, fmt.Errorf("the destination did not respond within %s", limit)
	}
}
