package client

import (
	"context"
	"fmt"
	"slices"
)

// EnqueueFunc enqueues tasks and returns one Receipt per task, like Client.EnqueueMany.
type EnqueueFunc func(ctx context.Context, tasks []NewTask) ([]Receipt, error)

// Middleware wraps enqueueing. It can add options, reject or count tasks, or propagate a trace. It
// receives all tasks of one Enqueue, EnqueueMany or graph together, and must forward the same
// number. Batch callbacks do not pass through it.
//
// The tasks of a schedule pass through it when the schedule is put. The context then has none of
// the caller's values, and the receipts have no IDs. A middleware that fails or panics there is
// left out, with a warning.
type Middleware func(next EnqueueFunc) EnqueueFunc

// around wraps enqueue in the middleware. The first is the outermost.
func around(middleware []Middleware, enqueue EnqueueFunc) EnqueueFunc {
	for _, m := range slices.Backward(middleware) {
		enqueue = m(enqueue)
	}
	return enqueue
}

// cloneTasks copies tasks, so that middleware can add options without modifying the caller's slices.
func cloneTasks(tasks []NewTask) []NewTask {
	tasks = slices.Clone(tasks)
	for i := range tasks {
		tasks[i].Options = slices.Clip(tasks[i].Options)
	}
	return tasks
}

// enqueueOne passes a single task through the middleware.
func (c *Client) enqueueOne(ctx context.Context, t NewTask) (Receipt, error) {
	receipts, err := c.enqueue(ctx, cloneTasks([]NewTask{t}))
	switch {
	case len(receipts) == 1 && receipts[0].Err != nil:
		return receipts[0], receipts[0].Err
	case err != nil:
		return Receipt{Err: err}, err
	case len(receipts) != 1:
		err = fmt.Errorf("client: the middleware returned %d receipts for one task", len(receipts))
		return Receipt{Err: err}, err
	}
	return receipts[0], nil
}
