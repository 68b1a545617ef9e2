package render

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// AuditRecord is one audited action, in the form used for output and in audit files.
type AuditRecord struct {
	Sequence uint64    `json:"sequence"`
	At       time.Time `json:"at"`
	Who      string    `json:"who"`
	From     string    `json:"from"`
	Action   string    `json:"action"`
	Target   string    `json:"target"`
	Changes  []string  `json:"changes,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Error    string    `json:"error,omitempty"`
	Changed  uint32    `json:"changed"`
	LogIndex uint64    `json:"log_index"`
	Code     uint32    `json:"code,omitempty"`
	Outcome  string    `json:"outcome,omitempty"`
	Hash     string    `json:"hash"`
	// PreviousHash is set only on a record that was kept when the records around it were evicted.
	PreviousHash string `json:"previous_hash,omitempty"`
}

// NewAuditRecords converts a page of audit records.
func NewAuditRecords(list []*rowlockv1.AuditRecord) []AuditRecord { return all[AuditRecord](list) }

// Recorded converts the record back to the form that the cluster hashed, so that it can be verified.
func (r *AuditRecord) Recorded() (task.AuditRecord, error) {
	out := task.AuditRecord{
		Sequence: r.Sequence, Position: task.EndOf(r.LogIndex), Time: r.At.UnixMicro(), Code: task.Code(r.Code), Changed: r.Changed,
		AuditNote: task.AuditNote{Who: r.Who, From: r.From, Action: r.Action, Target: r.Target, Reason: r.Reason, Outcome: r.Outcome},
	}
	hash, err := hex.DecodeString(r.Hash)
	if err != nil || copy(out.Hash[:], hash) != len(out.Hash) {
		return out, fmt.Errorf("record %d has no hash: only an admin's export can be verified", r.Sequence)
	}
	previous, err := hex.DecodeString(r.PreviousHash)
	out.Kept = r.PreviousHash != ""
	if out.Kept && (err != nil || copy(out.PreviousHash[:], previous) != len(out.PreviousHash)) {
		return out, fmt.Errorf("record %d has an invalid previous_hash", r.Sequence)
	}
	return out, nil
}

// shownCount returns Changed if it counts tasks, or shows that a command changed nothing.
func (r *AuditRecord) shownCount() string {
	changedNothing := r.Changed == 0 && r.Outcome == ""
	if message.AuditAction(r.Action).CountsTasks() || changedNothing {
		return strconv.FormatUint(uint64(r.Changed), 10)
	}
	return "-"
}

// Audit adds a row for each audit record.
func Audit(table *Table, list []AuditRecord) {
	table.Head("at", "who", "from", "action", "target", "changed", "reason", "error", "changes")
	for _, r := range list {
		who := r.Who
		if who == "" {
			who = "-"
		}
		table.Row(r.At.Format(time.RFC3339), who, r.From, r.Action, task.AuditTargetText(r.Target), r.shownCount(), r.Reason, r.Error,
			strings.Join(r.Changes, "; "))
	}
}
