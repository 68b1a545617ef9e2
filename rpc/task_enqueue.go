package rpc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file turns an Enqueue request into commands, and their results into one result per task.
//
// A client makes retries safe with either a request ID, or a producer ID and a sequence number.
// The state machine records the results under that identity, and replays them for a retry.
//
//   - A part is a run of the request's tasks that fits in one log entry. Each part is one command
//     with its own recorded result, so a request is not atomic. (fault.Part is unrelated: it
//     converts an error to the status of one task.)
//   - A round is one proposal of a part. Another is needed if a task depends on a parent that has
//     finished, because the state machine cannot read the history; see completePart.
//   - The remainder of a replayed part is the tasks that were refused by a full or draining queue,
//     or by a quota. A retry with a request ID tries these again.
//   - A digest is the client's checksum of its input. It reveals that a request ID is being reused
//     for other tasks.

// maxRounds limits how often a command is proposed when the state that it was built from keeps
// changing, for example because parents finish. Usually the second round succeeds. Each further
// one means that the state has changed again between a read and the proposal.
const maxRounds = 4

// Enqueue adds tasks. A retry with a request ID gets the recorded results, except for the tasks
// that their queue had no room for.
func (s *taskService) Enqueue(
	ctx context.Context, req *pb.EnqueueRequest,
) (*pb.EnqueueResponse, error) {
	if err := checkIdempotencyFields(req); err != nil {
		return nil, err
	}
	if req.GetDigest() != 0 {
		if len(req.GetTasks()) == 0 {
			return s.checkDigestOnly(ctx, req)
		}
		if _, err := s.checkDigest(ctx, req); err != nil {
			return nil, err
		}
	}

	reply, replayed, err := s.enqueueParts(ctx, req)
	if err != nil {
		// A client resends a refused request under a new identity, which would repeat applied parts.
		return nil, node.NeverRefused(ctx, err)
	}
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
// idempotent, and proposes them concurrently.
func (s *taskService) enqueueParts(
	ctx context.Context, req *pb.EnqueueRequest,
) (reply []*pb.EnqueueResult, replayed []replayedPart, _ error) {
	tasks, err := s.tasksToEnqueue(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	call := enqueueCall{req: req}
	if req.GetDigest() != 0 && featureLevel(s.node) >= task.LevelEnqueueDigest {
		call.digest = req.GetDigest()
	}
	hasID := req.GetRequestId() != ""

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
		if isOtherInput(result.Items, call.digest) {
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
func (s *taskService) tasksToEnqueue(
	ctx context.Context, req *pb.EnqueueRequest,
) ([]task.NewTask, error) {
	tasks, err := s.limits.NewTasks(req.GetTasks())
	if err != nil {
		return nil, err
	}
	level := func() uint32 { return featureLevel(s.node) }
	if err := message.SetAddedBy(tasks, req.GetTasks(), level); err != nil {
		return nil, err
	}
	if err := s.checkRetryAge(ctx, req); err != nil {
		return nil, err
	}

	// Mark the tasks that a running handler adds, because quotas leave extra room for them.
	leasesOfCaller(ctx, s.node).markTasks(tasks, req.GetTasks())
	return tasks, nil
}

// replayedPart is a part of a request whose results were recorded under a request ID.
//
// Invariant: reply[i] is the result of tasks[i], and points into the response, so a change to
// it reaches the caller.
type replayedPart struct {
	id    string
	tasks []*pb.NewTask
	reply []*pb.EnqueueResult
}

// remainder returns the tasks that their queue had no room for. Their request ID depends only
// on the recorded response, so every retry derives the same request, and no task is enqueued
// twice. Every server version must derive it in the same way.
func (p replayedPart) remainder() (rest replayedPart) {
	recorded := []byte(p.id)
	for i, r := range p.reply {
		switch r.GetError().GetReason() {
		case "queue_full", "quota_exceeded", "draining":
			rest.tasks = append(rest.tasks, p.tasks[i])
			rest.reply = append(rest.reply, r)
		case "": // accepted
			recorded = append(recorded, r.GetTaskId()...)
		}
	}
	rest.id = fmt.Sprintf("%x", sha256.Sum256(recorded))
	return rest
}

// enqueueRemainder enqueues the remainder of a part and updates its results. It first replays
// the remainders of earlier retries.
func (s *taskService) enqueueRemainder(ctx context.Context, part replayedPart) error {
	for {
		part = part.remainder()
		if len(part.tasks) == 0 {
			return nil
		}

		req := &pb.EnqueueRequest{Tasks: part.tasks, RequestId: part.id}
		reply, replayed, err := s.enqueueParts(ctx, req)
		_, overQuota := errors.AsType[*task.QuotaError](err)
		if overQuota || errors.Is(err, raftfsm.ErrNoMemory) {
			// The recorded refusals stand, because an error would hide the tasks that were
			// accepted.
			return nil
		}
		if err != nil {
			return err
		}

		for i, result := range reply {
			part.reply[i].TaskId = result.GetTaskId()
			part.reply[i].Existing = result.GetExisting()
			part.reply[i].Error = result.GetError()
		}
		if len(replayed) == 0 {
			return nil // these results are new, so any refusal among them is current
		}
	}
}

// checkIdempotencyFields validates the request ID or producer sequence. A request with neither
// is applied again if it is sent again.
func checkIdempotencyFields(req *pb.EnqueueRequest) error {
	if err := message.CheckRequestID(req.GetRequestId()); err != nil {
		return err
	}
	switch {
	case req.GetProducerId() != 0 && req.GetRequestId() != "":
		return fault.Invalid("producer_id and request_id are mutually exclusive")
	case req.GetProducerId() != 0 && req.GetSequence() == 0:
		return fault.Invalid("sequence is required with producer_id: 1, 2, 3 and so on")
	case req.GetProducerId() == 0 && req.GetSequence() != 0:
		return fault.Invalid("producer_id is required with sequence")
	case req.GetDigest() != 0 && req.GetRequestId() == "":
		return fault.Invalid("digest requires request_id, with which it is remembered")
	case req.GetAckedBelow() > req.GetSequence():
		return fault.Invalid("acked_below must not be above sequence")
	}
	return nil
}

// maxClockSkew is the allowed difference between the cluster's clock and the clock that set
// first_sent_at. A request is treated as this much older, which errs toward refusing a retry
// instead of applying it twice.
const maxClockSkew = time.Minute

// checkRetryAge rejects a retry that is so late that the original request may have been applied
// and its request ID forgotten.
func (s *taskService) checkRetryAge(ctx context.Context, req *pb.EnqueueRequest) error {
	firstSent, err := message.Moment("", "first_sent_at", req.GetFirstSentAt())
	if err != nil {
		return err
	}
	if firstSent == 0 {
		return nil
	}
	if req.GetRequestId() == "" {
		return fault.Invalid(
			"first_sent_at requires request_id, which identifies a retried request")
	}

	request := &task.Request{ID: req.GetRequestId(), Command: &task.Enqueue{}}
	if err := node.Scope(ctx, s.node, request); err != nil {
		return err
	}

	earliest := firstSent - maxClockSkew.Microseconds()
	return s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		if v.HasResponse(request) || !v.MayHaveForgotten(request.ID, earliest) {
			return nil
		}
		return fault.New(codes.FailedPrecondition, "request_forgotten",
			"the request was first sent at %s, "+
				"too long ago to know whether it was applied: check whether its tasks exist, and if not, "+
				"use a new request_id",
			req.GetFirstSentAt().AsTime().Format(time.RFC3339))
	})
}

// enqueueCall builds the commands of one Enqueue request.
type enqueueCall struct {
	req    *pb.EnqueueRequest
	digest uint64 // the request's, if the cluster can record it
}

// command returns the command for one part of the request.
func (c *enqueueCall) command(part int, tasks []task.NewTask) task.Command {
	id := message.RequestPart(c.req.GetRequestId(), part)
	return node.Once(id, &task.Enqueue{
		Producer:   c.req.GetProducerId(),
		Sequence:   c.req.GetSequence(),
		AckedBelow: c.req.GetAckedBelow(),
		Part:       uint32(part),
		Tasks:      tasks,
		Digest:     c.digest,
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
func (s *taskService) completePart(
	ctx context.Context,
	call *enqueueCall,
	part int,
	tasks []task.NewTask,
	res task.Result,
	reply []*pb.EnqueueResult,
) error {
	var refusals map[int]error // by index in tasks
	for round := 1; res.Code == task.ResolveAgain && round < maxRounds; round++ {
		accepted, refused, err := s.resolve(ctx, tasks)
		if err != nil {
			return err
		}

		// Propose even if no task is left, because a retried request has a recorded result.
		command := call.command(part, accepted)
		results, err := node.Submit(ctx, s.node, []task.Command{command}, false /* urgent */)
		if err != nil {
			return err
		}
		res = results[0]
		refusals = refused
	}

	// This is a retry, and the original request left out some tasks. Resolve the parents again
	// to find out which.
	if refusals == nil && res.Code == task.OK && len(res.Items) != len(tasks) {
		var err error
		_, refusals, err = s.resolve(ctx, tasks)
		if err != nil {
			return err
		}
	}
	return fillResults(s.node, tasks, res, reply, refusals)
}

// fillResults sets the results of a part's tasks from the command's result, and from refusals
// for the tasks that were not proposed.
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

	full := fullQueues{node: member}
	for i, result := range reply {
		if err := refusals[i]; err != nil {
			result.Error = fault.Part(err)
			continue
		}
		item := &items[0]
		items = items[1:]
		setResult(result, item)

		// These refusals need the task to explain them.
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

// resolve adds the outcomes of finished parents to the tasks. It returns the tasks that can be
// enqueued, and an error for each task with a parent that does not exist or can no longer
// complete.
func (s *taskService) resolve(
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
