package tasks

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file handles retries of Enqueue requests (enqueue.go).
//
// A client identifies a request with either a request ID, or a producer ID and a sequence number.
// The request is proposed in parts that each fit in one log entry. The state machine records each
// part's results under the request's identity, and replays them for a retry instead of enqueueing
// the tasks again. With request IDs, two cases need more than that:
//
//   - Results are not kept forever, so a very late retry would look like a new request.
//     checkRetryAge refuses it if the client says when it first sent the request.
//   - A task that was refused by a full or draining queue, or by a quota, would get the recorded
//     refusal even when there is room again. Such tasks are the remainder of a part, and
//     enqueueRemainder proposes them as a new request.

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
	case len(req.GetRequestIds()) > 0:
		return checkRequestIDs(req)
	}
	return nil
}

// maxClockSkew is the allowed difference between the cluster's clock and the clock that set
// first_sent_at. A request is treated as this much older, which errs toward refusing a retry
// instead of applying it twice.
const maxClockSkew = time.Minute

// checkRetryAge rejects a retry that is so late that the original request may have been applied
// and its request ID forgotten.
func (s *Service) checkRetryAge(ctx context.Context, req *pb.EnqueueRequest) error {
	firstSent, err := message.Moment("", "first_sent_at", req.GetFirstSentAt())
	if err != nil {
		return err
	}
	if firstSent == 0 {
		return nil
	}
	ids := req.GetRequestIds()
	if req.GetRequestId() != "" {
		ids = []string{req.GetRequestId()}
	}
	if len(ids) == 0 {
		return fault.Invalid(
			"first_sent_at requires request_id, which identifies a retried request")
	}

	// Request IDs are recorded per caller. Scope adds the caller to the ID that is looked up.
	requests := make([]*task.Request, len(ids))
	for i, id := range ids {
		requests[i] = &task.Request{ID: id, Command: &task.Enqueue{}}
		if err := node.Scope(ctx, s.node, requests[i]); err != nil {
			return err
		}
	}

	earliest := firstSent - maxClockSkew.Microseconds()
	return s.node.Read(ctx, false /* stale */, func(v *raftfsm.View) error {
		isForgotten := func(r *task.Request) bool { return v.MayHaveForgotten(r.ID, earliest) && !v.HasResponse(r) }
		if !slices.ContainsFunc(requests, isForgotten) {
			return nil
		}
		return fault.New(codes.FailedPrecondition, "request_forgotten",
			"the request was first sent at %s, "+
				"too long ago to know whether it was applied: check whether its tasks exist, and if not, "+
				"use a new request_id",
			req.GetFirstSentAt().AsTime().Format(time.RFC3339))
	})
}

// replayedPart is a part of a request whose results were recorded under a request ID.
//
// Invariant: reply[i] is the result of tasks[i], and points into the response, so a change to
// it reaches the caller.
type replayedPart struct {
	id    string // the request ID of the part
	tasks []*pb.NewTask
	reply []*pb.EnqueueResult
}

// remainder returns the tasks that their queue had no room for, with a new request ID:
//
//	hex(SHA-256(p.id, followed by the IDs of the accepted tasks in order))
//
// The ID depends only on the recorded results, so every retry derives the same request, and no task
// is enqueued twice. Every server version must derive it in the same way.
func (p replayedPart) remainder() (rest replayedPart) {
	recorded := []byte(p.id)
	for i, r := range p.reply {
		switch r.GetError().GetReason() {
		case "queue_full", "quota_exceeded", "no_memory", "draining":
			rest.tasks = append(rest.tasks, p.tasks[i])
			rest.reply = append(rest.reply, r)
		case "": // accepted
			recorded = append(recorded, r.GetTaskId()...)
		}
	}
	rest.id = fmt.Sprintf("%x", sha256.Sum256(recorded))
	return rest
}

// enqueueRemainder enqueues the remainder of a part and updates its results. An earlier retry may
// have proposed the same remainder, whose results are then replayed and can have a remainder of
// their own. The loop follows this chain until no task is left or a proposal is new.
func (s *Service) enqueueRemainder(ctx context.Context, part replayedPart) error {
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
