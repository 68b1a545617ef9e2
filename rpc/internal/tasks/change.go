package tasks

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

// change holds the task IDs and results of a request that changes several tasks.
type change struct {
	ids     []task.ID
	request string
	results []*pb.TaskResult
	notLive []int // indexes in ids of the tasks that are not live
	dead    []int // indexes in ids of the changed tasks that are dead letters afterward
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

// parentsFirst sorts the tasks by ID, which puts parents before their dependents. A task that was
// retried before its parents would not wait for them.
func (c *change) parentsFirst() {
	order := make([]int, len(c.ids))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(c.ids[a], c.ids[b]) })
	ids := slices.Clone(c.ids)
	results := slices.Clone(c.results)
	for to, from := range order {
		c.ids[to] = ids[from]
		c.results[to] = results[from]
	}
}

// propose replicates one command for all tasks of the request, and records the result for each.
func (c *change) propose(ctx context.Context, n node.State, cmd task.Command) error {
	res, err := node.Propose(ctx, n, node.Once(c.request, cmd), false)
	if err != nil {
		return err
	}
	if len(res.Items) != len(c.ids) {
		return fault.ErrMixedUp
	}
	move, _ := cmd.(*task.Move)
	for i, item := range res.Items {
		switch {
		case item.ID != c.ids[i]:
			return fault.ErrMixedUp
		case item.Code == task.UniqueTaken && move != nil: // the item identifies the refused task, not the holder
			c.refuse(i, keyTakenIn(n, item.ID, move.Queue))
		case isGuarded(item.Code):
			c.refuse(i, errGuarded(n, item))
		default:
			c.record(i, item)
		}
	}
	return nil
}

// record records the result of a command for the task with index i.
func (c *change) record(i int, item task.Item) {
	switch {
	case item.Code == task.NotLive:
		c.notLive = append(c.notLive, i)
	case item.Code.Err() != nil:
		c.refuse(i, &fault.Task{ID: item.ID, Code: item.Code, State: item.State})
	case item.State == task.DeadLetter:
		c.dead = append(c.dead, i)
	}
}

// auditLive returns the context for the first command of a request that handles finished tasks with
// a second command. If all tasks have finished, the first command finds none of them, and the audit
// log must not record that as a failure. Unless only is None, a task counts as finished only if it
// is in that state.
func (c *change) auditLive(ctx context.Context, n node.Reader, only task.State) context.Context {
	if !node.Audits(ctx) {
		return ctx
	}
	var live bool
	err := n.Read(ctx, true, func(v *raftfsm.View) error {
		live = slices.ContainsFunc(c.ids, func(id task.ID) bool {
			t, ok, err := v.Task(id)
			return err != nil || !ok || !t.State.Finished() || (only != task.None && t.State != only)
		})
		return nil
	})
	if err != nil || live {
		return ctx
	}
	return node.Noted(ctx)
}

func (c *change) refuse(i int, err error) { c.results[i].Error = fault.Part(err) }

// readHistory calls fn for each task that was not live, after reading it from the history. A task
// that is not found gets an error.
func (c *change) readHistory(ctx context.Context, n node.Reader, fn func(v *raftfsm.View, i int, t *task.Task)) error {
	if len(c.notLive) == 0 {
		return nil
	}
	return n.Read(ctx, false, func(v *raftfsm.View) error {
		for _, i := range c.notLive {
			t, ok, err := v.Task(c.ids[i])
			if err != nil {
				return err
			}
			if !ok {
				c.refuse(i, &fault.Task{ID: c.ids[i], Code: task.NotLive})
				continue
			}
			fn(v, i, &t)
		}
		return nil
	})
}

// refuseFinished sets an error for each finished task, unless it is already in the wanted state.
func (c *change) refuseFinished(ctx context.Context, n node.Reader, wanted task.State) error {
	return c.readHistory(ctx, n, func(_ *raftfsm.View, i int, t *task.Task) {
		if t.State != wanted {
			c.refuse(i, &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State})
		}
	})
}

// CancelTasks cancels tasks, and reports the result for each.
func (s *Service) CancelTasks(ctx context.Context, req *pb.CancelTasksRequest) (*pb.CancelTasksResponse, error) {
	if message.NamesKey(req) {
		return s.cancelByKey(ctx, req)
	}
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	grace, err := message.Microseconds("", "grace_seconds", req.GetGraceSeconds())
	if err != nil {
		return nil, err
	}
	if err := c.propose(ctx, s.node, &task.Cancel{IDs: c.ids, Grace: grace}); err != nil {
		return nil, err
	}
	if err := c.refuseFinished(ctx, s.node, task.Cancelled); err != nil {
		return nil, err
	}
	return &pb.CancelTasksResponse{Results: c.results}, nil
}

