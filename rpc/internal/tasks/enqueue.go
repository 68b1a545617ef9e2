package tasks

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file implements Enqueue, which turns a request into commands for the state machine, and
// their results into one result per task:
//
//  1. tasksToEnqueue validates and converts the tasks.
//  2. enqueueParts splits them into parts that each fit in one log entry, and proposes one command
//     per part. The parts are applied separately, so a request is not atomic.
//  3. completePart proposes a part again if one of its tasks depends on a finished task. Finished
//     tasks are in the history on disk, which the state machine cannot read, so their outcomes
//     must be added to the command.
//  4. fillResults converts the result of each part. A single task can be refused, for example by a
//     full queue, while the others are accepted.
//
// Clients can retry safely, because the state machine records the result of each part and replays
// it. enqueue_retry.go explains how retries are identified and handled, and
// enqueue_each.go handles a request that has an ID for each task.

// Enqueue adds tasks. A retry with a request ID gets the recorded results, except for the tasks
// that their queue had no room for.
func (s *Service) Enqueue(
	ctx context.Context, req *pb.EnqueueRequest,
) (*pb.EnqueueResponse, error) {
	if err := checkIdempotencyFields(req); err != nil {
		return nil, err
	}

	// A digest is the client's checksum of its input, which reveals the reuse of a request ID for
	// other tasks. A request with only a digest asks whether that input has been enqueued.
	if req.GetDigest() != 0 {
		if len(req.GetTasks()) == 0 {
			return s.checkDigestOnly(ctx, req)
		}
		if _, err := s.checkDigest(ctx, req); err != nil {
			return nil, err
		}
	}

	var reply []*pb.EnqueueResult
	var replayed []replayedPart
	var err error
	if len(req.GetRequestIds()) > 0 {
		reply, err = s.enqueueEach(ctx, req)
	} else {
		reply, replayed, err = s.enqueueParts(ctx, req)
	}
	if err != nil {
		// A client assumes that a refused request had no effect, and may resend its tasks as a new
		// request. If a part was applied, NeverRefused therefore reports an unknown outcome.
		return nil, node.NeverRefused(ctx, err)
	}

	// In a retry, the tasks that their queue had no room for are proposed again.
	for _, part := range replayed {
		if err := s.enqueueRemainder(ctx, part); err != nil {
			return nil, node.NeverRefused(ctx, err)
		}
	}

	// A taken unique key must not reveal a task in a queue that the caller may not see.
	hideHolders(permit.From(ctx), req.GetTasks(), reply)
	return &pb.EnqueueResponse{Results: reply}, nil
}

