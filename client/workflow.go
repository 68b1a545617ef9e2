package client

import (
	"context"
	"fmt"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Graph is a set of dependent tasks to enqueue atomically. It can have up to 1,000 tasks and 1 MiB
// of payloads.
type Graph struct {
	name  string
	tasks []graphTask
}

type graphTask struct {
	ref  string
	from NewTask
	task *rowlockv1.NewTask
	err  error // the error from building the task
}

// NewGraph returns an empty graph. The name is informational and may be empty.
func NewGraph(name string) *Graph { return &Graph{name: name} }

// Add adds a task named ref, which must be unique in the graph and consist of letters, digits,
// dots, underscores and hyphens. Options declare its dependencies. After, AfterFailure and AfterEnd
// refer to tasks in the graph, added in any order. DependsOn, DependsOnFailure and DependsOnEnd
// refer to existing tasks.
func (g *Graph) Add(ref string, args Args, options ...Option) *Graph {
	t, err := build(args, options)
	if err == nil {
		t.Ref = ref
	}
	g.tasks = append(g.tasks, graphTask{ref, NewTask{args, options}, t, err})
	return g
}

func (g *Graph) build() (tasks []*rowlockv1.NewTask, err error) {
	for _, t := range g.tasks {
		if t.err != nil {
			return nil, fmt.Errorf("task %q: %w", t.ref, t.err)
		}
		tasks = append(tasks, t.task)
	}
	return tasks, nil
}

// given returns the graph's tasks as they were added.
func (g *Graph) given() []NewTask {
	tasks := make([]NewTask, len(g.tasks))
	for i, t := range g.tasks {
		tasks[i] = t.from
	}
	return tasks
}

// GraphReceipt is the outcome of enqueueing a graph.
type GraphReceipt struct {
	// WorkflowID is the ID of the graph's first task.
	WorkflowID string
	// TaskIDs maps the names in the graph to task IDs.
	TaskIDs map[string]string
}

// WorkflowState summarizes the states of a workflow's tasks.
type WorkflowState string

// The states.
const (
	WorkflowRunning   WorkflowState = "running"   // some tasks have not ended
	WorkflowCompleted WorkflowState = "completed" // all tasks have completed, or were cancelled for a dependency
	WorkflowFailed    WorkflowState = "failed"    // all tasks have ended, and some are dead letters
	WorkflowCancelled WorkflowState = "cancelled" // all tasks have ended, and some were cancelled or deleted
)

// WorkflowInfo describes an enqueued graph and counts its tasks by state. It is kept for up to 24 h
// after all its tasks are completed, cancelled or deleted.
type WorkflowInfo struct {
	ID         string        `json:"id"`
	Name       string        `json:"name,omitempty"`
	State      WorkflowState `json:"state"`
	Tasks      int           `json:"tasks"`
	Waiting    int           `json:"waiting" api:"counts.waiting"` // scheduled, blocked or pending
	Running    int           `json:"running" api:"counts.running"`
	Completed  int           `json:"completed" api:"counts.completed"`
	Cancelled  int           `json:"cancelled" api:"counts.cancelled"`
	DeadLetter int           `json:"dead_letter" api:"counts.dead_letter"`
	Deleted    int           `json:"deleted" api:"counts.deleted"`
	CreatedAt  time.Time     `json:"created_at,omitzero"`
	EndedAt    time.Time     `json:"ended_at,omitzero"` // when the last of its tasks completed, or was cancelled or deleted
	Cancelling bool          `json:"cancelling,omitempty"`
}

// Workflows enqueues, inspects and cancels graphs of tasks.
type Workflows struct {
	service rowlockv1.WorkflowServiceClient
	client  *Client
}

// Workflows returns the workflow API.
func (c *Client) Workflows() Workflows {
	return Workflows{rowlockv1.NewWorkflowServiceClient(c.Conn()), c}
}

// Enqueue enqueues a graph atomically. When it returns without an error, all tasks are durable. An
// error identifies the task and the problem. It matches ErrInvalid for an invalid graph, such as
// one with a cycle or an unknown name, and ErrConflict for a unique key that is in use.
func (w Workflows) Enqueue(ctx context.Context, g *Graph) (GraphReceipt, error) {
	tasks, err := g.build()
	if err != nil {
		return GraphReceipt{}, err
	}
	if len(w.client.config.Middleware) == 0 {
		return w.enqueue(ctx, g.name, tasks)
	}
	var receipt GraphReceipt
	_, err = around(w.client.config.Middleware, func(ctx context.Context, changed []NewTask) ([]Receipt, error) {
		if len(changed) != len(g.tasks) {
			return nil, fmt.Errorf("client: the middleware forwarded %d of the graph's %d tasks: "+
				"it must forward all or none", len(changed), len(g.tasks))
		}
		again := NewGraph(g.name)
		for i, t := range changed {
			again.Add(g.tasks[i].ref, t.Args, t.Options...)
		}
		tasks, err := again.build()
		if err != nil {
			return nil, err
		}
		if receipt, err = w.enqueue(ctx, g.name, tasks); err != nil {
			return nil, err
		}
		receipts := make([]Receipt, len(changed))
		for i, t := range g.tasks {
			receipts[i].ID = receipt.TaskIDs[t.ref]
		}
		return receipts, nil
	})(ctx, cloneTasks(g.given()))
	return receipt, err
}

func (w Workflows) enqueue(ctx context.Context, name string, tasks []*rowlockv1.NewTask) (GraphReceipt, error) {
	if leaseOf(ctx) != nil {
		for i, t := range tasks {
			tasks[i] = proto.CloneOf(t) // the graph may be enqueued again
			setAddedBy(ctx, tasks[i])
		}
	}
	resp, err := w.service.EnqueueGraph(ctx, &rowlockv1.EnqueueGraphRequest{Name: name, Tasks: tasks, RequestId: requestID(ctx)})
	if err != nil {
		return GraphReceipt{}, withOptionNames(err)
	}
	return GraphReceipt{WorkflowID: resp.GetWorkflowId(), TaskIDs: resp.GetTaskIds()}, nil
}

// Get returns a workflow. It returns ErrNotFound if the workflow does not exist or is no longer kept.
func (w Workflows) Get(ctx context.Context, id string) (*WorkflowInfo, error) {
	resp, err := w.service.GetWorkflow(ctx, &rowlockv1.GetWorkflowRequest{Id: id})
	return one[WorkflowInfo](resp.GetWorkflow(), err)
}

// Tasks returns a workflow's tasks, parents before children, without payloads and results. Tasks
// that were deleted or have left the history are omitted.
func (w Workflows) Tasks(ctx context.Context, id string) ([]*TaskInfo, error) {
	resp, err := w.service.GetWorkflow(ctx, &rowlockv1.GetWorkflowRequest{Id: id, WithTasks: true})
	return all[TaskInfo](resp.GetTasks(), err)
}

// Page returns up to limit workflows (1 to 1,000; default 100), newest first, and the next cursor,
// which is empty on the last page.
func (w Workflows) Page(ctx context.Context, cursor string, limit int) ([]*WorkflowInfo, string, error) {
	resp, err := w.service.ListWorkflows(ctx, &rowlockv1.ListWorkflowsRequest{Cursor: cursor, Limit: bounded(limit)})
	return onePage[WorkflowInfo](resp.GetWorkflows(), resp.GetNextCursor(), err)
}

// List iterates over all workflows, newest first. It stops after the first error.
func (w Workflows) List(ctx context.Context) iter.Seq2[*WorkflowInfo, error] {
	return pages("", func(cursor string) ([]*WorkflowInfo, string, error) { return w.Page(ctx, cursor, 0) })
}

// Cancel asynchronously cancels a workflow's unfinished tasks and dead letters, and returns their
// number.
func (w Workflows) Cancel(ctx context.Context, id string) (int, error) {
	resp, err := w.service.CancelWorkflow(ctx, &rowlockv1.CancelWorkflowRequest{Id: id, RequestId: requestID(ctx)})
	return int(resp.GetTasks()), err
}
