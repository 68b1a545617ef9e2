package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// stopTime is how long handlers have to return after their contexts were cancelled at the end
	// of the grace period.
	stopTime = 5 * time.Second
	// ackTime is how long a stopping worker waits for its outcomes to be acknowledged. leaveTime is
	// how long it waits for the stream to end after its goodbye message.
	ackTime   = 5 * time.Second
	leaveTime = 2 * time.Second
)

// drain shuts down gracefully. It stops accepting tasks, releases prefetched tasks and lets the
// handlers finish within the grace period. It then releases the remaining tasks and waits until all
// outcomes are durable.
func (w *Worker) drain() error {
	lt := w.table
	lt.drain()
	if running := lt.snapshot().Running; running > 0 {
		w.config.Logger.Info("shutting down; waiting for running tasks, and accepting no new ones", "running", running)
	}
	if !lt.await(w.config.GracePeriod, func() bool { return lt.counts.busy == 0 }) {
		w.config.Logger.Warn("the grace period has expired; releasing running tasks", "running", lt.cancelAll(ErrShutdown))
		lt.await(stopTime, func() bool { return lt.counts.busy == 0 })
	}
	stuck := lt.abandon()
	lt.await(ackTime, func() bool { return len(lt.leases) == 0 || lt.disconnected })
	open := lt.snapshot().Unacknowledged
	var err error
	if stuck > 0 {
		err = fmt.Errorf("worker: %d handlers did not return; their tasks were released", stuck)
	}
	if open > 0 {
		err = cmp.Or(err, fmt.Errorf("worker: %d outcomes were not acknowledged in time", open))
	}
	return err
}

// drain stops accepting tasks and releases the prefetched ones.
func (lt *leaseTable) drain() {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	lt.draining = true
	lt.releaseQueued()
}

// cancelAll cancels all handlers and returns the number that are still running.
func (lt *leaseTable) cancelAll(cause error) int {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	for _, l := range lt.running {
		l.cancel(cause)
	}
	return lt.counts.busy
}

// abandon releases the tasks whose handlers have not returned, and returns the number of those
// handlers.
func (lt *leaseTable) abandon() int {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	for _, l := range lt.sortedLeases() {
		if l.state == leaseRunning {
			lt.stats.Released++
			lt.queueOutcome(l, Outcome{Kind: Released})
		}
	}
	lt.wakeSender()
	return lt.counts.busy + lt.stats.Stuck
}

// markDisconnected records that the worker will not connect again.
func (lt *leaseTable) markDisconnected() {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	lt.disconnected = true
	lt.change.Broadcast()
}

// await waits for at most limit until reached returns true, and returns its last result. reached is
// called with mu held.
func (lt *leaseTable) await(limit time.Duration, reached func() bool) bool {
	passed := false
	timer := time.AfterFunc(max(limit, 0), func() {
		lt.mu.Lock()
		defer lt.mu.Unlock()
		passed = true
		lt.change.Broadcast()
	})
	defer timer.Stop()
	lt.mu.Lock()
	defer lt.mu.Unlock()
	for !reached() && !passed {
		lt.change.Wait()
	}
	return reached()
}

// close makes the idle handler goroutines exit, and reports whether all goroutines were idle.
func (lt *leaseTable) close() bool {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	lt.closed = true
	lt.work.Broadcast()
	return lt.counts.busy+lt.stats.Stuck == 0
}

// ErrDrained is returned by Run when an operator has drained the Worker and all its tasks are done.
// Restarting the worker immediately would undo the drain.
var ErrDrained = errors.New("worker: drained by an operator")

// onDrain records that an operator has drained the worker. The servers repeat the request on every
// new stream.
func (w *Worker) onDrain() { w.drainOnce.Do(func() { close(w.drained) }) }

func (w *Worker) isDrained() bool {
	select {
	case <-w.drained:
		return true
	default:
		return false
	}
}

// finishWhenDrained waits until an operator drains the worker or the worker's own stop condition is
// met. It then stops accepting tasks, and calls stop when all handlers have returned. It returns
// early if ctx is done.
func (w *Worker) finishWhenDrained(ctx context.Context, stop func()) {
	why := "drained by an operator"
	select {
	case <-w.drained:
	case why = <-w.selfStop:
	case <-ctx.Done():
		return
	}
	lt := w.table
	lt.drain()
	lt.wakeSender()
	w.config.Logger.Info("this worker accepts no new tasks and stops when its "+
		"running tasks finish", "why", why, "running", lt.snapshot().Running)
	wake := context.AfterFunc(ctx, func() {
		lt.mu.Lock()
		defer lt.mu.Unlock()
		lt.change.Broadcast()
	})
	defer wake()
	lt.mu.Lock()
	for lt.counts.busy > 0 && ctx.Err() == nil {
		lt.change.Wait()
	}
	lt.mu.Unlock()
	stop()
}
