package query

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/raftfsm/clock"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// A bulk operation applies one action, such as a retry or a cancellation, to every task that
// matches a filter. The state machine neither evaluates filters nor reads the disk, so the leader
// finds the tasks, and proposes them in steps. Each step is a StepOperation command that names some
// tasks and advances the operation's cursor, the position that its scan has reached.
//
// An operation can have a rate limit, and a canary: the first few tasks, whose results it awaits
// before it continues. While it waits, the leader proposes steps without tasks, which make the
// state machine check the canary.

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
	wake   chan struct{} // signaled when newest changes

	filters map[task.ID]*filter.Filter // filters of the unfinished operations; used only by Run
}

// Submitter proposes commands and calls done with their results.
type Submitter = func(commands []task.Command, urgent bool, done func([]task.Result, error))

// NewRunner returns a runner that is idle until Run is called.
func NewRunner(view Reader, submit Submitter, c *clock.Clock, logger *slog.Logger) *Runner {
	return &Runner{
		view:    view,
		submit:  submit,
		clock:   c,
		logger:  logger,
		wake:    make(chan struct{}, 1),
		filters: map[task.ID]*filter.Filter{},
	}
}

// Note records the ID of the newest bulk operation, and wakes the runner if the ID has changed. It
// is called after each log entry.
func (r *Runner) Note(newest task.ID) {
	previous := r.newest.Swap(uint64(newest))
	if previous == uint64(newest) {
		return
	}
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run advances unfinished operations until ctx is done.
func (r *Runner) Run(ctx context.Context) {
	r.newest.Store(0)
	timer := time.NewTimer(0) // the first round continues the operations of earlier leaders
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		case <-timer.C:
		}
		if wait, more := r.round(ctx); more {
			timer.Reset(wait)
		}
	}
}

// round proposes one step for each unfinished operation that is due, and returns the delay until
// the next round. If more is false, no round is needed until a new operation starts.
func (r *Runner) round(ctx context.Context) (wait time.Duration, more bool) {
	if r.suspended() {
		return runnerWait, true
	}
	jobs := r.unfinished()
	r.forget(jobs)

	wait = runnerWait
	for i := range jobs {
		if ctx.Err() != nil {
			return 0, false
		}
		delay := r.advance(ctx, &jobs[i])
		wait = min(wait, delay)
	}
	return wait, len(jobs) > 0
}

// suspended reports whether the cluster is suspended, as it is after a restore.
func (r *Runner) suspended() (suspended bool) {
	_ = r.view(func(v *View) error { // reading memory does not fail
		_, suspended = v.Suspended()
		return nil
	})
	return suspended
}

// job is an unfinished operation and the status of its canary.
type job struct {
	task.Operation
	canaryOpen bool // some canary tasks have neither finished nor failed again
}

// unfinished returns a job for each operation that has not ended.
func (r *Runner) unfinished() (jobs []job) {
	_ = r.view(func(v *View) error { // reading memory does not fail
		for _, op := range v.UnfinishedOperations() {
			known, _ := v.CanaryOf(&op)
			jobs = append(jobs, job{Operation: op, canaryOpen: known < len(op.Canary)})
		}
		return nil
	})
	return jobs
}

// forget drops the filters of operations that have ended.
func (r *Runner) forget(unfinished []job) {
	for id := range r.filters {
		if !slices.ContainsFunc(unfinished, func(j job) bool { return j.ID == id }) {
			delete(r.filters, id)
		}
	}
}

// advance proposes an operation's next step if it is due, and returns the delay until the operation
// should be checked again.
func (r *Runner) advance(ctx context.Context, job *job) time.Duration {
	// An operation that waits for its canary is due as soon as all results are known.
	untilDue := r.clock.Until(job.NextAt)
	canaryDecided := job.State == task.OperationWaiting && !job.canaryOpen
	if untilDue > 0 && !canaryDecided {
		return min(untilDue, runnerWait)
	}

	command, err := r.next(ctx, job)
	if err == nil {
		err = r.propose(ctx, command)
	}
	if err == nil {
		return 0
	}

	if quota, ok := errors.AsType[*task.QuotaError](err); ok {
		// The operation continues at the quota's rate.
		return min(max(quota.RetryAfter, runnerRetry), runnerWait)
	}
	if ctx.Err() == nil {
		r.logger.Warn("cannot advance a bulk operation", "operation", job.ID, "error", err)
	}
	return runnerRetry
}

