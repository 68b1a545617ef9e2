package message

import (
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// ViewAudit converts an audit record to its API message.
func ViewAudit(r *task.AuditRecord) *pb.AuditRecord {
	out := &pb.AuditRecord{
		Sequence: r.Sequence, At: Timestamp(r.Time), Who: r.Who, From: r.From, Action: r.Action, Target: r.Target, Reason: r.Reason,
		Changed: r.Changed, LogIndex: r.Position.Index, Hash: r.Hash[:], Code: uint32(r.Code), Outcome: r.Outcome,
	}
	if r.Kept {
		out.PreviousHash = r.PreviousHash[:]
	}
	if err := r.Code.Err(); err != nil {
		out.Error = err.Error()
	} else if r.Outcome != "" && r.Outcome != "done" {
		out.Error = r.Outcome
	} else {
		out.Changes = task.AuditTargetChanges(r.Target)
	}
	return out
}