// enqueueParts splits a request into parts that each fit in one log entry and are individually
// idempotent, and proposes them concurrently. reply has one result per task, in the request's
// order. replayed lists the parts that had already been applied under the same request ID.
func (s *Service) enqueueParts(
	ctx context.Context, req *pb.EnqueueRequest,
) (reply []*pb.EnqueueResult, replayed []replayedPart, _ error) {
	tasks, err := s.tasksToEnqueue(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	call := enqueueCall{req: req}
	hasID := req.GetRequestId() != ""
	if hasID {
		call.kinds = kindsOf(&task.Enqueue{Tasks: tasks})
	}

	// Propose one command per part.
	var commands []task.Command
	var sizes []int // the number of tasks in each part
	for rest := tasks; len(rest) > 0; {
		part := len(commands)
		size := message.NextPart(rest)
		commands = append(commands, call.command(part, rest[:size]))
		sizes = append(sizes, size)
		rest = rest[size:]
	}
	results, err := node.Submit(ctx, s.node, commands, false /* urgent */)
	if err != nil {
		// If a restore interrupted the request, its ID makes it safe for the client to retry.
		return nil, nil, node.OnceMore(err, hasID)
	}

	// Each part fills its own range of the reply.
	reply = newEnqueueReply(len(tasks))
	from := 0
	for part, size := range sizes {
		to := from + size
		result := results[part]
		if isOtherInput(result.Items, req.GetDigest()) {
			// A concurrent request has used the ID since checkDigest.
			return nil, nil, fault.ErrMixedUp
		}
		err := s.completePart(ctx, &call, part, tasks[from:to], result, reply[from:to])
		if err != nil {
			return nil, nil, node.OnceMore(err, hasID)
		}
		if hasID && result.Replayed {
			replayed = append(replayed, replayedPart{
				id:    message.RequestPart(req.GetRequestId(), part),
				tasks: req.GetTasks()[from:to],
				reply: reply[from:to],
			})
		}
		from = to
	}

	message.Reuse(tasks) // all parts have been applied, so no command refers to the tasks
	return reply, replayed, nil
}

// tasksToEnqueue validates a request and converts its tasks.
func (s *Service) tasksToEnqueue(
	ctx context.Context, req *pb.EnqueueRequest,
) ([]task.NewTask, error) {
	tasks, err := message.NewTasks(req.GetTasks())
	if err != nil {
		return nil, err
	}

	// A handler can add tasks to a closed batch under its lease, so the command needs that lease.
	message.SetAddedBy(tasks, req.GetTasks())
	if err := s.checkRetryAge(ctx, req); err != nil {
		return nil, err
	}

	// Mark the tasks that a running handler adds, because quotas and the memory budget leave room for them.
	leasesOfCaller(ctx, s.node).markTasks(tasks, req.GetTasks())
	return tasks, nil
}

// enqueueCall builds the commands of one Enqueue request.
type enqueueCall struct {
	req   *pb.EnqueueRequest
	kinds requestKinds // of the whole request, because a retry may be split differently
}

// command returns the command for one part of the request.
func (c *enqueueCall) command(part int, tasks []task.NewTask) task.Command {
	id := message.RequestPart(c.req.GetRequestId(), part)
	return onceFor(id, c.kinds, &task.Enqueue{
		Producer:   c.req.GetProducerId(),
		Sequence:   c.req.GetSequence(),
		AckedBelow: c.req.GetAckedBelow(),
		Part:       uint32(part),
		Tasks:      tasks,
		Digest:     c.req.GetDigest(),
	})
}

// newEnqueueReply returns n empty results, allocated together.
func newEnqueueReply(n int) []*pb.EnqueueResult {
	slab := make([]pb.EnqueueResult, n)
	reply := make([]*pb.EnqueueResult, n)
	for i := range slab {
		reply[i] = &slab[i]
	}
	return reply
}

// completePart converts the result of a part to the results of its tasks. If a task depends on
// a parent that is no longer live, the state machine rejects the whole part and records
// nothing. completePart then proposes the part again, with the parents' outcomes from the
// history, and without the tasks whose dependencies can no longer be satisfied.
func (s *Service) completePart(
	ctx context.Context,
	call *enqueueCall,
	part int,
	tasks []task.NewTask,
	res task.Result,
	reply []*pb.EnqueueResult,
) error {
	var refusals map[int]error // by index in tasks
	for round := 1; res.Code == task.ResolveAgain && round < node.MaxRounds; round++ {
		accepted, refused, err := s.resolveParents(ctx, tasks)
		if err != nil {
			return err
		}

		// Propose even if no task is left. If this is a retry, the proposal returns the recorded
		// result, in which the tasks may have been accepted.
		command := call.command(part, accepted)
		results, err := node.Submit(ctx, s.node, []task.Command{command}, false /* urgent */)
		if err != nil {
			return err
		}
		res = results[0]
		refusals = refused
	}

	// A replayed result has no items for the tasks that the original request left out because of
	// their parents. Resolve the parents again to find out which tasks those were.
	if refusals == nil && res.Code == task.OK && len(res.Items) != len(tasks) {
		var err error
		_, refusals, err = s.resolveParents(ctx, tasks)
		if err != nil {
			return err
		}
	}
	return fillResults(s.node, tasks, res, reply, refusals)
}

// fillResults sets reply[i] to the result of tasks[i]. refusals has the errors of the tasks that
// were not proposed, by index, and res.Items has one item for each other task, in order. If the
// counts do not add up, res was recorded for a different request, and the error is ErrMixedUp.
func fillResults(
	member node.Inspector,
	tasks []task.NewTask,
	res task.Result,
	reply []*pb.EnqueueResult,
	refusals map[int]error,
) error {
	if err := res.Code.Err(); err != nil {
		return err
	}
	items := res.Items
	if len(items) == len(reply) {
		// A recorded result covers all tasks if the original request proposed them all.
		refusals = nil
	}
	if len(items)+len(refusals) != len(reply) {
		return fault.ErrMixedUp
	}

	full := fullQueues{node: member} // describes the limit that a task has hit
	for i, result := range reply {
		if err := refusals[i]; err != nil {
			result.Error = fault.Part(err) // the status of one task, not of the request
			continue
		}
		item := &items[0]
		items = items[1:]
		setResult(result, item)

		// These errors include details, such as the queue, that the item does not have.
		switch item.Code {
		case task.QueueFull:
			result.TaskId = ""
			result.Error = full.refusal(&tasks[i])
		case task.UniqueTaken:
			result.Existing = true
			result.Error = fault.Part(keyTaken(member, &tasks[i], item.ID))
		case task.QuotaExceeded:
			result.Error = full.overQuota(tasks[i].Refusal())
		case task.Draining:
			result.Error = fault.Part(fault.New(codes.FailedPrecondition, "draining",
				"queue %q is being drained: it accepts no new tasks until it is resumed",
				tasks[i].Queue))
		}
	}
	return nil
}

// setResult converts the state machine's result for one task.
func setResult(r *pb.EnqueueResult, item *task.Item) {
	if item.ID != 0 {
		r.TaskId = item.ID.String()
	}
	switch item.Code {
	case task.OK, task.UniqueTaken: // fillResults describes the key
	case task.Existing:
		r.Existing = true
	case task.NoSuchBatch, task.BatchClosed:
		r.Error = fault.Part(&fault.Batch{Code: item.Code})
	default:
		r.Error = fault.Part(&fault.Task{ID: item.ID, Code: item.Code})
	}
}

// resolveParents adds the outcomes of finished parents to the tasks. It returns the tasks that can
// be enqueued and, by index, an error for each task with a parent that does not exist or can no
// longer complete.
func (s *Service) resolveParents(
	ctx context.Context, tasks []task.NewTask,
) (accepted []task.NewTask, refusals map[int]error, err error) {
	err = s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		parents := newParentResolver(v, maxParentResultBytes)
		accepted = make([]task.NewTask, 0, len(tasks))
		refusals = map[int]error{}

		for i := range tasks {
			refusal, err := parents.resolve(&tasks[i])
			if err != nil {
				return err
			}
			if refusal != nil {
				refusals[i] = refusal
				continue
			}
			accepted = append(accepted, tasks[i])
		}
		return nil
	})
	return accepted, refusals, err
}