func (s *Service) cancelByKey(ctx context.Context, req *pb.CancelTasksRequest) (*pb.CancelTasksResponse, error) {
	if len(req.GetIds()) > 0 {
		return nil, fault.Invalid("either ids, or queue and unique_key, are required")
	}
	ref, err := message.ParseTaskRef("ids", "", req)
	if err != nil {
		return nil, err
	}
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	grace, err := message.Microseconds("", "grace_seconds", req.GetGraceSeconds())
	if err != nil {
		return nil, err
	}
	item, err := node.ChangeTask(ctx, s.node, ref, req.GetRequestId(), func(id task.ID) task.Command {
		return &task.Cancel{IDs: []task.ID{id}, Grace: grace}
	})
	if err != nil {
		return nil, err
	}
	c := &change{ids: []task.ID{item.ID}, results: []*pb.TaskResult{{Id: item.ID.String()}}}
	c.record(0, item)
	if err := c.refuseFinished(ctx, s.node, task.Cancelled); err != nil {
		return nil, err
	}
	return &pb.CancelTasksResponse{Results: c.results}, nil
}

// MoveTasks moves waiting tasks and dead letters to another queue.
func (s *Service) MoveTasks(ctx context.Context, req *pb.MoveTasksRequest) (*pb.MoveTasksResponse, error) {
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

// ResetTasks revokes the leases of running tasks and requeues them.
func (s *Service) ResetTasks(ctx context.Context, req *pb.ResetTasksRequest) (*pb.ResetTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	quiet, err := message.Microseconds("", "older_than_seconds", req.GetOlderThanSeconds())
	if err != nil {
		return nil, err
	}
	var reset task.Command = &task.Reset{IDs: c.ids}
	if quiet > 0 {
		reset = &task.ResetQuiet{IDs: c.ids, Before: s.now().UnixMicro() - quiet}
	}
	if err := c.propose(ctx, s.node, reset); err != nil {
		return nil, err
	}
	if err := c.refuseFinished(ctx, s.node, task.None); err != nil {
		return nil, err
	}
	for _, i := range c.dead {
		c.results[i].DeadLetter = new(true)
	}
	return &pb.ResetTasksResponse{Results: c.results}, nil
}

// RescheduleTask changes when a waiting task runs.
func (s *Service) RescheduleTask(ctx context.Context, req *pb.RescheduleTaskRequest) (*pb.RescheduleTaskResponse, error) {
	ref, err := message.ParseTaskRef("id", req.GetId(), req)
	if err != nil {
		return nil, err
	}
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return nil, err
	}
	cmd := task.Reschedule{Priority: task.KeepPriority}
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
	// A request with only a priority keeps the run time. A request with no changes runs the task now.
	cmd.KeepTime = req.Priority != nil && req.GetDelaySeconds() == 0 && req.GetRunAt() == nil
	item, err := node.ChangeTask(ctx, s.node, ref, req.GetRequestId(), func(id task.ID) task.Command {
		cmd.ID = id
		return new(cmd)
	})
	if err != nil {
		return nil, err
	}
	out := &pb.RescheduleTaskResponse{}
	if ref.ByKey() {
		out.TaskId = new(item.ID.String())
	}
	return out, s.itemError(ctx, item)
}

