package diagnosis

import (
	"cmp"
	"fmt"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// heldCode is the reason code for a task that waits for a hold to end.
const heldCode = "held"

// holdReasons returns a reason if a hold covers a task, or covers the task with the same ordered
// key that must run before it.
func (e explainer) holdReasons(t *task.Task) []*Reason {
	subject := "is held"
	h, held := e.View.HoldOn(t.ID)
	if !held {
		limits := e.View.Hold(t.ID)
		ahead := cmp.Or(limits.Singleton, limits.Earlier)
		h, held = e.View.HoldOn(ahead)
		subject = fmt.Sprintf("is waiting for task %s, which has the same ordered singleton key and is held", ahead)
	}
	if !held {
		return nil
	}
	end := "the hold is lifted"
	if h.Until != 0 {
		end = timeText(h.Until)
	}
	text := fmt.Sprintf("%s until %s, because %s held %s at %s", subject, end, authorText(&h), targetText(h.Target, t.Queue), timeText(h.SetAt))
	if h.Task != 0 {
		h.Reason = e.quote(t.Queue, h.Reason)
	}
	if h.Reason != "" {
		text += fmt.Sprintf(" with the reason %q", h.Reason)
	}
	return []*Reason{{Code: heldCode, Message: text, Until: message.Timestamp(h.Until)}}
}

func authorText(h *task.ActiveHold) string {
	if h.Task != 0 {
		return fmt.Sprintf("the handler of task %s on worker %s", h.Task, h.SetBy)
	}
	return cmp.Or(h.SetBy, "an operator")
}

func targetText(t task.HoldTarget, queue string) string {
	what := "fair key"
	if t.Scope == task.HoldKind {
		what = "kind"
	}
	switch {
	case t.Scope == task.HoldQueue:
		return "all tasks of queue " + queue
	case t.Name == "":
		return "the tasks without a " + what
	}
	return fmt.Sprintf("the %s %q", what, t.Name)
}
