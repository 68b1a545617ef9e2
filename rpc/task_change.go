package rpc

import (
	"cmp"
	"context"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// change is a call that changes many tasks: what it asks for, and what became of each.
type change struct {
	ids     []task.ID
	request string
	results []*pb.TaskResult
	gone    []int // the tasks that aren't live, by their place in ids
}

func newChange(ids []string, requestID string) (*change, error) {
	if len(ids) == 0 {
		return nil, fault.Invalid("ids is required: at least one task ID")
	}
	if err := message.CheckRequestID(requestID); err != nil {
		return nil, err
	}
	list, err := message.TaskIDs("", "ids", ids, message.MaxIDs)
	if err != nil {
		return nil, err
	}
	c := &change{ids: list, request: requestID, results: make([]*pb.TaskResult, len(ids))}
	for i, id := range list {
		c.results[i] = &pb.TaskResult{Id: id.String()}
	}
	return c, nil
}

// parentsFirst puts the tasks in the order of their IDs, whatever that of the call: a task that is retried before those that it depends on doesn't wait
// for them.
func (c *change) parentsFirst() {
	order := make([]int, len(c.ids))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(c.ids[a], c.ids[b]) })
	ids, results := slices.Clone(c.ids), slices.Clone(c.results)
	for to, from := range order {
		c.ids[to], c.results[to] = ids[from], results[from]
	}
}

// propose replicates the command that concerns all tasks of the call.
func (c *change) propose(ctx context.Context, n node.Writer, cmd task.Command) error {
	res, err := node.Propose(ctx, n, node.Once(c.request, cmd), false)
	if err != nil {
		return err
	}
	if len(res.Items) != len(c.ids) {
		return fault.ErrMixedUp
	}
	for i, item := range res.Items {
		switch {
		case item.ID != c.ids[i]:
			return fault.ErrMixedUp
		case item.Code == task.NotLive:
			c.gone = append(c.gone, i)
		case item.Code.Err() != nil:
			c.refuse(i, &fault.Task{ID: item.ID, Code: item.Code, State: item.State})
		}
	}
	return nil
}

// auditLive returns the context for the first command of a request that handles finished tasks with a second one. If all tasks have
// finished (in state only, unless that is None), the first command finds none of them, and the audit log must not show that as a failure.
func (c *change) auditLive(ctx context.Context, n node.Reader, only task.State) context.Context {
	if !node.Audits(ctx) {
		return ctx
	}
	var live bool
	err := n.Read(ctx, true, func(v *raftfsm.View) error {
		live = slices.ContainsFunc(c.ids, func(id task.ID) bool {
			t, ok, err := v.Task(id)
			return err != nil || !ok || !t.State.Finished() || only != task.None && t.State != only
		})
		return nil
	})
	if err != nil || live {
		return ctx
	}
	return node.Noted(ctx)
}

func (c *change) refuse(i int, err error) { c.results[i].Error = fault.Part(err) }

// lookUp reads the tasks that aren't live from the history and gives each to fn; those that aren't there either are
// refused.
func (c *change) lookUp(ctx context.Context, n node.Reader, fn func(i int, t *task.Task)) error {
	if len(c.gone) == 0 {
		return nil
	}
	return n.Read(ctx, false, func(v *raftfsm.View) error {
		for _, i := range c.gone {
			t, ok, err := v.Task(c.ids[i])
			if err != nil {
				return err
			}
			if !ok {
				c.refuse(i, &fault.Task{ID: c.ids[i], Code: task.NotLive})
				continue
			}
			fn(i, &t)
		}
		return nil
	})
}

// refuseFinished refuses the tasks that have finished, except those in a state that the call wants anyway.
func (c *change) refuseFinished(ctx context.Context, n node.Reader, wanted task.State) error {
	return c.lookUp(ctx, n, func(i int, t *task.Task) {
		if t.State != wanted {
			c.refuse(i, &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State})
		}
	})
}

func (s *taskService) CancelTasks(ctx context.Context, req *pb.CancelTasksRequest) (*pb.CancelTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	if err := c.propose(ctx, s.node, &task.Cancel{IDs: c.ids}); err != nil {
		return nil, err
	}
	if err := c.refuseFinished(ctx, s.node, task.Cancelled); err != nil {
		return nil, err
	}
	return &pb.CancelTasksResponse{Results: c.results}, nil
}

