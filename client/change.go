package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxChange is the maximum number of tasks in one request. Longer lists are split.
const maxChange = 1_000

// Change is the outcome for one task in a request that changes several.
type Change struct {
	ID string `json:"id"`
	// NewID is the ID of the new task, if the retry created one.
	NewID string `json:"new_id,omitempty"`
	Err   error  `json:"-"`
}

// Cancel cancels unfinished tasks, and notifies the workers of running ones. Like all methods that
// change several tasks, it returns one Change per task, in order, and a PartialError if any was
// refused.
func (c *Client) Cancel(ctx context.Context, ids ...string) ([]Change, error) {
	return change(ctx, ids, func(ids []string, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.CancelTasks(ctx, &rowlockv1.CancelTasksRequest{Ids: ids, RequestId: id})
		return resp.GetResults(), err
	})
}

// CancelGracefully is like Cancel, but gives a task that is running, or is known to use steps, the
// grace period to compensate: its handler gets steps.ErrTaskCancelled from a step or wait. It
// requires feature level 6.
func (c *Client) CancelGracefully(ctx context.Context, grace time.Duration, ids ...string) ([]Change, error) {
	if err := c.requireLevel6(ctx, "a graceful cancellation"); err != nil {
		return nil, err
	}
	return change(ctx, ids, func(ids []string, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.CancelTasks(ctx, &rowlockv1.CancelTasksRequest{Ids: ids, GraceSeconds: grace.Seconds(), RequestId: id})
		return resp.GetResults(), err
	})
}

// Retry makes dead letters and scheduled tasks pending immediately. For a finished task, it
// enqueues a new task and sets NewID.
func (c *Client) Retry(ctx context.Context, ids ...string) ([]Change, error) {
	return change(ctx, ids, func(ids []string, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.RetryTasks(ctx, &rowlockv1.RetryTasksRequest{Ids: ids, RequestId: id})
		return resp.GetResults(), err
	})
}

// Correction lists the changes to one task. Nil fields and an empty Queue are unchanged.
type Correction struct {
	ID       string
	Payload  []byte
	Queue    string
	Priority *int           // 0 to 9
	Timeout  *time.Duration // timeout for each attempt; 0 uses the queue's default
}

// Correct changes tasks and retries them. A live task is changed in place: it keeps its ID,
// dependencies, workflow, batch, keys and schedule. A blocked task stays blocked, and a running
// task is refused with ErrState. A finished task is enqueued again. In every case, NewID is the
// task that will run.
func (c *Client) Correct(ctx context.Context, corrections ...Correction) ([]Change, error) {
	return correct(ctx, corrections, func(some []*rowlockv1.Correction, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.CorrectTasks(ctx, &rowlockv1.CorrectTasksRequest{Corrections: some, RequestId: id})
		return resp.GetResults(), err
	})
}

// Edit changes live tasks as Correct does, but does not retry them: a delayed task keeps its run
// time, and a dead letter stays a dead letter. Running and finished tasks are refused with
// ErrState. It requires feature level 5.
func (c *Client) Edit(ctx context.Context, corrections ...Correction) ([]Change, error) {
	return correct(ctx, corrections, func(some []*rowlockv1.Correction, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.EditTasks(ctx, &rowlockv1.EditTasksRequest{Corrections: some, RequestId: id})
		return resp.GetResults(), err
	})
}

// correct sends corrections in requests of a bounded size.
func correct(
	ctx context.Context, corrections []Correction, send func(some []*rowlockv1.Correction, requestID string) ([]*rowlockv1.TaskResult, error),
) ([]Change, error) {
	ids := make([]string, len(corrections))
	all := make([]*rowlockv1.Correction, len(corrections))
	for i, x := range corrections {
		ids[i], all[i] = x.ID, convert[rowlockv1.Correction](&x)
	}
	return change(ctx, ids, func(ids []string, id string) ([]*rowlockv1.TaskResult, error) {
		some := all[:len(ids)]
		all = all[len(ids):]
		return send(some, id)
	})
}

// Delete permanently deletes tasks that are not running, including finished tasks.
func (c *Client) Delete(ctx context.Context, ids ...string) ([]Change, error) {
	return c.deleteTasks(ctx, rowlockv1.Task_unspecified, ids)
}

// DeleteInState is like Delete, but refuses the tasks that are in any other state with ErrState.
// For example, it spares a dead letter that was retried after it had been listed.
func (c *Client) DeleteInState(ctx context.Context, state State, ids ...string) ([]Change, error) {
	if state.proto() == rowlockv1.Task_unspecified {
		return nil, fmt.Errorf("%w: %q is not a task state", ErrInvalid, state)
	}
	return c.deleteTasks(ctx, state.proto(), ids)
}

func (c *Client) deleteTasks(ctx context.Context, only rowlockv1.Task_State, ids []string) ([]Change, error) {
	return change(ctx, ids, func(ids []string, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.DeleteTasks(ctx, &rowlockv1.DeleteTasksRequest{Ids: ids, OnlyState: only, RequestId: id})
		return resp.GetResults(), err
	})
}

// Reset revokes the leases of running tasks and requeues them without counting an attempt.
func (c *Client) Reset(ctx context.Context, ids ...string) ([]Change, error) {
	return change(ctx, ids, func(ids []string, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.ResetTasks(ctx, &rowlockv1.ResetTasksRequest{Ids: ids, RequestId: id})
		return resp.GetResults(), err
	})
}

// Move moves waiting tasks and dead letters to another queue.
func (c *Client) Move(ctx context.Context, queue string, ids ...string) ([]Change, error) {
	return change(ctx, ids, func(ids []string, id string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.MoveTasks(ctx, &rowlockv1.MoveTasksRequest{Ids: ids, Queue: queue, RequestId: id})
		return resp.GetResults(), err
	})
}

// change splits ids into requests of at most maxChange tasks and collects the results.
func change(ctx context.Context, ids []string, call func(ids []string, requestID string) ([]*rowlockv1.TaskResult, error)) ([]Change, error) {
	changes := make([]Change, 0, len(ids))
	partial := PartialError{Total: len(ids)}
	part := 0
	for some := range slices.Chunk(ids, maxChange) {
		results, err := call(some, requestPart(ctx, part))
		if err != nil {
			return changes, err
		}
		if len(results) != len(some) {
			return changes, unknown(fmt.Errorf("%d results for %d tasks", len(results), len(some)))
		}
		for i, r := range results {
			ch := Change{ID: some[i], NewID: r.GetNewId(), Err: fromPart(r.GetError(), "")}
			if ch.Err != nil {
				partial.add(ch.Err)
			}
			changes = append(changes, ch)
		}
		part++
	}
	return changes, partial.orNil()
}

// Schedule is the new run time and priority of a waiting task.
type Schedule struct {
	RunAt    time.Time     // an absolute time; set either this or Delay
	Delay    time.Duration // relative to now; if both are zero, the task runs now, or keeps its run time if Priority is set
	Priority *int          // 0 to 9; nil leaves it unchanged
}

// Reschedule changes when a waiting task runs.
func (c *Client) Reschedule(ctx context.Context, id string, s Schedule) error {
	req := s.request(ctx)
	req.Id = id
	_, err := c.tasks.RescheduleTask(ctx, req)
	return err
}

// request returns a request that does not name its task yet.
func (s Schedule) request(ctx context.Context) *rowlockv1.RescheduleTaskRequest {
	if s.Delay < 0 {
		s.Delay = time.Nanosecond // zero could keep the run time
	}
	req := convert[rowlockv1.RescheduleTaskRequest](&s)
	req.RequestId = requestID(ctx)
	return req
}
