package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

const (
	// progressBound is the time within which a cluster with a working quorum must make progress.
	progressBound = 30 * time.Second
	progressTick  = 50 * time.Millisecond
	// attemptTimeout limits one attempt to observe progress.
	attemptTimeout = 10 * time.Second
)

var errNoProgress = errors.New("no progress")

// within repeats attempt until it succeeds. It returns errNoProgress only if an attempt that began after the bound fails, so a response
// that is read late is no violation. It counts time in the ticks that it receives, so the time for which the machine stalls is excluded.
func within(ctx context.Context, bound time.Duration, what string, attempt func(context.Context) error) error {
	var (
		elapsed atomic.Int64
		clock   sync.WaitGroup
	)
	defer clock.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	clock.Go(func() {
		for ticks := time.Tick(progressTick); ctx.Err() == nil; elapsed.Add(int64(progressTick)) {
			<-ticks
		}
	})
	for {
		last := time.Duration(elapsed.Load()) >= bound
		limited, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := attempt(limited)
		cancel()
		switch {
		case err == nil:
			return nil
		case !pause(ctx, queryPause):
			return context.Cause(ctx)
		case last:
			return fmt.Errorf("%w within %s: %s: %w", errNoProgress, bound.Round(time.Second), what, err)
		}
	}
}

// progress is like request, but it is a violation if the call does not succeed within progressBound. At a slow pace, the bound is longer,
// because progress may have to wait for a session to expire.
func (r *run) progress(what string, do func(context.Context, grpc.ClientConnInterface) error, members ...int) error {
	return within(r.ctx, r.scaled(progressBound), what, r.inTurn(do, members))
}

// checkWrite checks that one of the members accepts a task within progressBound.
func (r *run) checkWrite(when string, t *rowlockv1.NewTask, members ...int) (id string, err error) {
	request := r.unique("progress")
	err = within(r.ctx, progressBound, "enqueue "+when, r.inTurn(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		id, err = enqueueOnce(ctx, conn, request, t)
		return err
	}, members))
	return id, err
}

// checkHealed checks that each member accepts a task within progressBound, and that an SDK worker then completes it within progressBound.
// The tasks have the highest priority, so the backlog does not delay them.
func (s *single) checkHealed() error {
	var (
		checks sync.WaitGroup
		errs   [size]error
		began  = time.Now()
	)
	for i := range size {
		checks.Go(func() {
			t, id := newSDKTask(), ""
			t.Priority = new(uint32(9))
			if id, errs[i] = s.checkWrite("through "+name(i)+" after the last fault", t, i); errs[i] != nil {
				return
			}
			errs[i] = s.progress("complete a task after the last fault", func(ctx context.Context, conn grpc.ClientConnInterface) error {
				reply, err := rowlockv1.NewTaskServiceClient(conn).GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id})
				if state := reply.GetTask().GetState(); err == nil && state != rowlockv1.Task_completed {
					return fmt.Errorf("task %s is %s", id, state)
				}
				return err
			}, i)
		})
	}
	checks.Wait()
	s.say("checking the progress of the healed cluster took %s", time.Since(began).Round(time.Millisecond))
	return errors.Join(errs[:]...)
}

// drain waits until all tasks of a queue have finished. The total time depends on the backlog and on the harness's own workers, so only
// a gap of the scaled progressBound between their leases is a violation.
func (r *run) drain(queue string, leases *atomic.Int64) error {
	for began := time.Now(); time.Since(began) < r.cluster.recovery; pause(r.ctx, r.scaled(queryPause)) {
		before, empty := leases.Load(), false
		err := r.progress("lease a task of "+queue, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			page, err := rowlockv1.NewTaskServiceClient(conn).ListTasks(ctx, &rowlockv1.ListTasksRequest{Queue: queue, Limit: 1})
			empty = err == nil && len(page.GetTasks()) == 0 && page.GetNextCursor() == "" || outcomeOf(err) == history.Missing
			if empty || leases.Load() > before {
				return nil
			}
			return errors.Join(err, fmt.Errorf("unfinished: %v", page.GetTasks()))
		})
		if err != nil || empty {
			return err
		}
	}
	return fmt.Errorf("drain %s: %w after %s", queue, cluster.ErrTimeout, r.cluster.recovery)
}

// checkSessionsExpire checks that no session is left within the scaled progressBound. All workers must have stopped.
func (r *run) checkSessionsExpire() error {
	return r.progress("expire the sessions of stopped workers", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		reply, err := rowlockv1.NewWorkerServiceClient(conn).ListWorkers(ctx, &rowlockv1.ListWorkersRequest{})
		if open := reply.GetWorkers(); len(open) > 0 {
			return fmt.Errorf("still open: %v", open)
		}
		return err
	})
}
