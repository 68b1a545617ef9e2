package rpc

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/operations"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// auditBatchSize is the number of records that are read under one lock.
const auditBatchSize = 1000

// ListAudit scans the audit log until it has found a page of matching records.
func (s *accessService) ListAudit(ctx context.Context, req *pb.ListAuditRequest) (*pb.ListAuditResponse, error) {
	limit, err := page.Limit(req.GetLimit())
	if err != nil {
		return nil, err
	}
	out := &pb.ListAuditResponse{}
	visible := auditScope(ctx)
	if visible != nil {
		out.Partial = new(true)
	}
	for at := max(req.GetAfter(), req.GetBefore()); ; {
		var part []task.AuditRecord
		var stored []task.Operation
		err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
			part = readAudit(v, req, at, req.GetIncludeKept() || out.GetPartial())
			if slices.ContainsFunc(part, func(r task.AuditRecord) bool { return startsOperation(&r) }) {
				stored = v.Operations(0, math.MaxInt32)
			}
			if !out.GetPartial() {
				first, before := v.AuditChain()
				out.First = first
				out.HashBeforeFirst = before[:]
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		for i := range part {
			r := &part[i]
			at = r.Sequence
			if (visible != nil && !visible(r)) || !auditMatches(req, r) {
				continue
			}
			record := message.ViewAudit(r)
			if op := operationOf(r, stored); op != nil {
				record.OperationId = new(op.GetId())
				record.ChangedTasks = new(op.GetChanged())
				record.Changes = append(record.Changes, fmt.Sprintf("tasks changed by operation %s: %d", op.GetId(), op.GetChanged()))
			}
			if out.GetPartial() {
				record.Hash = nil
				record.PreviousHash = nil
			}
			out.Records = append(out.Records, record)
			if len(out.Records) == limit {
				out.Next = at
				return out, nil
			}
		}
		if len(part) < auditBatchSize {
			return out, nil
		}
	}
}

// readAudit returns the next auditBatchSize records after the position at, in the request's order.
func readAudit(v *raftfsm.View, req *pb.ListAuditRequest, at uint64, kept bool) (part []task.AuditRecord) {
	if req.After == nil {
		part = v.AuditBefore(at, auditBatchSize)
		return append(part, v.KeptAuditBefore(at, auditBatchSize-len(part))...)
	}
	if kept {
		part = v.KeptAudit(at, auditBatchSize)
	}
	return append(part, v.Audit(at, auditBatchSize-len(part))...)
}

func startsOperation(r *task.AuditRecord) bool {
	return r.Changed > 0 && message.AuditAction(r.Action).StartsOperation()
}

// operationOf returns the operation that a record started. A record is written before its operation
// has an ID, so they are matched by their time, action and queue. The result is nil if the operation
// is no longer kept, or if several match.
func operationOf(r *task.AuditRecord, stored []task.Operation) (found *pb.Operation) {
	if !startsOperation(r) {
		return nil
	}
	queue := message.AuditNames(r.Target)[0]
	for i := range stored {
		op := &stored[i]
		if op.StartedAt != r.Time || (op.Queue != "" && op.Queue != queue) {
			continue
		}
		view := operations.View(op)
		if message.AuditAction(r.Action) != message.OperationAction(view.GetAction()) {
			continue
		}
		if found != nil {
			return nil
		}
		found = view
	}
	return found
}

// auditScope returns the condition for the records that the caller may see, or nil if it may see all.
func auditScope(ctx context.Context) func(*task.AuditRecord) bool {
	if access.From(ctx).Everywhere(access.Administer) {
		return nil
	}
	p := permit.From(ctx)
	p.Scope() // the response is restricted to it
	return func(r *task.AuditRecord) bool {
		return r.Queues != "" && p.Covers(strings.Split(string(r.Queues), ",")...)
	}
}

func auditMatches(req *pb.ListAuditRequest, r *task.AuditRecord) bool {
	if since := req.GetSince(); since != nil && r.Time < since.AsTime().UnixMicro() {
		return false
	}
	for _, c := range [][2]string{{r.Who, req.GetWho()}, {r.Action, req.GetAction()}} {
		if !containsFold(c[0], c[1]) {
			return false
		}
	}
	if containsFold(task.AuditTargetText(r.Target), req.GetTarget()) {
		return true
	}
	id, err := task.ParseID(strings.TrimPrefix(strings.ToLower(req.GetTarget()), "task "))
	return err == nil && task.AuditTargetHas(r.Target, id)
}

func containsFold(text, part string) bool {
	return strings.Contains(strings.ToLower(text), strings.ToLower(part))
}
