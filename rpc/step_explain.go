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
	case e.Mailbox != "" && e.Deadline != 0:
		return fmt.Sprintf("a message in mailbox %q until %s", e.Mailbox, clock(e.Deadline))
	case e.Mailbox != "":
		return fmt.Sprintf("a message in mailbox %q", e.Mailbox)
	case e.Deadline != 0:
		return fmt.Sprintf("signal %q until %s", e.Name, clock(e.Deadline))
	}
	return fmt.Sprintf("signal %q", e.Name)
}

// standingFailures continues the explanation of a failed task with the failures that a retry replays, and the narrowest repair.
func (v explainer) standingFailures(t *task.Task) string {
	const limit = 3
	failures, total := v.StandingFailures(t.ID, limit)
	if total == 0 {
		return ""
	}
	var text strings.Builder
	for i := range failures {
		text.WriteString("; " + standing(&failures[i]))
	}
	if total > limit {
		fmt.Fprintf(&text, "; 'rowlock task steps %s' shows %s", t.ID, countOf(total-limit, "earlier failure"))
	}
	flag := "--only-step"
	if v.FeatureLevel() < task.LevelStepRules {
		flag = "--from-step"
	}
	return fmt.Sprintf("%s: to run it again, use 'rowlock task retry %s %s %q'", text.String(), t.ID, flag, failures[0].Name)
}

// standing says why a retry replays a failure.
func standing(f *task.StandingFailure) string {
	what := fmt.Sprintf("the failure of %q", f.Name)
	if f.State == task.EntryTimedOut {
		what = fmt.Sprintf("the timeout of %q", f.Name)
	}
	switch {
	case f.Undecided:
		return fmt.Sprintf("a retry replays %s only if the handler does not reach the later entries without it", what)
	case f.Next.Kind == task.NoEntry:
		return fmt.Sprintf("a retry replays %s, because the handler may have started work that depends on it", what)
	}
	return fmt.Sprintf("a retry replays %s, because the handler continued with %q", what, f.Next.Name)
}

// stepNotes returns the reasons that a task's graceful cancellation and mailboxes add in any state.
func stepNotes(t *task.Task) (out []*pb.Reason) {
	if c := t.Cancellation; c.Reason != task.NoReason && !t.State.Finished() {
		text := "is being cancelled, and its handler will be told at its next step or wait"
		if c.Delivered != 0 {
			text = "is being cancelled, and its handler has not finished compensating"
		}
		if c.At != 0 && t.State != task.DeadLetter {
			text += "; it is cancelled at " + clock(c.At) + " at the latest"
		}
		out = append(out, &pb.Reason{Code: "cancelling", Message: text, Until: message.Timestamp(c.At)})
	}
	if t.Unreceived > 0 {
		out = append(out, &pb.Reason{Code: "unreceived", Message: fmt.Sprintf(
			"has %s that its handler has not received: see 'rowlock task steps %s'", countOf(t.Unreceived, "message"), t.ID)})
	}
	return out
}