// itemError returns the error, if any, for the result of a command on a single task.
func (s *Service) itemError(ctx context.Context, item task.Item) error {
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

// RetryTasks makes live tasks pending. A finished task is immutable, so a new task that refers to
// it is enqueued instead.
func (s *Service) RetryTasks(ctx context.Context, req *pb.RetryTasksRequest) (*pb.RetryTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	results := slices.Clone(c.results)
	c.parentsFirst()
	guard := newRetryGuard(c.ids, req.KeepDependencies, req.UnfinishedOnly)
	if err := s.retryLive(ctx, c, guard); err != nil {
		return nil, err
	}
	planner, err := newCopyPlanner(ctx, s.node, c.request, guard)
	if err != nil {
		return nil, err
	}
	var (
		firstCopies []correction
		again       []task.NewTask
		indexes     []int
		bytes       int
	)
	err = c.readHistory(ctx, s.node, func(v *raftfsm.View, i int, t *task.Task) {
		if !t.State.Finished() { // it became live again after the command
			return
		}
		if err := guard.checkCopy(v, t); err != nil {
			c.refuse(i, err)
			return
		}
		first, err := planner.plan(v, t, 1)
		if err != nil {
			c.refuse(i, err)
			return
		}
		n, err := s.copyOf(v, t)
		if err != nil {
			c.refuse(i, err)
			return
		}
		bytes += message.CopiedBytes(&n)
		if bytes > message.MaxMessage && len(again)+len(firstCopies) > 0 {
			c.refuse(i, fault.Invalid("the request would retry over %d bytes of finished tasks: retry fewer at once", message.MaxMessage))
			return
		}
		if first != nil {
			firstCopies = append(firstCopies, enqueueCopy(i, n, first))
			return
		}
		again = append(again, n)
		indexes = append(indexes, i)
	})
	if err != nil {
		return nil, err
	}
	if err := s.proposeCorrections(ctx, c, firstCopies); err != nil {
		return nil, err
	}
	if err := s.retryFinished(ctx, c, again, indexes); err != nil {
		return nil, err
	}
	return &pb.RetryTasksResponse{Results: results}, nil
}

// copyOf returns the new task that repeats the finished task t.
func (s *Service) copyOf(v *raftfsm.View, t *task.Task) (task.NewTask, error) {
	again, _, err := message.Rerun(t, &task.Rewind{}, s.now().UnixMicro())
	if err != nil {
		return again, err
	}
	err = addInputs(v, t, &again)
	return again, err
}

// retryLive retries the tasks that have not finished.
func (s *Service) retryLive(ctx context.Context, c *change, guard retryGuard) error {
	switch { // a second command may follow
	case guard.copiesCompleted:
		ctx = c.auditLive(ctx, s.node, task.None)
	case guard.copiesCancelled:
		ctx = c.auditLive(ctx, s.node, task.Cancelled)
	}
	return c.propose(ctx, s.node, &task.Retry{IDs: c.ids, KeepDependencies: guard.keepDependencies})
}

// retryFinished enqueues the new tasks of a retry, split into parts as in Enqueue.
func (s *Service) retryFinished(ctx context.Context, c *change, again []task.NewTask, indexes []int) error {
	call := enqueueCall{req: &pb.EnqueueRequest{RequestId: c.request}}
	for part := 1; len(again) > 0; part++ { // part 0 retried the live tasks
		n := message.NextPart(again)
		res, err := node.Propose(ctx, s.node, call.command(part, again[:n]), false)
		if err != nil {
			return err
		}
		reply := newEnqueueReply(n)
		if err := fillResults(s.node, again[:n], res, reply, nil); err != nil {
			return err
		}
		for k, r := range reply {
			c.results[indexes[k]].NewId = r.GetTaskId()
			c.results[indexes[k]].Error = r.GetError()
		}
		again = again[n:]
		indexes = indexes[n:]
	}
	return nil
}

// DeleteTasks removes live tasks that are not running, and removes finished tasks from the history.
func (s *Service) DeleteTasks(ctx context.Context, req *pb.DeleteTasksRequest) (*pb.DeleteTasksResponse, error) {
	c, err := newChange(req.GetIds(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	only, known := message.ParseState(req.GetOnlyState())
	if (!known && req.GetOnlyState() != pb.Task_unspecified) || only == task.Running {
		return nil, fault.Invalid("only_state must be scheduled, blocked, pending, completed, cancelled or dead_letter: running tasks aren't deleted")
	}
	if err := c.propose(c.auditLive(ctx, s.node, only), s.node, &task.Delete{IDs: c.ids, Only: only}); err != nil {
		return nil, err
	}
	if len(c.notLive) == 0 {
		return &pb.DeleteTasksResponse{Results: c.results}, nil
	}
	refs, err := c.findFinished(ctx, s.node, only)
	if err != nil {
		return nil, err
	}
	if err := s.deleteFinished(ctx, c, refs); err != nil {
		return nil, err
	}
	return &pb.DeleteTasksResponse{Results: c.results}, nil
}

// findFinished returns the locations in the history of the tasks that were not live, and refuses
// those that are missing or not in the state only. Damage does not keep a task from being deleted,
// unless its state matters.
func (c *change) findFinished(ctx context.Context, n node.Reader, only task.State) ([]task.FinishedRef, error) {
	var refs []task.FinishedRef
	err := n.Read(ctx, false, func(v *raftfsm.View) error {
		for _, i := range c.notLive {
			t, err := v.PeekTask(c.ids[i])
			damaged, isDamaged := v.DamagedTask(c.ids[i], err)
			switch {
			case isDamaged && only == task.None:
				refs = append(refs, damaged)
			case err != nil:
				return err
			case t.State == task.None:
				c.refuse(i, &fault.Task{ID: c.ids[i], Code: task.NotLive})
			case !t.State.Finished(): // it became live again after the command
			case only != task.None && t.State != only:
				c.refuse(i, &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State})
			default:
				refs = append(refs, task.FinishedRef{ID: t.ID, Queue: t.QueueNumber, Sequence: t.HistorySequence})
			}
		}
		return nil
	})
	return refs, err
}

// deleteFinished deletes tasks from the history. A retried request no longer finds the tasks, but
// still proposes the command, because the recorded result says which were deleted.
func (s *Service) deleteFinished(ctx context.Context, c *change, refs []task.FinishedRef) error {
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
	for _, i := range c.notLive {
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