func (s *taskService) MoveTasks(ctx context.Context, req *pb.MoveTasksRequest) (*pb.MoveTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	if err := message.CheckQueue("", "queue", req.GetQueue()); err != nil {
		return nil, err
	}
	if err := c.propose(ctx, s.node, &task.Move{IDs: c.ids, Queue: req.GetQueue()}); err != nil {
		return nil, err
	}
	if err := c.refuseFinished(ctx, s.node, task.None); err != nil {
		return nil, err
	}
	return &pb.MoveTasksResponse{Results: c.results}, nil
}

func (s *taskService) ResetTasks(ctx context.Context, req *pb.ResetTasksRequest) (*pb.ResetTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	quiet, err := message.Microseconds("", "older_than_seconds", req.GetOlderThanSeconds())
	if err != nil {
		return nil, err
	}
	var reset task.Command = &task.Reset{IDs: c.ids}
	if quiet > 0 && featureLevel(s.node) >= task.LevelFeatures {
		reset = &task.ResetQuiet{IDs: c.ids, Before: s.now().UnixMicro() - quiet}
	}
	if err := c.propose(ctx, s.node, reset); err != nil {
		return nil, err
	}
	if err := c.refuseFinished(ctx, s.node, task.None); err != nil {
		return nil, err
	}
	return &pb.ResetTasksResponse{Results: c.results}, nil
}

// featureLevel is the cluster's.
func featureLevel(n node.Inspector) (level uint32) {
	n.Machine(func(m *task.Machine) { level = m.FeatureLevel() })
	return level
}

func (s *taskService) RescheduleTask(ctx context.Context, req *pb.RescheduleTaskRequest) (*pb.RescheduleTaskResponse, error) {
	c, err := newChange([]string{req.GetId()}, req.GetRequestId())
	if err != nil {
		return nil, err
	}
	cmd := &task.Reschedule{ID: c.ids[0], Priority: task.KeepPriority}
	if req.Priority != nil {
		if err := message.CheckPriority("", req.GetPriority()); err != nil {
			return nil, err
		}
		cmd.Priority = uint8(req.GetPriority())
	}
	if req.GetDelaySeconds() != 0 && req.GetRunAt() != nil {
		return nil, fault.Invalid("delay_seconds and run_at are mutually exclusive")
	}
	if cmd.Delay, err = message.Microseconds("", "delay_seconds", req.GetDelaySeconds()); err != nil {
		return nil, err
	}
	if cmd.RunAt, err = message.Moment("", "run_at", req.GetRunAt()); err != nil {
		return nil, err
	}
	// With nothing but a priority, the run time stays; with nothing at all, the task runs now.
	cmd.KeepTime = req.Priority != nil && req.GetDelaySeconds() == 0 && req.GetRunAt() == nil
	res, err := node.Propose(ctx, s.node, node.Once(c.request, cmd), false)
	if err != nil {
		return nil, err
	}
	if len(res.Items) != 1 || res.Items[0].ID != cmd.ID {
		return nil, fault.ErrMixedUp
	}
	return &pb.RescheduleTaskResponse{}, s.single(ctx, res.Items[0])
}

// single is the outcome of a call for one task.
func (s *taskService) single(ctx context.Context, item task.Item) error {
	switch item.Code {
	case task.OK:
		return nil
	case task.NotLive:
		t, _, err := node.ReadTask(ctx, s.node, item.ID, false)
		if err != nil {
			return err
		}
		return &fault.Task{ID: item.ID, Code: task.WrongState, State: t.State}
	}
	return &fault.Task{ID: item.ID, Code: item.Code, State: item.State}
}

