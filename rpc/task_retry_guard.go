package rpc

import (
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// retryGuard holds the options with which a request limits the tasks that it retries.
type retryGuard struct {
	keepDependencies bool
	unfinishedOnly   bool
}

// checkCopy returns an error if the request may not enqueue a copy of the finished task t. A
// finished task never changes, so the check cannot be outdated when the copy is applied.
func (g retryGuard) checkCopy(t *task.Task) error {
	switch {
	case g.unfinishedOnly:
		return errAlreadyFinished(t)
	case g.keepDependencies && t.Reason == task.ReasonDependency: // the copy would have no dependencies
		return errDependencyFailed(t.ID, t.State)
	}
	return nil
}

func errAlreadyFinished(t *task.Task) error {
	return &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State, Text: "it has already finished, so it was not run again"}
}

func errDependencyFailed(id task.ID, state task.State) error {
	const text = "it was not retried, because a task that it depends on did not complete, " +
		"or one whose failure it handles did"
	return &fault.Task{ID: id, Code: task.DependencyFailed, State: state, Text: text}
}
