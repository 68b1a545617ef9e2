package tasks

import (
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// The retry guard keeps a retry from running a task twice, or before its dependencies are met.
// Every request that restarts or copies a task is subject to it:
//
//	RetryTasks, CorrectTasks, RetryFromStep   the request can override it
//	StartOperation, CompleteStep              no override
//
// Apply guards live tasks (task/dependency_retry.go). A finished task is repeated by a copy, which
// has no dependencies, so this file guards it before the copy is proposed, and
// retry_copy.go keeps a cancelled task from being copied twice.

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

// copies reports whether the request asks for a copy of a task in the given state.
func (g retryGuard) copies(state task.State) bool {
	return (state == task.Cancelled && g.copiesCancelled) || (state == task.Completed && g.copiesCompleted)
}

// retries reports whether the request also runs the task id, which is in the given state.
func (g retryGuard) retries(id task.ID, state task.State) bool {
	_, named := slices.BinarySearch(g.ids, id)
	return named && (state == task.DeadLetter || g.copies(state))
}

// checkCopy returns an error if the request may not enqueue a copy of the finished task t.
func (g retryGuard) checkCopy(v *raftfsm.View, t *task.Task) error {
	if !g.copies(t.State) {
		return errAlreadyFinished(t)
	}
	if !g.keepDependencies {
		return nil
	}

	met, err := g.dependenciesMet(v, t)
	if err == nil && !met {
		err = errUnmetDependency(t.ID, t.State)
	}
	return err
}

// dependenciesMet reports whether all parents of the finished task t have ended as it requires and,
// for a failure task, whether its original is a dead letter. A task that the request retries has
// not ended. A cancelled step must not have been compensated.
func (g retryGuard) dependenciesMet(v *raftfsm.View, t *task.Task) (bool, error) {
	if original := t.Failure; original != nil {
		state := v.LiveState(original.ID)
		if state != task.DeadLetter || g.retries(original.ID, state) {
			return false, nil
		}
	}
	if t.Workflow != 0 && t.State == task.Cancelled && v.IsCompensated(t.ID) {
		return false, nil
	}
	if len(t.Parents) == 0 { // an import drops the edges to the parents that it does not find
		return len(t.DependsOn) == 0 && t.Reason != task.ReasonDependency, nil
	}

	for _, edge := range t.Parents {
		parent, err := v.PeekTask(edge.Parent)
		if err != nil {
			return false, err
		}
		met := edge.When.MetBy(parent.State) && !g.retries(edge.Parent, parent.State)
		if parent.State == task.None {
			// The history no longer says how the parent ended. If t had stopped waiting for it, it
			// ended as required.
			met = edge.When == task.OnAny || !slices.Contains(t.DependsOn, edge.Parent)
		}
		if !met {
			return false, nil
		}
	}
	return true, nil
}

func errAlreadyFinished(t *task.Task) error {
	const text = "it has already finished, so it was not run again: " +
		"to run it again, retry it with unfinished_only=false (--unfinished-only=false)"
	return &fault.Task{ID: t.ID, Code: task.WrongState, State: t.State, Text: text}
}

func errUnmetDependency(id task.ID, state task.State) error {
	const text = "it was not retried, because a task that it depends on did not complete, " +
		"one whose failure it handles is no longer failed, or a step of its workflow has compensated its failure: " +
		"to run it anyway, retry it by ID with keep_dependencies=false (--keep-dependencies=false); " +
		"if you have done the work of a failed dependency by hand, cancel or delete that task first, or a bulk retry repeats it"
	return &fault.Task{ID: id, Code: task.DependencyFailed, State: state, Text: text}
}
