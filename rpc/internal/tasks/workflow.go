package tasks

import (
	"context"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// WorkflowService implements rowlock.v1.WorkflowService.
type WorkflowService struct {
	pb.UnimplementedWorkflowServiceServer
	node node.State
}

// NewWorkflowService returns the workflow service.
func NewWorkflowService(n node.State) *WorkflowService {
	return &WorkflowService{node: n}
}

// EnqueueGraph creates a workflow: all tasks of a graph, or none.
func (s *WorkflowService) EnqueueGraph(ctx context.Context, req *pb.EnqueueGraphRequest) (*pb.EnqueueGraphResponse, error) {
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	cmd, err := message.NewWorkflow(req)
	if err != nil {
		return nil, err
	}
	tasks := cmd.Tasks
	leasesOfCaller(ctx, s.node).markGraph(tasks, req.GetTasks())
	res, err := s.proposeGraph(ctx, req.GetRequestId(), cmd)
	if err != nil {
		return nil, node.OnceMore(err, req.GetRequestId() != "")
	}
	if len(res.Items) != len(tasks) {
		return nil, fault.ErrMixedUp
	}
	out := &pb.EnqueueGraphResponse{WorkflowId: res.Items[0].ID.String(), TaskIds: make(map[string]string, len(tasks))}
	for i := range tasks {
		out.TaskIds[tasks[i].Ref] = res.Items[i].ID.String()
	}
	return out, nil
}

// proposeGraph proposes a graph. If an outside parent is no longer live, it adds the parent's
// outcome from the history and proposes the graph again.
func (s *WorkflowService) proposeGraph(ctx context.Context, requestID string, cmd *task.EnqueueGraph) (task.Result, error) {
	for round := 1; ; round++ {
		request := onceFor(requestID, kindsOf(cmd), cmd)
		results, err := node.Submit(ctx, s.node, []task.Command{request}, false)
		if err != nil {
			return task.Result{}, err
		}
		res := results[0]
		switch {
		case res.Code == task.ResolveAgain && round < node.MaxRounds:
			if err := s.resolve(ctx, cmd.Tasks); err != nil {
				return res, err
			}
		case res.Code != task.OK && len(res.Items) == 1:
			return res, graphRefusal(s.node, cmd.Tasks, &res.Items[0])
		default:
			return res, res.Code.Err()
		}
	}
}

func (s *WorkflowService) resolve(ctx context.Context, tasks []task.NewTask) error {
	return s.node.Read(ctx, false, func(v *raftfsm.View) error {
		k := newParentResolver(v, maxParentResultBytes)
		for i := range tasks {
			refusal, err := k.resolve(&tasks[i])
			if err != nil {
				return err
			}
			if refusal != nil {
				return &fault.InGraph{Ref: tasks[i].Ref, Err: refusal}
			}
		}
		return nil
	})
}

// graphRefusal returns an error that names the task and field that caused a graph's rejection.
func graphRefusal(n node.Inspector, tasks []task.NewTask, item *task.Item) error {
	if item.Other == 0 || item.Other > uint64(len(tasks)) {
		return item.Code
	}
	field := "queue"
	switch item.Code {
	case task.NoSuchBatch, task.BatchClosed:
		return &fault.InGraph{Ref: tasks[item.Other-1].Ref, Err: &fault.Batch{Code: item.Code}}
	case task.UniqueTaken:
		t := &tasks[item.Other-1]
		return &fault.InGraph{Ref: t.Ref, Field: "unique_key", Err: keyTaken(n, t, item.ID)}
	case task.DependencyFailed:
		field = "dependencies"
		if item.ID != 0 {
			field = "unique_key, which the graph depends on and would replace"
		}
	}
	return &fault.InGraph{Ref: tasks[item.Other-1].Ref, Field: field, Err: &fault.Task{ID: item.ID, Code: item.Code}}
}

// GetWorkflow returns a workflow and, if requested, its tasks.
func (s *WorkflowService) GetWorkflow(ctx context.Context, req *pb.GetWorkflowRequest) (*pb.GetWorkflowResponse, error) {
	id, err := message.TaskID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	out := &pb.GetWorkflowResponse{Lag: node.Lag(s.node, req)}
	err = s.node.Read(ctx, req.GetStale(), func(v *raftfsm.View) error {
		if err := permit.From(ctx).Workflow(v, id); err != nil {
			return err
		}
		w, ok := v.Workflow(id)
		if !ok {
			return noWorkflow(id)
		}
		out.Workflow = viewWorkflow(&w)
		if !req.GetWithTasks() {
			return nil
		}
		for member := w.ID; member < w.ID+task.ID(w.Tasks); member++ {
			t, ok, err := v.Task(member)
			if err != nil {
				return err
			}
			if ok {
				out.Tasks = append(out.Tasks, message.ViewTask(&t, true))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

func noWorkflow(id task.ID) error {
	return fault.NotFound("no workflow %s: a workflow has the ID of its first task, and is kept for at most 24 h after it finishes", id)
}

// ListWorkflows returns a page of the workflows that the caller may see.
func (s *WorkflowService) ListWorkflows(ctx context.Context, req *pb.ListWorkflowsRequest) (*pb.ListWorkflowsResponse, error) {
	out := &pb.ListWorkflowsResponse{Lag: node.Lag(s.node, req)}
	var err error
	out.NextCursor, err = page.Filtered[task.Workflow]{
		Kind: page.Workflows, Stale: req.GetStale(),
		Fetch: func(v *raftfsm.View, after page.Cursor, limit int) []task.Workflow {
			return v.Workflows(task.ID(after.A), limit)
		},
		Advance: func(at *page.Cursor, item *task.Workflow) { at.A = uint64(item.ID) },
		Visible: func(v *raftfsm.View, item *task.Workflow) (bool, error) {
			return permit.From(ctx).CoversWorkflow(v, item)
		},
		Add: func(item *task.Workflow) bool {
			out.Workflows = append(out.Workflows, viewWorkflow(item))
			return true
		},
	}.Read(ctx, s.node, req)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// CancelWorkflow cancels the unfinished tasks and dead letters of a workflow.
func (s *WorkflowService) CancelWorkflow(ctx context.Context, req *pb.CancelWorkflowRequest) (*pb.CancelWorkflowResponse, error) {
	id, err := message.TaskID("id", req.GetId())
	if err != nil {
		return nil, err
	}
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	results, err := node.Submit(ctx, s.node, []task.Command{node.Once(req.GetRequestId(), &task.CancelWorkflow{ID: id})}, false)
	if err != nil {
		return nil, err
	}
	switch res := results[0]; {
	case res.Code == task.NoSuchWorkflow:
		return nil, noWorkflow(id)
	case res.Code != task.OK:
		return nil, res.Code
	case len(res.Items) != 1 || res.Items[0].ID != id:
		return nil, fault.ErrMixedUp
	}
	return &pb.CancelWorkflowResponse{Tasks: uint32(results[0].Items[0].Other)}, nil
}

// workflowStates maps the state machine's states of a workflow to the API's enum.
var workflowStates = [...]pb.Workflow_State{
	task.Running:    pb.Workflow_running,
	task.Completed:  pb.Workflow_completed,
	task.Cancelled:  pb.Workflow_cancelled,
	task.DeadLetter: pb.Workflow_failed,
}

func viewWorkflow(w *task.Workflow) *pb.Workflow {
	c := &w.Counts
	return &pb.Workflow{
		Id: w.ID.String(), Name: w.Name, State: workflowStates[w.State], Tasks: w.Tasks,
		CreatedAt: message.Timestamp(w.CreatedAt), EndedAt: message.Timestamp(w.EndedAt),
		Counts: &pb.WorkflowCounts{
			Waiting: uint32(c.Waiting), Running: uint32(c.Running), Completed: uint32(c.Completed), Cancelled: uint32(c.Cancelled),
			DeadLetter: uint32(c.DeadLetter), Deleted: uint32(c.Deleted),
		},
		Cancelling: w.Cancelling,
	}
}
