package diagnosis

import (
	"fmt"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/task"
)

// This file explains why a retry does not proceed: the retry guard refuses a dead letter because of
// its unique key, or the canary tasks of a bulk retry cannot start.

// KeyRefusalText says why the retry guard refuses a dead letter, and when another retry can succeed.
func KeyRefusalText(refusal task.KeyRefusal) string {
	switch {
	case refusal.Code == task.KeyOutdated:
		return "a later task has replaced or debounced it through its unique key, so its payload is outdated"
	case refusal.Holder == 0:
		return "another task held its unique key: retry it again"
	case refusal.HolderEnded:
		return fmt.Sprintf("the unique window of task %s holds its key until %s: unless it is a duplicate, retry it again after that",
			refusal.Holder, timeText(refusal.Until))
	case refusal.Until != 0:
		return fmt.Sprintf("task %s holds its unique key: unless it is a duplicate, retry it again after that task has ended, and not before %s",
			refusal.Holder, timeText(refusal.Until))
	}
	return fmt.Sprintf("task %s holds its unique key: unless it is a duplicate, retry it again after that task has ended", refusal.Holder)
}

// describeKeyRefusal continues the explanation of a dead letter that has lost its unique key.
func (e explainer) describeKeyRefusal(subject *task.Task) string {
	refusal := e.View.KeyRefusal(subject.ID)
	if refusal.Code == task.OK {
		return ""
	}
	return "; a retry skips it, because " + KeyRefusalText(refusal)
}

// CanaryDelay says why an operation's canary tasks have not started. It returns "" if all have.
// maySee and mayQuoteErrors report whether the text may describe a queue's tasks, and their errors.
func CanaryDelay(
	view *raftfsm.View, keeper *session.Keeper, op *task.Operation, maySee, mayQuoteErrors func(queue string) bool,
) string {
	unstarted := view.UnstartedTrials(op)
	if op.State != task.OperationWaiting || len(unstarted) == 0 {
		return ""
	}

	text := "the canary task has not started"
	if len(op.Canary) > 1 {
		text = fmt.Sprintf("%d of the %d canary tasks have not started", len(unstarted), len(op.Canary))
	}
	first, _ := view.Memory.Task(unstarted[0])
	if !maySee(first.Queue) {
		return text
	}
	reasons := Task(view, keeper, &first, mayQuoteErrors)
	return fmt.Sprintf("%s: task %s %s", text, first.ID, reasons[0].GetMessage())
}
