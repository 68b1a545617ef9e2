package tasks

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// A cancelled task is copied once, unless the request overrides the retry guard. The first copy is
// enqueued under a request ID that the server derives from the original, so Apply makes no second
// one while it remembers that ID. This holds for all callers, and across a change of leader.
//
// A command has only one request ID, so the caller's is recorded beforehand, with a command that
// changes nothing. This claim tells a repeated request, which gets the copy, from another request,
// which is refused.

// A copyPlanner decides how one request copies finished tasks.
type copyPlanner struct {
	request  task.Request // the caller's request ID and its owner
	override bool
}

func newCopyPlanner(ctx context.Context, n node.Reader, requestID string, guard retryGuard) (*copyPlanner, error) {
	p := &copyPlanner{request: task.Request{ID: requestID}, override: guard.copiesCompleted}
	return p, node.Scope(ctx, n, &p.request)
}

// A firstCopy is the plan to enqueue the first copy of a cancelled task.
type firstCopy struct {
	original task.ID
	claim    string // the request ID of the claim; empty if the caller has sent none
	repeated bool   // an earlier attempt of the request has made the claim
}

// plan returns an error if the finished task t may not be copied again. It returns no firstCopy if
// the copy is to be enqueued under the given part of the caller's request ID.
func (p *copyPlanner) plan(v *raftfsm.View, t *task.Task, part int) (*firstCopy, error) {
	first := &firstCopy{original: t.ID}
	answered := false
	if p.request.ID != "" {
		first.claim = first.requestID() + "/" + p.request.ID
		first.repeated = v.HasResponse(&task.Request{ID: first.claim})
		answered = v.HasResponse(&task.Request{ID: message.RequestPart(p.request.ID, part), Owner: p.request.Owner})
	}

	copies := v.SharedResponse(first.requestID())
	switch {
	case first.repeated:
		return first, nil
	case t.State != task.Cancelled, answered, len(copies) > 0 && p.override:
		return nil, nil
	case len(copies) > 0:
		return nil, errAlreadyCopied(t.ID, copies[0].ID)
	}
	return first, nil
}

func (f *firstCopy) requestID() string { return node.CopyRequestID(f.original) }

// check returns an error if the result of the enqueue is the copy that a concurrent request has made.
func (f *firstCopy) check(res task.Result) error {
	if res.Replayed && !f.repeated && len(res.Items) == 1 {
		return errAlreadyCopied(f.original, res.Items[0].ID)
	}
	return nil
}

// claimCopies records the claims of a request. It must precede the copies.
func claimCopies(ctx context.Context, n node.Writer, copies ...*firstCopy) error {
	var claimed []*firstCopy
	var claims []task.Command
	for _, first := range copies {
		if first.claim != "" && !first.repeated {
			claimed = append(claimed, first)
			claims = append(claims, node.Once(first.claim, &task.Retry{}))
		}
	}
	results, err := node.SubmitGrouped(node.Noted(ctx), n, claims)
	for i := range results {
		claimed[i].repeated = results[i].Replayed
	}
	return err
}

func errAlreadyCopied(original, copied task.ID) error {
	text := fmt.Sprintf("it has already been retried as task %s, so it was not run again: if that task did not complete, retry it; "+
		"to run another copy, retry with unfinished_only=false (--unfinished-only=false)", copied)
	return &fault.Task{ID: original, Code: task.WrongState, State: task.Cancelled, Text: text}
}
