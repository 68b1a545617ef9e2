package query

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

const (
	// runnerWait is the longest that the runner sleeps while an operation waits for its rate limit
	// or its canary.
	runnerWait = 250 * time.Millisecond
	// runnerRetry is the delay after a step could not be built or applied.
	runnerRetry = 200 * time.Millisecond
	// gatherTime limits the scan for one step. The step is then proposed even if it has few tasks,
	// to save the cursor.
	gatherTime = 200 * time.Millisecond
	// stepsPerSecond is the number of steps per second for an operation with a rate limit.
	stepsPerSecond = 10
)

// Runner advances bulk operations while this member is the leader. It scans for matching tasks and
// proposes one step at a time. The state holds the cursor of the last step, so the next leader
// finds the tasks that this leader had not yet proposed.
type Runner struct {
	view   Reader
	submit Submitter
	clock  *clock.Clock
	logger *slog.Logger
	newest atomic.Uint64 // ID of the newest operation as of the last entry
	wake   chan struct{}

	filters map[task.ID]*filter.Filter // filters of the unfinished operations; used only by Run
}

// Submitter proposes commands and calls done with their results.
type Submitter = func(cs []task.Command, urgent bool, done func([]task.Result, error))

// NewRunner returns a runner that is idle until Run is called.
func NewRunner(view Reader, submit Submitter, c *clock.Clock, logger *slog.Logger) *Runner {
	return &Runner{view: view, submit: submit, clock: c, logger: logger, wake: make(chan struct{}, 1), filters: map[task.ID]*filter.Filter{}}
}

// Note records the ID of the newest bulk operation, and wakes the runner if the ID has changed. It
// is called after each log entry.
func (o *Runner) Note(newest task.ID) {
	if o.newest.Swap(uint64(newest)) == uint64(newest) {
		return
	}
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// Run advances unfinished operations until ctx is done.
func (o *Runner) Run(ctx context.Context) {
	o.newest.Store(0)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
		case <-timer.C:
		}
		if wait, more := o.round(ctx); more {
			timer.Reset(wait)
		}
	}
}

// round proposes one step for each unfinished operation that is due, and returns the delay until
// the next round. If more is false, no round is needed until a new operation starts.
func (o *Runner) round(ctx context.Context) (wait time.Duration, more bool) {
	wait = runnerWait
	if o.suspended() {
		return wait, true
	}
	unfinished := o.unfinished()
	o.forget(unfinished)
	for i := range unfinished {
		if ctx.Err() != nil {
			return 0, false
		}
		wait = min(wait, o.advance(ctx, &unfinished[i]))
	}
	return wait, len(unfinished) > 0
}

// suspended reports whether the cluster is suspended, as it is after a restore.
func (o *Runner) suspended() (suspended bool) {
	_ = o.view(func(v *View) error { // reading memory doesn't fail
		_, suspended = v.Suspended()
		return nil
	})
	return suspended
}

// job is an unfinished operation and the status of its canary.
type job struct {
	task.Operation
	open bool // some canary tasks have neither finished nor failed again
}

func (o *Runner) unfinished() (jobs []job) {
	_ = o.view(func(v *View) error { // reading memory doesn't fail
		for _, op := range v.UnfinishedOperations() {
			known, _ := v.CanaryOf(&op)
			jobs = append(jobs, job{op, known < len(op.Canary)})
		}
		return nil
	})
	return jobs
}

// forget drops the filters of operations that have ended.
func (o *Runner) forget(jobs []job) {
	for id := range o.filters {
		found := false
		for i := range jobs {
			found = found || jobs[i].ID == id
		}
		if !found {
			delete(o.filters, id)
		}
	}
}

// advance proposes an operation's next step if it is due, and returns the delay until the operation
// should be checked again.
func (o *Runner) advance(ctx context.Context, j *job) time.Duration {
	early := o.clock.Until(j.NextAt)
	if early > 0 && (j.State != task.OperationWaiting || j.open) {
		return min(early, runnerWait)
	}
	c, err := o.next(ctx, j)
	if err == nil {
		_, err = o.propose(ctx, c)
	}
	if quota, ok := errors.AsType[*task.QuotaError](err); ok { // the operation continues at the quota's rate
		return min(max(quota.RetryAfter, runnerRetry), runnerWait)
	}
	if err != nil {
		if ctx.Err() == nil {
			o.logger.Warn("cannot advance a bulk operation", "operation", j.ID, "error", err)
		}
		return runnerRetry
	}
	return 0
}

