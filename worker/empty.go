package worker

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// An idle worker polls until its queues are empty, because tasks may be in transit to it or held
// back by a limit or a pause. The interval doubles within these bounds.
const (
	firstEmptyPause = 20 * time.Millisecond
	maxEmptyPause   = time.Second
)

// finishWhenEmpty stops the worker when it is idle and no task that it could run is pending.
func (w *Worker) finishWhenEmpty(ctx context.Context) {
	select {
	case <-w.ready:
	case <-ctx.Done():
		return
	}
	for pause := firstEmptyPause; w.table.awaitIdle(ctx); pause = min(2*pause, maxEmptyPause) {
		empty, err := w.isEmpty(ctx)
		switch {
		case empty:
			w.selfStop <- "its queues are empty"
			return
		case err != nil && ctx.Err() == nil:
			w.config.Logger.Warn("cannot determine whether the queues are empty", "error", err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// isEmpty asks the servers whether the worker has no pending or running tasks. A task that is in
// transit to the worker counts as running.
func (w *Worker) isEmpty(ctx context.Context) (bool, error) {
	if w.table.awaitsPostponed() {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, helloTime)
	defer cancel()
	resp, err := w.service.GetWorker(ctx, &rowlockv1.GetWorkerRequest{Worker: strconv.FormatUint(w.session.Load(), 10)})
	switch {
	case errors.Is(err, client.ErrNotFound): // the session has expired, and the worker will open a new one
		return false, nil
	case err != nil:
		return false, err
	case w.table.awaitsPostponed(): // a task was postponed during the request
		return false, nil
	}
	return !resp.GetHasBacklog() && resp.GetWorker().GetRunning() == 0, nil
}

// awaitIdle waits until the worker holds no leases. It returns false if ctx is done.
func (lt *leaseTable) awaitIdle(ctx context.Context) bool {
	wake := context.AfterFunc(ctx, func() {
		lt.mu.Lock()
		defer lt.mu.Unlock()
		lt.change.Broadcast()
	})
	defer wake()
	lt.mu.Lock()
	defer lt.mu.Unlock()
	lt.idleAwaited = true
	for len(lt.leases)+lt.counts.busy > 0 && ctx.Err() == nil {
		lt.change.Wait()
	}
	return ctx.Err() == nil
}