// RetryTasks makes live tasks pending. A finished task can't change any more: a new one that names it takes its place.
func (s *taskService) RetryTasks(ctx context.Context, req *pb.RetryTasksRequest) (*pb.RetryTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	results := slices.Clone(c.results)
	c.parentsFirst()
	if err := c.propose(c.auditLive(ctx, s.node, task.None), s.node, &task.Retry{IDs: c.ids}); err != nil {
		return nil, err
	}
	var (
		again  []task.NewTask
		places []int
		bytes  int
	)
	err = c.lookUp(ctx, s.node, func(i int, t *task.Task) {
		if !t.State.Finished() { // it came back to life since the command
			return
		}
		if bytes += len(t.Payload); bytes > message.MaxMessage && len(again) > 0 {
			c.refuse(i, fault.Invalid("the request would retry over %d bytes of finished tasks: retry fewer at once", message.MaxMessage))
			return
		}
		again, places = append(again, message.RetryOf(t, s.now().UnixMicro())), append(places, i)
	})
	if err != nil {
		return nil, err
	}
	if err := s.retryFinished(ctx, c, again, places); err != nil {
		return nil, err
	}
	return &pb.RetryTasksResponse{Results: results}, nil
}

// retryFinished enqueues the new tasks of a retry, in parts as Enqueue does.
func (s *taskService) retryFinished(ctx context.Context, c *change, again []task.NewTask, places []int) error {
	call := enqueueCall{req: &pb.EnqueueRequest{RequestId: c.request}}
	for part := 1; len(again) > 0; part++ { // 0 is the retry of the live ones
		n := message.NextPart(again)
		res, err := node.Propose(ctx, s.node, call.command(part, again[:n]), false)
		if err != nil {
			return err
		}
		reply := newEnqueueReply(n)
		if err := answer(s.node, again[:n], res, reply, nil); err != nil {
			return err
		}
		for k, r := range reply {
			c.results[places[k]].NewId, c.results[places[k]].Error = r.GetTaskId(), r.GetError()
		}
		again, places = again[n:], places[n:]
	}
	return nil
}

// DeleteTasks removes live tasks that aren't running, and finished ones from the history.
func (s *taskService) DeleteTasks(ctx context.Context, req *pb.DeleteTasksRequest) (*pb.DeleteTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	only, known := message.ParseState(req.GetOnlyState())
	if !known && req.GetOnlyState() != pb.Task_unspecified || only == task.Running {
		return nil, fault.Invalid("only_state must be scheduled, blocked, pending, completed, cancelled or dead_letter: running tasks aren't deleted")
	}
	if err := c.propose(c.auditLive(ctx, s.node, only), s.node, &task.Delete{IDs: c.ids, Only: only}); err != nil {
		return nil, err
	}
	if len(c.gone) == 0 {
		return &pb.DeleteTasksResponse{Results: c.results}, nil
	}
	var refs []task.FinishedRef
	err = c.lookUp(ctx, s.node, func(i int, t *task.Task) {
		switch {
		case !t.State.Finished(): // it came back to life since the command
		case only != task.None && t.State != only:
			c.refuse(i, &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State})
		default:
			refs = append(refs, task.FinishedRef{ID: t.ID, Queue: t.QueueNumber, Sequence: t.HistorySequence})
		}
	})
	if err != nil {
		return nil, err
	}
	if err := s.deleteFinished(ctx, c, refs); err != nil {
		return nil, err
	}
	return &pb.DeleteTasksResponse{Results: c.results}, nil
}

// deleteFinished proposes to delete what was found in the history. When the call is a repeat there is nothing to be
// found any more: then the answer that its first time got says what was deleted.
func (s *taskService) deleteFinished(ctx context.Context, c *change, refs []task.FinishedRef) error {
	if len(refs) == 0 && c.request == "" {
		return nil
	}
	if len(refs) == 0 { // it only fetches an earlier response, and changes nothing
		ctx = node.Noted(ctx)
	}
	res, err := node.Propose(ctx, s.node, node.Once(message.RequestPart(c.request, 1), &task.DeleteFinished{Refs: refs}), false)
	if err != nil {
		return err
	}
	outcome := make(map[task.ID]task.Code, len(res.Items))
	for _, item := range res.Items {
		outcome[item.ID] = item.Code
	}
	for _, i := range c.gone {
		code, ok := outcome[c.ids[i]]
		switch {
		case ok && code.Err() == nil:
			c.results[i].Error = nil
		case ok:
			c.refuse(i, &fault.Task{ID: c.ids[i], Code: code})
		}
	}
	return nil
}
