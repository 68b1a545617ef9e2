package rpc

import (
	"context"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// auditBatchSize is the number of records that are read under one lock.
const auditBatchSize = 1000

// ListAudit scans the audit log until it has found a page of matching records.
func (s *accessService) ListAudit(ctx context.Context, req *pb.ListAuditRequest) (*pb.ListAuditResponse, error) {
	limit, err := pageLimit(req.GetLimit())
	if err != nil {
		return nil, err
	}
	out := &pb.ListAuditResponse{}
	for at := max(req.GetAfter(), req.GetBefore()); ; {
		var part []task.AuditRecord
		err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
			if req.After != nil {
				part = v.Audit(at, auditBatchSize)
			} else {
				part = v.AuditBefore(at, auditBatchSize)
			}
			first, before := v.AuditChain()
			out.First, out.HashBeforeFirst = first, before[:]
			return nil
		})
		if err != nil {
			return nil, err
		}
		for i := range part {
			r := &part[i]
			at = r.Sequence
			if !auditMatches(req, r) {
				continue
			}
			if out.Records = append(out.Records, message.ViewAudit(r)); len(out.Records) == limit {
				out.Next = at
				return out, nil
			}
		}
		if len(part) < auditBatchSize {
			return out, nil
		}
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
