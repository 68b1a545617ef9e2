package client

import (
	"context"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// RetryOption is an option of RetryWith, CorrectWith, RetryFromStep and RetryOnlyStep.
type RetryOption func(*rowlockv1.RetryFromStepRequest)

// KeepDependencies with false retries a task that has an unmet dependency or has lost its unique key,
// or a failure task whose original is no longer a dead letter. By default, such a task is refused.
func KeepDependencies(keep bool) RetryOption {
	return func(req *rowlockv1.RetryFromStepRequest) { req.KeepDependencies = &keep }
}

// UnfinishedOnly with false runs a completed or replaced task again, as a new task. By default, it
// is refused with ErrState. With true, any cancelled task is refused too.
func UnfinishedOnly(only bool) RetryOption {
	return func(req *rowlockv1.RetryFromStepRequest) { req.UnfinishedOnly = &only }
}

// retryRequest returns a request in which only the options are set. Calls that send another kind of
// request copy its fields.
func retryRequest(options []RetryOption) *rowlockv1.RetryFromStepRequest {
	req := &rowlockv1.RetryFromStepRequest{}
	for _, option := range options {
		option(req)
	}
	return req
}

// Retry makes dead letters and scheduled tasks pending immediately. For a cancelled task, it
// enqueues a new task and sets NewID. It refuses a completed task, and a task with an unmet
// dependency; see RetryWith.
func (c *Client) Retry(ctx context.Context, ids ...string) ([]Change, error) {
	return c.RetryWith(ctx, ids)
}

// RetryWith is like Retry, but its options can override the refusals.
func (c *Client) RetryWith(ctx context.Context, ids []string, options ...RetryOption) ([]Change, error) {
	guard := retryRequest(options)
	return changeTasks(ctx, ids, func(ids []string, reqID string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.RetryTasks(ctx, &rowlockv1.RetryTasksRequest{
			Ids:              ids,
			RequestId:        reqID,
			KeepDependencies: guard.KeepDependencies,
			UnfinishedOnly:   guard.UnfinishedOnly,
		})
		return resp.GetResults(), err
	})
}

// Correct changes tasks and retries them, unless Retry would refuse them. A live task is changed in
// place: it keeps its ID, dependencies, workflow, batch, keys and schedule. A blocked task stays
// blocked, and a running task is refused with ErrState. A cancelled task is enqueued again. In every
// case, NewID is the task that will run.
func (c *Client) Correct(ctx context.Context, corrections ...Correction) ([]Change, error) {
	return c.CorrectWith(ctx, corrections)
}

// CorrectWith is like Correct, but takes the options of RetryWith.
func (c *Client) CorrectWith(ctx context.Context, corrections []Correction, options ...RetryOption) ([]Change, error) {
	guard := retryRequest(options)
	send := func(part []*rowlockv1.Correction, reqID string) ([]*rowlockv1.TaskResult, error) {
		resp, err := c.tasks.CorrectTasks(ctx, &rowlockv1.CorrectTasksRequest{
			Corrections:      part,
			RequestId:        reqID,
			KeepDependencies: guard.KeepDependencies,
			UnfinishedOnly:   guard.UnfinishedOnly,
		})
		return resp.GetResults(), err
	}
	return sendCorrections(ctx, corrections, send)
}
