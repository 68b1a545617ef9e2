package journal

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/rowlock/rowlock/worker/internal/disclose"
)

const (
	// maxMargin is the most by which a step with its own attempts is timed out before its task.
	maxMargin = 2 * time.Second
	// abandonAfter is how long a function that has timed out gets to return.
	abandonAfter = 500 * time.Millisecond
)

// Func is the function of a step.
type Func func(context.Context) ([]byte, error)

// Interceptor wraps the function of each step that runs.
type Interceptor func(ctx context.Context, name string, run func(context.Context) error) error

type interceptorKey struct{}

// WithInterceptor returns a context whose steps run inside i.
func WithInterceptor(ctx context.Context, i Interceptor) context.Context {
	return context.WithValue(ctx, interceptorKey{}, i)
}

// intercepted returns fn inside the interceptor of ctx, if there is one.
func intercepted(ctx context.Context, name string, fn Func) Func {
	intercept, ok := ctx.Value(interceptorKey{}).(Interceptor)
	if !ok {
		return fn
	}
	return func(ctx context.Context) (value []byte, _ error) {
		err := intercept(ctx, name, func(ctx context.Context) (err error) {
			value, err = fn(ctx)
			return err
		})
		return value, err
	}
}

// limit is the time that the function of a step may take.
type limit struct {
	timeout time.Duration // 0 is unlimited
	grace   time.Duration // after the timeout, until the function is abandoned
	ofTask  bool          // the task's timeout determines it
}

// limitOf returns the limit of a step that starts now. One that can fail ends before the
// task's timeout, so that the failure counts against the step and the handler can compensate.
func (j *Journal) limitOf(o Options) limit {
	l := limit{timeout: o.Timeout, grace: abandonAfter}
	if j.deadline.IsZero() {
		return l
	}
	margin := min(j.timeout()/10, maxMargin)
	l.grace = min(l.grace, margin/4)
	if left := max(time.Until(j.deadline)-margin, time.Millisecond); o.Policy != nil && (l.timeout == 0 || left < l.timeout) {
		l.timeout = left
		l.ofTask = true
	}
	return l
}

// call runs fn within the limit. A function that ignores its context is left running.
func (j *Journal) call(ctx context.Context, l limit, fn Func) (value []byte, timedOut bool, err error) {
	if l.timeout == 0 {
		value, err = fn(ctx)
		return value, false, err
	}
	late := disclose.Whole(fmt.Errorf("%w after %v", ErrStepTimeout, l.timeout.Round(time.Millisecond)))
	ctx, cancel := context.WithTimeoutCause(ctx, l.timeout, late)
	defer cancel()
	done := j.callAside(ctx, fn)
	abandon := time.NewTimer(l.timeout + l.grace)
	defer abandon.Stop()
	select {
	case e := <-done:
		e.propagate()
		if e.err == nil || !errors.Is(context.Cause(ctx), late) {
			return e.value, false, e.err
		}
		return nil, true, fmt.Errorf("%w: %w", late, e.err)
	case <-abandon.C:
		return nil, true, fmt.Errorf("%w: %w", late, context.DeadlineExceeded)
	}
}

// callAside calls fn in a new goroutine.
func (j *Journal) callAside(ctx context.Context, fn Func) <-chan ending {
	done := make(chan ending, 1)
	go func() {
		var e ending
		defer func() { e.panicked = j.notePanic(recover()); done <- e }()
		e.value, e.err = fn(ctx)
		e.returned = true
	}()
	return done
}

// ending is how a function in another goroutine ended.
type ending struct {
	value    []byte
	err      error
	returned bool
	panicked any
}

// notePanic returns the result of recover, and keeps the stack of a panic that will be repeated in
// another goroutine.
func (j *Journal) notePanic(v any) any {
	if v != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.panicStack = debug.Stack()
	}
	return v
}

// PanicStack returns where a panic began that was passed on to the handler's goroutine, or else the
// current stack. j may be nil.
func (j *Journal) PanicStack() []byte {
	if j != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.panicStack != nil {
			return j.panicStack
		}
	}
	return debug.Stack()
}

// propagate repeats a panic or runtime.Goexit in the calling goroutine.
func (e ending) propagate() {
	switch {
	case e.panicked != nil:
		panic(e.panicked)
	case !e.returned:
		runtime.Goexit()
	}
}

// detach returns a context for a step that follows ctx, but ignores a cancellation with the cause
// ErrSuspended. An errgroup cancels its context with that cause when another of its goroutines
// suspends the task, and the running step must still finish.
func (j *Journal) detach(ctx context.Context) (context.Context, func()) {
	if ctx.Done() == nil || ctx.Done() == j.ctx.Done() {
		return ctx, func() {}
	}
	inner, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	release := func() {}
	deadline, limited := ctx.Deadline()
	if ofAttempt, _ := j.ctx.Deadline(); limited && deadline.Equal(ofAttempt) {
		inner, release = WithDeadline(inner, deadline)
	} else if limited {
		inner, release = context.WithDeadline(inner, deadline)
	}
	stopAttempt := context.AfterFunc(j.ctx, func() { cancel(context.Cause(j.ctx)) })
	stopCaller := context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); !errors.Is(cause, ErrSuspended) && (!limited || !errors.Is(ctx.Err(), context.DeadlineExceeded)) {
			cancel(cause)
		}
	})
	return inner, func() {
		stopAttempt()
		stopCaller()
		release()
		cancel(nil)
	}
}
