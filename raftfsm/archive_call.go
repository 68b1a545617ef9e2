package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// errBusy means that an earlier call to the destination has not returned yet.
var errBusy = errors.New("an earlier request to the destination is still pending")

// boundedCall puts a timeout on calls that may ignore their context and hang, such as calls to a
// network file system. A call that times out keeps running in the background, and further calls
// fail with errBusy until it returns.
type boundedCall struct{ busy chan struct{} }

func newBoundedCall() *boundedCall { return &boundedCall{busy: make(chan struct{}, 1)} }

// call returns the result of fn, or an error if limit elapses or ctx is done first.
func call[T any](ctx context.Context, o *boundedCall, limit time.Duration, fn func(ctx context.Context) (T, error)) (none T, err error) {
	select {
	case o.busy <- struct{}{}:
	default:
		return none, errBusy
	}
	type result struct {
		value T
		err   error
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	done := make(chan result, 1)
	go func() {
		v, err := fn(limited)
		<-o.busy // free the slot before the caller can make its next call
		done <- result{v, err}
	}()
	select {
	case a := <-done:
		return a.value, a.err
	case <-limited.Done():
	}
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	return none, fmt.Errorf("the destination did not respond within %s", limit)
}
