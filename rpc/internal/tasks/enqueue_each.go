package tasks

import (
	"context"
	"errors"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// An Enqueue request with request_ids has one ID for each task. The outbox's relay uses it.
//
// Invariant: the command for a task is the one that a request with only that task and its ID would
// propose. A retry can therefore send any of the tasks alone, or in another group.

// checkRequestIDs validates the request_ids of a request that has some.
func checkRequestIDs(req *pb.EnqueueRequest) error {
	ids := req.GetRequestIds()
	switch {
	case len(ids) != len(req.GetTasks()):
		return fault.Invalid("request_ids has %d IDs for %d tasks: give each task one", len(ids), len(req.GetTasks()))
	case req.GetRequestId() != "" || req.GetProducerId() != 0:
		return fault.Invalid("request_ids, request_id and producer_id are mutually exclusive")
	case req.GetFirstSentAt().AsTime().UnixMicro() <= 0:
		// A server that ignored request_ids would apply every retry. It refuses first_sent_at without
		// request_id, so this rule keeps any request from being misread.
		return fault.Invalid("first_sent_at is required with request_ids: for new IDs, set it to the current time")
	}

	seen := make(map[string]bool, len(ids))
	for i, id := range ids {
		if id == "" || len(id) > message.MaxRequestID {
			return fault.Invalid("request_ids[%d] must have 1 to %d bytes", i, message.MaxRequestID)
		}
		if seen[id] {
			return fault.Invalid("request_ids[%d] repeats an earlier ID: give each task its own", i)
		}
		seen[id] = true
	}
	return nil
}

// enqueueEach is enqueueParts for a request with request_ids. Nothing is left for enqueueRemainder,
// because the refusal of a command's only task is not recorded.
func (s *Service) enqueueEach(ctx context.Context, req *pb.EnqueueRequest) ([]*pb.EnqueueResult, error) {
	tasks, err := s.tasksToEnqueue(ctx, req)
	if err != nil {
		return nil, err
	}

	calls := make([]enqueueCall, len(tasks))
	commands := make([]task.Command, len(tasks))
	for i, id := range req.GetRequestIds() {
		alone := tasks[i : i+1]
		calls[i].req = &pb.EnqueueRequest{RequestId: id}
		calls[i].kinds = kindsOf(&task.Enqueue{Tasks: alone})
		commands[i] = calls[i].command(0, alone)
	}
	results, overQuota, err := node.SubmitUnrelated(ctx, s.node, commands)
	if err != nil {
		return nil, node.OnceMore(err, true /* idempotent */)
	}

	reply := newEnqueueReply(len(tasks))
	for i := range tasks {
		if overQuota[i] != nil {
			reply[i].Error = fault.Part(overQuota[i])
			continue
		}
		err := s.completePart(ctx, &calls[i], 0, tasks[i:i+1], results[i], reply[i:i+1])
		if errors.Is(err, task.RequestIDUsed) || errors.Is(err, fault.ErrMixedUp) {
			reply[i].Error = fault.Part(err)
		} else if err != nil {
			return nil, node.OnceMore(err, true /* idempotent */)
		}
	}

	message.Reuse(tasks) // all commands have been applied, so none refers to the tasks
	return reply, nil
}
