package outbound

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// StallError reports that a service made no progress for the given time. It implements net.Error.
type StallError struct{ After time.Duration }

func (e *StallError) Error() string { return fmt.Sprintf("no response for %s", e.After) }

// Timeout returns true.
func (*StallError) Timeout() bool { return true }

// Temporary returns true.
func (*StallError) Temporary() bool { return true }

// Watchdog cancels a context when an operation stops making progress. Unlike a deadline, it does
// not limit the size of a transfer.
type Watchdog struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	timeout time.Duration
	timer   *time.Timer
}

// Watch returns a context that is cancelled if timeout passes without a call to Reset. A timeout of
// 0 is unlimited. The caller must call Close.
func Watch(ctx context.Context, timeout time.Duration) (context.Context, *Watchdog) {
	w := &Watchdog{timeout: timeout}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	if timeout > 0 {
		w.timer = time.AfterFunc(timeout, func() { w.cancel(&StallError{After: timeout}) })
	}
	return w.ctx, w
}

// Reset records progress and restarts the timeout.
func (w *Watchdog) Reset() {
	if w.timer != nil {
		w.timer.Reset(w.timeout)
	}
}

// Pause suspends the timeout until the next Reset, while the caller is not waiting for the service.
func (w *Watchdog) Pause() {
	if w.timer != nil {
		w.timer.Stop()
	}
}

// Close cancels the context and releases the timer.
func (w *Watchdog) Close() {
	w.Pause()
	w.cancel(nil)
}

// Explain replaces an operation's error with a StallError if the watchdog has cancelled the
// operation.
func (w *Watchdog) Explain(err error) error {
	if err == nil {
		return nil
	}
	if stall, ok := errors.AsType[*StallError](context.Cause(w.ctx)); ok {
		return stall
	}
	return err
}
