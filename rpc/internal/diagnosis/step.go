package diagnosis

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// suspended describes the journal entries that a suspended task waits for.
func (e explainer) suspended(t *task.Task) *pb.Reason {
	const limit = 5
	entries, total, first := e.View.Awaited(t.ID, limit)
	var texts []string
	for i := range entries {
		texts = append(texts, e.awaited(&entries[i]))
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
		for _, name := range e.View.UnexpectedSignals(t.ID, limit) {
			text += fmt.Sprintf("; it has received signal %q, which it is not waiting for", name)
		}
	}
	return &pb.Reason{Code: t.Reason.String(), Message: text, Until: message.Timestamp(t.RunAt)}
}

// withFailingStep adds a step that is being retried to the reasons of a task's state. It leads if
// the task only sleeps. If that sleep is the step's backoff, the two are one reason, which keeps
// the code of the state.
func (e explainer) withFailingStep(t *task.Task, reasons []*pb.Reason) []*pb.Reason {
	failure, ok := t.FailingStep()
	if !ok {
		return reasons
	}
	text := fmt.Sprintf("is retrying step %q, which has failed %s, most recently at %s", failure.Step, times(int(failure.StepAttempt)), clock(failure.At))
	var lastError string
	if failure.Message != "" {
		lastError = "; the last error was: " + filter.ErrorSummary(failure.Message)
	}
	failing := &pb.Reason{Code: "step_failing", Message: text + lastError}
	if t.Reason != task.ReasonSleeping {
		return append(reasons, failing)
	}
	if awaited, total, _ := e.View.Awaited(t.ID, 1); total != 1 || !awaited[0].BackoffOf(failure.Step) {
		return append([]*pb.Reason{failing}, reasons...)
	}
	next := "its next attempt is at " + clock(t.RunAt)
	if givesUpFirst(t) {
		next = "it " + givesUpInBackoff
	}
	text += "; " + next + lastError
	return []*pb.Reason{{Code: t.Reason.String(), Message: text, Until: message.Timestamp(t.RunAt)}}
}

// finalStepFailure continues the explanation of a dead letter with the last step that failed for
// good after retries. The journal does not count a step's last attempt, so the count comes from the
// errors of steps that directly precede the task's last error.
func (e explainer) finalStepFailure(t *task.Task) string {
	for i := len(t.Errors) - 2; i >= 0 && t.Errors[i].Step != ""; i-- {
		failure := &t.Errors[i]
		if entry, _ := e.View.NamedEntry(t.ID, task.EntryStep, failure.Step); entry.State == task.EntryFailed && entry.Attempt == 0 {
			return fmt.Sprintf("; step %q failed %s", failure.Step, times(int(failure.StepAttempt)+1))
		}
	}
	return ""
}

func (e explainer) awaited(entry *task.JournalEntry) string {
	switch {
	case entry.Kind == task.EntryChild && entry.Deadline != 0:
		return fmt.Sprintf("child %q (task %s, which fails unless it is imported by %s)", entry.Name, entry.Child, clock(entry.Deadline))
	case entry.Kind == task.EntryChild:
		return fmt.Sprintf("child %q (task %s, which is %s)", entry.Name, entry.Child, e.View.LiveState(entry.Child))
	case entry.Kind == task.EntrySleep:
		return fmt.Sprintf("sleep %q to end at %s", entry.Name, clock(entry.Deadline))
	case entry.Mailbox != "" && entry.Deadline != 0:
		return fmt.Sprintf("a message in mailbox %q until %s", entry.Mailbox, clock(entry.Deadline))
	case entry.Mailbox != "":
		return fmt.Sprintf("a message in mailbox %q", entry.Mailbox)
	case entry.Deadline != 0:
		return fmt.Sprintf("signal %q until %s", entry.Name, clock(entry.Deadline))
	}
	return fmt.Sprintf("signal %q", entry.Name)
}

// standingFailures continues the explanation of a failed task with the failures that a retry
// replays, and the repairs, safest first.
func (e explainer) standingFailures(t *task.Task) string {
	const limit = 3
	failures, total := e.View.StandingFailures(t.ID, limit)
	if total == 0 {
		return ""
	}
	var text strings.Builder
	for i := range failures {
		text.WriteString("; " + standing(&failures[i]))
	}
	if total > limit {
		fmt.Fprintf(&text, "; 'rowlock task steps %s' shows %s", t.ID, CountOf(total-limit, "earlier failure"))
	}
	flag := "--only-step"
	if e.View.FeatureLevel() < task.LevelStepRules {
		flag = "--from-step"
	}
	return fmt.Sprintf("%[1]s: use 'rowlock task retry %[2]s' to finish any work that is left, such as a compensation, or enqueue a new "+
		"task to start over; the work after the failure stays in effect, so use 'rowlock task retry %[2]s %[3]s %[4]q' only if that work "+
		"undid no earlier step", text.String(), t.ID, flag, failures[0].Name)
}

