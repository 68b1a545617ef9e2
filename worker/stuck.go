package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/worker/internal/journal"
)

const (
	// minStuckLimit is the minimum number of stuck handlers at which a worker stops. The limit is
	// the concurrency if that is higher.
	minStuckLimit = 16
	// If a task's previous attempt is still running on this worker, the task is snoozed for the
	// time that passed between the two leases, clamped to these bounds.
	minOverlapSnooze = time.Second
	maxOverlapSnooze = time.Minute
)

// ErrStuck reports handlers that are still running 5 s after their timeout. Go cannot kill them, so
// restart the process. Healthy returns it while there are any, and Run returns it when there are as
// many as the concurrency, or 16 if that is more.
var ErrStuck = errors.New("worker: handlers ignore their timeout")

// Healthy returns an error that wraps ErrStuck while any handler is stuck, and nil otherwise. Use
// it in a liveness probe.
func (w *Worker) Healthy() error {
	if n := w.Stats().Stuck; n > 0 {
		return fmt.Errorf("%w: %d still running", ErrStuck, n)
	}
	return nil
}

// enforceTimeout cancels a handler at its timeout, in case the servers are unreachable. If the
// handler still does not return, it is marked as stuck.
func (w *Worker) enforceTimeout(ctx context.Context, l *lease) (_ context.Context, stop func()) {
	timeout := l.task.Timeout
	ctx, cancel := journal.WithDeadline(ctx, time.Now().Add(timeout))
	replace := time.AfterFunc(timeout+cmp.Or(w.config.stuckAfter, stopTime), func() { w.table.markStuck(l) })
	return ctx, func() {
		cancel()
		replace.Stop()
	}
}

// markStuck gives the slot of a handler that ignores its timeout to a new goroutine, or stops the
// worker if too many are stuck.
func (lt *leaseTable) markStuck(l *lease) {
	lt.mu.Lock()
	defer lt.unlock()
	if lt.running[l.given.GetId()] != l || lt.closed {
		return
	}
	if l.state == leaseRunning {
		lt.lose(l, ErrTimeout)
	}
	if l.state == leaseGone {
		lt.counts.stray--
	}
	l.stuck = true
	lt.counts.busy--
	lt.stopTiming(l, time.Since(l.began))
	lt.stats.Stuck++
	stuck := lt.stats.Stuck
	lt.logLater(func() {
		lt.taskLogger(l, ErrTimeout.Error()).Error("a handler ignores its timeout: the worker is unhealthy until it returns", "stuck", stuck)
	})
	lt.startHandler()
	if stuck >= max(lt.pace.slots, minStuckLimit) {
		lt.onTooManyStuck()
	}
	lt.wakeSender()
	lt.notifyChange()
}

// unstick records that a stuck handler has returned. Its outcome is dropped. The caller holds mu.
func (lt *leaseTable) unstick(l *lease) {
	lt.stats.Stuck--
	lt.logLater(func() {
		lt.logger.Warn("a stuck handler has returned", "task", l.given.GetId(), "kind", l.given.GetKind())
	})
}

// snoozeIfRunning postpones a task whose previous attempt is still running here, and reports
// whether it did. The caller holds mu.
func (lt *leaseTable) snoozeIfRunning(l *lease) bool {
	previous := lt.running[l.given.GetId()]
	if previous == nil {
		return false
	}
	delay := min(max(l.received.Sub(previous.received), minOverlapSnooze), maxOverlapSnooze)
	lt.countOutcome(Snoozed)
	lt.queueOutcome(l, Outcome{Kind: Snoozed, Delay: delay})
	lt.wakeSender()
	return true
}
