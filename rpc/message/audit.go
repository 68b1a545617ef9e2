package message

import (
	"strings"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// AuditNameSeparator separates the names in the stored target of an audit record.
const AuditNameSeparator = ", "

// AuditNames returns the names in the target of an audit record. There is at least one, which may be
// empty.
func AuditNames(target string) []string {
	return strings.Split(task.AuditTargetText(target), AuditNameSeparator)
}

// ViewAudit converts an audit record to its API message.
func ViewAudit(r *task.AuditRecord) *pb.AuditRecord {
	out := &pb.AuditRecord{
		Sequence: r.Sequence, At: Timestamp(r.Time), Who: r.Who, From: r.From, Action: r.Action, Target: r.Target, Reason: r.Reason,
		Changed: r.Changed, LogIndex: r.Position.Index, Hash: r.Hash[:], Code: uint32(r.Code), Outcome: r.Outcome,
	}
	if AuditAction(r.Action).CountsTasks() {
		out.ChangedTasks = new(uint64(r.Changed))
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
