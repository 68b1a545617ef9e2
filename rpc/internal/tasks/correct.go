package tasks

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// CorrectTasks changes live tasks in place and retries them. Finished tasks are immutable, so
// corrected copies are enqueued instead.
func (s *Service) CorrectTasks(ctx context.Context, req *pb.CorrectTasksRequest) (*pb.CorrectTasksResponse, error) {
	c, edits, err := s.parseCorrections(req.GetCorrections(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	guard := newRetryGuard(c.ids, req.KeepDependencies, req.UnfinishedOnly)
	for i := range edits {
		edits[i].Retry = true
		edits[i].KeepDependencies = guard.keepDependencies
	}
	if err := s.correct(ctx, c, edits, guard); err != nil {
		return nil, err
	}

	// These tasks were not copied, because the guard refuses them or they have only just finished.
	err = c.readHistory(ctx, s.node, func(v *raftfsm.View, i int, t *task.Task) {
		c.refuse(i, cmp.Or(guard.checkCopy(v, t), error(&fault.Task{ID: t.ID, Code: task.WrongState, State: t.State})))
	})
	if err != nil {
		return nil, err
	}
	return &pb.CorrectTasksResponse{Results: c.results}, nil
}

// EditTasks changes live tasks in place without retrying them.
func (s *Service) EditTasks(ctx context.Context, req *pb.EditTasksRequest) (*pb.EditTasksResponse, error) {
	c, edits, err := s.parseCorrections(req.GetCorrections(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	if err := s.correct(ctx, c, edits, retryGuard{}); err != nil { // the zero guard copies no task
		return nil, err
	}
	if err := c.refuseFinished(ctx, s.node, task.None); err != nil {
		return nil, err
	}
	return &pb.EditTasksResponse{Results: c.results}, nil
}

// correction is the plan for one task of a request.
type correction struct {
	index   int // position in the request
	command task.Command
	queue   string // the queue in which the task will run
	key     string // the unique key of a copy
	copied  int    // payload bytes of a command that enqueues a copy

	first *firstCopy // set if the command enqueues the first copy of a cancelled task
}

// enqueueCopy returns the plan to enqueue n for the task with the given index. first may be nil.
func enqueueCopy(index int, n task.NewTask, first *firstCopy) correction {
	return correction{
		index:   index,
		command: &task.Enqueue{Tasks: []task.NewTask{n}},
		queue:   n.Queue,
		key:     n.UniqueKey,
		copied:  message.CopiedBytes(&n),
		first:   first,
	}
}

// parseCorrections validates a request's corrections, and returns a command for each.
func (s *Service) parseCorrections(list []*pb.Correction, requestID string) (*change, []task.Correct, error) {
	if len(list) == 0 {
		return nil, nil, fault.Invalid("corrections is required: at least one task and its changes")
	}
	if len(list) > message.MaxIDs {
		return nil, nil, fault.OverLimit("corrections", len(list), "tasks", message.MaxIDs, fault.SplitRequest)
	}
	ids := make([]string, len(list))
	for i, c := range list {
		ids[i] = c.GetId()
		if _, err := message.TaskID(fmt.Sprintf("corrections[%d].id", i), ids[i]); err != nil {
			return nil, nil, err
		}
	}
	c, err := newChange(ids, requestID)
	if err != nil {
		return nil, nil, err
	}
	edits := make([]task.Correct, len(list))
	for i := range list {
		if edits[i], err = message.Correction(c.ids[i], list[i]); err != nil {
			return nil, nil, err
		}
	}
	return c, edits, nil
}

// correct changes the live tasks, and copies the finished ones that the guard allows. It leaves the
// others in c.notLive.
func (s *Service) correct(ctx context.Context, c *change, edits []task.Correct, guard retryGuard) error {
	plan, err := s.planCorrections(ctx, c, edits, guard)
	if err != nil {
		return err
	}
	return s.proposeCorrections(ctx, c, plan)
}

// planCorrections chooses a command for each task. The plan is sorted by task ID, so that a dead
// letter that is corrected together with its parent waits for that parent again.
func (s *Service) planCorrections(ctx context.Context, c *change, edits []task.Correct, guard retryGuard) (plan []correction, err error) {
	planner, err := newCopyPlanner(ctx, s.node, c.request, guard)
	if err != nil {
		return nil, err
	}
	err = s.node.Read(ctx, false, func(v *raftfsm.View) error {
		bytes := 0
		for i := range edits {
			if err := permit.From(ctx).Task(v, c.ids[i]); err != nil {
				return err
			}
			t, _, err := v.Task(c.ids[i])
			if err != nil {
				return err
			}
			// Refusals are left to the state machine where possible, so that a retried request gets
			// its recorded response whatever has happened to the task since.
			step := correction{index: i, command: &edits[i], queue: cmp.Or(edits[i].Queue, t.OriginQueue, t.Queue)}
			var refusal error
			if t.State.Finished() && guard.checkCopy(v, &t) == nil {
				step, refusal = s.planCorrectedCopy(v, planner, i, &t, &edits[i])
			}
			bytes += step.copied
			if step.copied > 0 && bytes > message.MaxMessage && len(plan) > 0 {
				refusal = fault.Invalid("the request would enqueue over %d bytes: correct fewer tasks at once", message.MaxMessage)
			}
			if refusal != nil {
				c.refuse(i, refusal)
				continue
			}
			plan = append(plan, step)
		}
		return nil
	})
	slices.SortStableFunc(plan, func(a, b correction) int { return cmp.Compare(c.ids[a.index], c.ids[b.index]) })
	return plan, err
}

// planCorrectedCopy returns the plan for the finished task t, which has the given index.
func (s *Service) planCorrectedCopy(v *raftfsm.View, planner *copyPlanner, index int, t *task.Task, edit *task.Correct) (correction, error) {
	first, err := planner.plan(v, t, index+1)
	if err != nil {
		return correction{}, err
	}
	n, err := s.copyOf(v, t)
	return enqueueCopy(index, corrected(n, t, edit), first), err
}

// corrected returns n, a new task that retries t, with the changes of edit.
func corrected(n task.NewTask, t *task.Task, edit *task.Correct) task.NewTask {
	n.Queue = cmp.Or(edit.Queue, t.OriginQueue, n.Queue)
	if edit.SetPayload {
		n.Payload = edit.Payload
	}
	if edit.Priority != task.KeepPriority {
		n.Priority = edit.Priority
	}
	if edit.SetTimeout {
		n.Timeout = edit.Timeout
	}
	return n
}

// proposeCorrections replicates the plan. Each command but a first copy is deduplicated by its
// position in the request, because a retry may plan differently.
func (s *Service) proposeCorrections(ctx context.Context, c *change, plan []correction) error {
	cs := make([]task.Command, len(plan))
	var firstCopies []*firstCopy
	for k, t := range plan {
		requestID := message.RequestPart(c.request, t.index+1)
		if t.first != nil {
			requestID = t.first.requestID()
			firstCopies = append(firstCopies, t.first)
		}
		cs[k] = node.Once(requestID, t.command)
	}
	if err := permit.From(ctx).Commands(ctx, cs...); err != nil { // authorize all commands before proposing any
		return err
	}
	if err := claimCopies(ctx, s.node, firstCopies...); err != nil {
		return err
	}
	results, err := node.SubmitGrouped(ctx, s.node, cs)
	if err != nil {
		return err
	}
	for k := range plan {
		if err := s.recordCorrection(c, &plan[k], results[k]); err != nil {
			return err
		}
	}
	return nil
}

// recordCorrection converts the result of one command into the task's part of the response.
func (s *Service) recordCorrection(c *change, t *correction, res task.Result) error {
	if t.first != nil {
		if refusal := t.first.check(res); refusal != nil {
			c.refuse(t.index, refusal)
			return nil
		}
	}

	reply := newEnqueueReply(1)
	if err := fillResults(s.node, []task.NewTask{{Queue: t.queue, UniqueKey: t.key}}, res, reply, nil); err != nil {
		return err
	}
	switch item := res.Items[0]; {
	case item.Code == task.OK:
		c.results[t.index].NewId = item.ID.String()
	case item.Code == task.NotLive:
		c.notLive = append(c.notLive, t.index)
	case item.Code == task.WrongState:
		c.refuse(t.index, &fault.Task{ID: item.ID, Code: item.Code, State: item.State})
	case item.Code == task.UniqueTaken && item.ID == c.ids[t.index]: // a correction has no override for this
		c.refuse(t.index, keyTakenIn(s.node, item.ID, t.queue))
	case isGuarded(item.Code) && item.ID == c.ids[t.index]:
		c.refuse(t.index, errGuarded(s.node, item))
	default:
		c.results[t.index].Error = reply[0].GetError()
	}
	return nil
}