// next builds an operation's next command. A panic in its filter stops the operation, which would
// otherwise crash one leader after another.
func (o *Runner) next(ctx context.Context, j *job) (c task.Command, err error) {
	defer func() {
		if r := recover(); r != nil {
			o.logger.Error("a bulk operation's filter panicked", "operation", j.ID, "panic", r, "stack", string(debug.Stack()))
			c = &task.AbortOperation{ID: j.ID, Why: fmt.Sprintf("cannot evaluate the filter: internal error: %v", r)}
			err = nil
		}
	}()
	if j.State == task.OperationWaiting {
		return &task.StepOperation{ID: j.ID, From: j.Cursor, To: j.Cursor}, nil
	}
	f, why := o.filterOf(&j.Operation)
	if f == nil {
		return &task.AbortOperation{ID: j.ID, Why: why}, nil
	}
	step, err := o.gather(ctx, &j.Operation, f)
	if errors.Is(err, store.ErrCorrupt) {
		return &task.AbortOperation{ID: j.ID, Why: fmt.Sprintf("cannot read the history: %v", err)}, nil
	}
	return step, err
}

// filterOf returns an operation's filter, or the reason why the filter cannot be compiled.
// Compilation can fail if a different version validated the filter.
func (o *Runner) filterOf(op *task.Operation) (f *filter.Filter, why string) {
	if f := o.filters[op.ID]; f != nil {
		return f, ""
	}
	f, err := filter.Stored(filter.OfPlan(&op.OperationPlan))
	if err != nil {
		return nil, err.Error()
	}
	o.filters[op.ID] = f
	return f, ""
}

// gather scans for the tasks of the next step, until it has enough tasks or bytes, gatherTime has
// elapsed, or the scan ends.
func (o *Runner) gather(ctx context.Context, op *task.Operation, f *filter.Filter) (*task.StepOperation, error) {
	step := &task.StepOperation{ID: op.ID, From: op.Cursor, To: op.Cursor}
	scan := Scan{Queue: op.Queue, Kind: op.Kind, States: op.States, Below: op.ID, Filter: f, At: op.Cursor}
	limit := stepSize(op)
	bytes := 0
	for begin := time.Now(); ctx.Err() == nil && time.Since(begin) < gatherTime && len(step.Tasks) < limit && len(scan.Failed) < task.MaxOperationStep; {
		scan.Now = o.clock.Now()
		tasks, err := scan.Next(ctx, o.view, limit-len(step.Tasks))
		if err != nil {
			return nil, err
		}
		for i := range tasks {
			t := &tasks[i]
			bytes += weight(t)
			step.Tasks = append(step.Tasks, task.OperationTask{ID: t.ID, State: t.State, Queue: t.QueueNumber, Sequence: t.HistorySequence})
		}
		step.To = scan.At
		step.End = scan.End
		step.Visited = scan.Visited
		step.Failed = scan.Failed
		if len(step.Tasks) == limit { // a full canary stage must be awaited even if no more tasks follow
			step.To = scan.After(&tasks[len(tasks)-1])
			step.End = false
		}
		if scan.End || bytes >= task.WorkBytes {
			return step, nil
		}
	}
	return step, ctx.Err()
}

// stepSize returns the maximum number of tasks in the next step.
func stepSize(op *task.Operation) int {
	n := op.StageLeft()
	if op.Rate > 0 {
		n = min(n, max(int(op.Rate)/stepsPerSecond, 1))
	}
	return n
}

func (o *Runner) propose(ctx context.Context, c task.Command) (task.Result, error) {
	type response struct {
		results []task.Result
		err     error
	}
	done := make(chan response, 1)
	o.submit([]task.Command{c}, false, func(rs []task.Result, err error) { done <- response{rs, err} })
	select {
	case a := <-done:
		if a.err != nil {
			return task.Result{}, a.err
		}
		return a.results[0], nil
	case <-ctx.Done():
		return task.Result{}, ctx.Err()
	}
}