// stepRepair continues the explanation of a dead letter with the repairs of a reopened step, such
// as one whose value could not be stored.
func (e explainer) stepRepair(t *task.Task) string {
	for _, entry := range e.View.RetryProspects(t.ID, t.FinishedAt) {
		if entry.Reopened && entry.Run {
			return fmt.Sprintf("; a retry runs step %[2]q again, and 'rowlock task complete-step %[1]s %[2]q --result VALUE' "+
				"continues without running it", t.ID, entry.Name)
		}
	}
	return ""
}

// childRepair continues the explanation of a dead letter with what a retry does about a child.
func (e explainer) childRepair(t *task.Task) (text string) {
	for _, entry := range e.View.RetryProspects(t.ID, t.FinishedAt) {
		switch {
		case entry.Kind != task.EntryChild:
		case entry.State == task.EntryDone:
			text = fmt.Sprintf("; child %q has completed since, and 'rowlock task retry %s' continues with its result", entry.Name, t.ID)
		case e.View.LiveState(entry.Child) == task.DeadLetter:
			return fmt.Sprintf("; 'rowlock task retry %s' also retries child %q (task %s)", t.ID, entry.Name, entry.Child)
		}
	}
	return text
}

// retryWarnings returns the reasons why a retry may not do what an operator expects. The CLI prints
// them when it retries a task.
func (e explainer) retryWarnings(t *task.Task) (out []*pb.Reason) {
	dead := t.State == task.DeadLetter
	if dead && t.Reason == task.ReasonFailed && len(e.View.RetryProspects(t.ID, t.FinishedAt)) == 0 {
		if f, _ := e.View.StandingFailures(t.ID, 1); len(f) > 0 && f[0].Next.Kind != task.NoEntry {
			out = append(out, &pb.Reason{Code: "failure_stands", Message: fmt.Sprintf(
				"is likely to fail again after a plain retry, which does not repeat %q", f[0].Name)})
		}
	}
	if t.UniqueKey == "" || !dead && t.Reason != task.ReasonWaitingForSignal {
		return out
	}
	holder := e.View.KeyHolder(cmp.Or(t.OriginQueue, t.Queue), t.UniqueKey)
	if state := e.View.LiveState(holder); holder == t.ID || state == task.None || state == task.DeadLetter {
		return out
	}
	text := fmt.Sprintf("has lost its unique key %q to task %s, which gets all new messages for that key", t.UniqueKey, holder)
	if dead {
		text += "; after a retry, both tasks run"
	}
	if t.Unreceived > 0 {
		text += fmt.Sprintf("; this task keeps its %s", CountOf(t.Unreceived, "unreceived message"))
	}
	return append(out, &pb.Reason{Code: "unique_key_lost", Message: text})
}

// interruption continues the explanation of a cancelled task with the entries at which its handler
// was told.
func interruption(t *task.Task) string {
	entries := t.Interrupted()
	if len(entries) == 0 {
		return ""
	}
	text := fmt.Sprintf("; its handler got the cancellation in place of %s %q", pb.JournalEntry_Kind(entries[0].Kind), entries[0].Name)
	if len(entries) > 1 {
		text += fmt.Sprintf(" and %d more (see 'rowlock task steps %s')", len(entries)-1, t.ID)
	}
	return text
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

// stepNotes returns the reasons that a task's graceful cancellation, mailboxes and missed steps add
// in any state.
func stepNotes(t *task.Task) (out []*pb.Reason) {
	if c := t.Cancellation; c.Reason != task.NoReason && !t.State.Finished() {
		text := "is being cancelled, and its handler will be told at a step or wait outside a shield or a compensation"
		if c.Delivered != 0 {
			text = "is being cancelled, and its handler has not finished compensating"
		}
		if c.At != 0 && t.State != task.DeadLetter {
			text += "; it is cancelled at " + clock(c.At) + " at the latest"
		}
		out = append(out, &pb.Reason{Code: "cancelling", Message: text, Until: message.Timestamp(c.At)})
	}
	if t.CompensationUnfinished() {
		out = append(out, &pb.Reason{Code: "compensation_unfinished", Message: fmt.Sprintf(
			"has an unfinished compensation: 'rowlock task retry %s' continues it", t.ID)})
	}
	if t.Unreceived > 0 {
		out = append(out, &pb.Reason{Code: "unreceived", Message: fmt.Sprintf(
			"has %s that its handler has not received: see 'rowlock task steps %s'", CountOf(t.Unreceived, "message"), t.ID)})
	}
	if len(t.MissedSteps) > 0 {
		names := make([]string, len(t.MissedSteps))
		for i, name := range t.MissedSteps {
			names[i] = strconv.Quote(name)
		}
		out = append(out, &pb.Reason{Code: "missed_steps", Message: fmt.Sprintf(
			"has recorded steps that its handler did not reach when it last suspended or completed: %s; "+
				"if a deploy renamed a step, it runs again under its new name", strings.Join(names, ", "))})
	}
	return out
}