// next builds an operation's next command. If the operation's filter panics, the command aborts the
// operation. Each new leader would otherwise evaluate the same filter and crash.
func (r *Runner) next(ctx context.Context, job *job) (command task.Command, err error) {
	abort := func(why string) task.Command { return &task.AbortOperation{ID: job.ID, Why: why} }
	defer func() {
		if value := recover(); value != nil {
			r.logger.Error("a bulk operation's filter panicked",
				"operation", job.ID, "panic", value, "stack", string(debug.Stack()))
			command = abort(fmt.Sprintf("cannot evaluate the filter: internal error: %v", value))
			err = nil
		}
	}()

	if job.State == task.OperationWaiting {
		return &task.StepOperation{ID: job.ID, From: job.Cursor, To: job.Cursor}, nil
	}

	compiled, err := r.filterOf(&job.Operation)
	if err != nil {
		return abort(err.Error()), nil
	}
	step, err := r.gather(ctx, &job.Operation, compiled)
	if errors.Is(err, store.ErrCorrupt) {
		return abort(fmt.Sprintf("cannot read the history: %v", err)), nil
	}
	return step, err
}

// filterOf returns an operation's filter, which it compiles only once. Compilation can fail if a
// different version validated the filter.
func (r *Runner) filterOf(op *task.Operation) (*filter.Filter, error) {
	if cached := r.filters[op.ID]; cached != nil {
		return cached, nil
	}
	compiled, err := filter.CompilePlan(&op.OperationPlan)
	if err != nil {
		return nil, err
	}
	r.filters[op.ID] = compiled
	return compiled, nil
}

// gather scans for the tasks of the next step, until it has enough tasks or bytes, the filter has
// failed for too many tasks, gatherTime has elapsed, or the scan ends.
func (r *Runner) gather(
	ctx context.Context, op *task.Operation, compiled *filter.Filter,
) (*task.StepOperation, error) {
	step := &task.StepOperation{ID: op.ID, From: op.Cursor, To: op.Cursor}
	scan := Scan{
		Queue:  op.Queue,
		Kind:   op.Kind,
		States: op.States,
		Below:  op.ID, // excludes the tasks that were created after the operation
		Filter: compiled,
		At:     op.Cursor,
	}
	limit := stepSize(op)
	bytes := 0

	begin := time.Now()
	for ctx.Err() == nil && time.Since(begin) < gatherTime {
		if len(step.Tasks) >= limit || len(scan.Failed) >= task.MaxOperationStep {
			break
		}
		scan.Now = r.clock.Now()
		tasks, err := scan.Next(ctx, r.view, limit-len(step.Tasks))
		if err != nil {
			return nil, err
		}

		bytes += addToStep(step, tasks)
		step.To = scan.At
		step.End = scan.End
		step.Visited = scan.Visited
		step.Failed = scan.Failed
		if len(step.Tasks) == limit {
			// The step is full, so it may complete the canary, whose results the operation must
			// await even if no more tasks follow. The step therefore stops at its last task, and
			// does not report the end of the scan.
			step.To = scan.After(&tasks[len(tasks)-1])
			step.End = false
		}
		if scan.End || bytes >= task.WorkBytes {
			return step, nil
		}
	}
	return step, ctx.Err()
}

// addToStep adds tasks to a step, and returns their approximate size in bytes.
func addToStep(step *task.StepOperation, tasks []task.Task) (bytes int) {
	for i := range tasks {
		found := &tasks[i]
		bytes += weight(found)
		step.Tasks = append(step.Tasks, task.OperationTask{
			ID:       found.ID,
			State:    found.State,
			Queue:    found.QueueNumber,
			Sequence: found.HistorySequence,
		})
	}
	return bytes
}

// stepSize returns the maximum number of tasks in the next step.
func stepSize(op *task.Operation) int {
	size := op.StageLeft()
	if op.Rate > 0 {
		perStep := max(int(op.Rate)/stepsPerSecond, 1)
		size = min(size, perStep)
	}
	return size
}

// propose submits a command and waits until it has been applied.
func (r *Runner) propose(ctx context.Context, command task.Command) error {
	done := make(chan error, 1)
	commands := []task.Command{command}
	r.submit(commands, false /* urgent */, func(_ []task.Result, err error) { done <- err })

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
