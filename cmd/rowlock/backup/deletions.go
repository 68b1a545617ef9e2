package backup

import (
	"fmt"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// deletion is an audited request that removed or cancelled tasks. The latest state of a log archive
// includes the mistake that an operator wants to undo, so commands that use that state name its
// last deletions, and the index before each.
type deletion struct {
	At      time.Time `json:"at"`
	Who     string    `json:"who"`
	Action  string    `json:"action"`
	Target  string    `json:"target"`
	ToIndex uint64    `json:"to_index"` // selects the state just before the request
}

// shownDeletions limits the deletions that a command lists.
const shownDeletions = 3

// deletionsIn returns the deletions that a restore within the span can undo. The records and the
// result are newest first.
func deletionsIn(audit []task.AuditRecord, span logarchive.Span) (list []deletion) {
	for i := range audit {
		r := &audit[i]
		at := time.UnixMicro(r.Time).UTC()
		if r.Position.Index <= span.From.Index || r.Position.Index > span.To.Index {
			break // This record and all older ones precede the span, or were restored from another cluster.
		}
		if r.Changed > 0 && r.Code.Err() == nil && message.AuditAction(r.Action).RemovesTasks() {
			target := task.AuditTargetText(r.Target)
			list = append(list, deletion{At: at, Who: r.Who, Action: r.Action, Target: target, ToIndex: r.Position.Index - 1})
		}
	}
	return list
}

// concerns reports whether the deletion may have affected a queue. An empty name stands for any
// queue.
func (d deletion) concerns(queue string) bool {
	return queue == "" || !message.AuditAction(d.Action).RemovesFromOneQueue() || d.Target == queue
}

func (d deletion) String() string {
	const maxTarget = 60
	target := excerpt.MarkedRunes(cli.OneLine(d.Target), maxTarget)
	by := ""
	if d.Who != "" {
		by = " by " + d.Who
	}
	return fmt.Sprintf("%s (%s)%s at %s: for the state before it, add --to-index %d",
		d.Action, target, by, d.At.Format(time.RFC3339), d.ToIndex)
}

// describeDeletions returns a line for each of the newest deletions.
func describeDeletions(list []deletion) (lines []string) {
	for _, d := range list[:min(len(list), shownDeletions)] {
		lines = append(lines, d.String())
	}
	if more := len(list) - shownDeletions; more > 0 {
		lines = append(lines, render.Count(more, "earlier deletion")+": pass a log_index from 'rowlock audit list -o json', minus 1, as --to-index")
	}
	return lines
}
