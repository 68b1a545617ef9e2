package diagnosis

import (
	"slices"

	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/task"
)

// Reasons go to viewers and into notifications, and cannot be redacted afterwards. So text that a
// handler or an endpoint wrote enters a reason only if mayQuoteErrors allows it.

// quote returns text that was written for a task of a queue, or a placeholder.
func (e explainer) quote(queue, text string) string {
	return permit.Quote(text, e.mayQuoteErrors(queue))
}

// quotePause returns why a worker has paused, or a placeholder. The cause may be in any of its
// queues.
func (e explainer) quotePause(w *worker) string {
	session, open := e.View.Session(w.ID)
	forbidden := func(served task.QueueWeight) bool { return !e.mayQuoteErrors(served.Queue) }
	return permit.Quote(w.pause.Reason, open && !slices.ContainsFunc(session.Queues, forbidden))
}

// quotable returns a copy of a task without the text that may not be quoted.
func (e explainer) quotable(t *task.Task) *task.Task {
	subject := *t
	subject.Unreached.Reason = e.quote(t.Queue, t.Unreached.Reason)
	if !e.mayQuoteErrors(t.Queue) {
		subject.Errors = nil
	}
	return &subject
}
