package tasks

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// The retry guard keeps a retry from running a task twice, before its dependencies are met, or after
// another task has taken its place. Every request that restarts or copies a task is subject to it:
//
//	RetryTasks, CorrectTasks, RetryFromStep   the request can override it
//	StartOperation, CompleteStep              no override
//
// Apply guards live tasks (task/dependency_retry.go). A finished task is repeated by a copy, which
// waits for no parent, so this file guards it before the copy is proposed, and retry_copy.go
// keeps a cancelled task from being copied twice.

// retryGuard is the guard for one request that names its tasks.
type retryGuard struct {
	ids []task.ID // the request's tasks, in ascending order

	keepDependencies bool
	copiesCancelled  bool
	copiesCompleted  bool
}

// newRetryGuard returns the guard for a request's tasks and options. A nil option is unset.
func newRetryGuard(ids []task.ID, keepDependencies, unfinishedOnly *bool) retryGuard {
	return retryGuard{
		ids:              slices.Sorted(slices.Values(ids)),
		keepDependencies: keepDependencies == nil || *keepDependencies,
		copiesCancelled:  unfinishedOnly == nil || !*unfinishedOnly,
		copiesCompleted:  unfinishedOnly != nil && !*unfinishedOnly,
	}
}

// copies reports whether the request asks for a copy of t. Another task does the work of one that was
// replaced, so that counts as completed.
func (g retryGuard) copies(v *raftfsm.View, t *task.Task) bool {
	if t.State == task.Completed || isReplaced(v, t) {
		return g.copiesCompleted
	}
	return t.State == task.Cancelled && g.copiesCancelled
}

// isReplaced reports whether a newer task or a backfill does the work of a cancelled task, whether or
// not that is why it was cancelled.
func isReplaced(v *raftfsm.View, t *task.Task) bool {
	return t.State == task.Cancelled && (t.Reason == task.ReasonReplaced || t.Outdated || v.WasBackfilled(t))
}

// names reports whether the request lists the task id.
func (g retryGuard) names(id task.ID) bool {
	_, named := slices.BinarySearch(g.ids, id)
	return named
}

// retries reports whether the request also runs t.
func (g retryGuard) retries(v *raftfsm.View, t *task.Task) bool {
	return g.names(t.ID) && (t.State == task.DeadLetter || g.copies(v, t))
}

// checkCopy returns an error if the request may not enqueue a copy of the finished task t.
func (g retryGuard) checkCopy(v *raftfsm.View, t *task.Task) error {
	if !g.copies(v, t) {
		return errAlreadyFinished(v, t)
	}
	if !g.keepDependencies {
		return nil
	}

	why, err := g.unmetDependency(v, t)
	if err == nil && why != "" {
		err = errUnmetDependency(t.ID, t.State, why)
	}
	return err
}

// unmetDependency says why a copy of the finished task t may not run. It returns "" if all parents of t
// have ended as it requires and, for a failure task, its original is a dead letter. A task that the
// request retries has not ended. A cancelled step must not have been compensated.
func (g retryGuard) unmetDependency(v *raftfsm.View, t *task.Task) (why string, _ error) {
	if original := t.Failure; original != nil {
		if v.LiveState(original.ID) != task.DeadLetter || g.names(original.ID) {
			return whyOriginal(original.ID), nil
		}
	}
	if t.Workflow != 0 && t.State == task.Cancelled && v.IsCompensated(t.ID) {
		return whyCompensated, nil
	}
	// An import drops the edges to the parents that it does not find.
	if len(t.Parents) == 0 && (len(t.DependsOn) > 0 || t.Reason == task.ReasonDependency) {
		return whyUnknownParent, nil
	}

	for _, edge := range t.Parents {
		parent, err := v.PeekTask(edge.Parent)
		if err != nil {
			return "", err
		}
		met := edge.When.MetBy(parent.State) && !g.retries(v, &parent)
		if parent.State == task.None {
			// The history no longer says how the parent ended. If t had stopped waiting for it, it
			// ended as required.
			met = edge.When == task.OnAny || !slices.Contains(t.DependsOn, edge.Parent)
		}
		if !met {
			return whyParent(edge), nil
		}
	}
	return "", nil
}

func errAlreadyFinished(v *raftfsm.View, t *task.Task) error {
	text := "it has already finished, so it was not run again: "
	if isReplaced(v, t) {
		text = "a newer task or a backfill has replaced it, so it was not run again: "
	}
	text += "to run it again, retry it with unfinished_only=false (--unfinished-only=false)"
	return &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State, Text: text}
}

// isGuarded reports whether a code for a retried dead letter is a refusal by the guard.
func isGuarded(code task.Code) bool {
	return code == task.DependencyFailed || code == task.UniqueTaken || code == task.KeyOutdated
}

// errGuarded explains why Apply has refused to retry a dead letter.
func errGuarded(n node.Inspector, item task.Item) error {
	if item.Code == task.DependencyFailed {
		var why string
		n.Inspect(func(state task.View) { why = whyRefused(state, item.ID) })
		return errUnmetDependency(item.ID, item.State, why)
	}

	// The result has no room for the key's holder, which may have ended since.
	var refusal task.KeyRefusal
	n.Inspect(func(state task.View) { refusal = state.KeyRefusal(item.ID) })
	if refusal.Code != item.Code {
		refusal = task.KeyRefusal{Code: item.Code}
	}
	text := "it was not retried, because " + diagnosis.KeyRefusalText(refusal) +
		"; to run it anyway, retry it by ID with keep_dependencies=false (--keep-dependencies=false)"
	return &fault.Task{ID: item.ID, Code: item.Code, State: item.State, Text: text}
}

// whyRefused says which dependency of a dead letter is unmet.
func whyRefused(state task.View, id task.ID) string {
	t, _ := state.Task(id)
	if t.Failure != nil && state.LiveState(t.Failure.ID) != task.DeadLetter {
		return whyOriginal(t.Failure.ID)
	}
	if t.Workflow != 0 && state.IsCompensated(id) {
		return whyCompensated
	}
	if edge, ok := state.UnmetParent(id); ok {
		return whyParent(edge)
	}
	return whyUnknownParent
}

const (
	whyCompensated   = "a step of its workflow has compensated its failure"
	whyUnknownParent = "a task that it depends on did not complete"
)

func whyOriginal(id task.ID) string {
	return fmt.Sprintf("task %s, whose failure it handles, is no longer failed", id)
}

func whyParent(edge task.Edge) string {
	if edge.When == task.OnSuccess {
		return fmt.Sprintf("task %s, which it depends on, did not complete", edge.Parent)
	}
	return fmt.Sprintf("task %s, which it depends on, has not ended as it requires", edge.Parent)
}

func errUnmetDependency(id task.ID, state task.State, why string) error {
	text := "it was not retried, because " + why + ": " +
		"to run it anyway, retry it by ID with keep_dependencies=false (--keep-dependencies=false); " +
		"if you have done the work of a failed dependency by hand, cancel or delete that task first, or a bulk retry repeats it"
	return &fault.Task{ID: id, Code: task.DependencyFailed, State: state, Text: text}
}
