package rpc

import (
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// suspended describes the journal entries that a suspended task waits for.
func (v explainer) suspended(t *task.Task) *pb.Reason {
	const limit = 5
	entries, total, first := v.Awaited(t.ID, limit)
	var texts []string
	for i := range entries {
		texts = append(texts, v.awaited(&entries[i]))
	}
	if total > limit {
		texts = append(texts, fmt.Sprintf("and %d more", total-limit))
	}
	text := "is waiting for "
	switch {
	case first:
		text += "the first of: "
	case total > 1:
		text += "all of: "
	}
	text += strings.Join(texts, ", ")
	if t.Reason == task.ReasonWaitingForSignal { // the sender may have misspelled the name
		for _, name := range v.UnexpectedSignals(t.ID, limit) {
			text += fmt.Sprintf("; it has received signal %q, which it is not waiting for", name)
		}
	}
	return &pb.Reason{Code: t.Reason.String(), Message: text, Until: message.Timestamp(t.RunAt)}
}

func (v explainer) awaited(e *task.JournalEntry) string {
	switch {
	case e.Kind == task.EntryChild && e.Deadline != 0:
		return fmt.Sprintf("child %q (task %s, which fails unless it is imported by %s)", e.Name, e.Child, clock(e.Deadline))
	case e.Kind == task.EntryChild:
		return fmt.Sprintf("child %q (task %s, which is %s)", e.Name, e.Child, v.LiveState(e.Child))
	case e.Kind == task.EntrySleep:
		return fmt.Sprintf("sleep %q to end at %s", e.Name, clock(e.Deadline))
	case e.Deadline != 0:
		return fmt.Sprintf("signal %q until %s", e.Name, clock(e.Deadline))
	}
	return fmt.Sprintf("signal %q", e.Name)
}

// replayedFailures continues the explanation of a dead letter with the failures that a retry does not undo.
func (v explainer) replayedFailures(t *task.Task) string {
	names := v.ReplayedFailures(t.ID)
	if len(names) == 0 {
		return ""
	}
	const limit = 5
	var quoted []string
	for _, name := range names[:min(len(names), limit)] {
		quoted = append(quoted, fmt.Sprintf("%q", name))
	}
	if len(names) > limit {
		quoted = append(quoted, fmt.Sprintf("and %d more", len(names)-limit))
	}
	return fmt.Sprintf(
		"; a retry replays the failure of %s, because later steps were recorded: to run it again, use 'rowlock task retry %s --from-step %s'",
		strings.Join(quoted, ", "), t.ID, quoted[0])
}
