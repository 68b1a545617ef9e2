package tasks

import (
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// The copy of a finished task gets the inputs of its original (task/copy.go). Apply cannot read the
// history, so this file looks up the outcomes of the parents. It checks no permission on them,
// because the copy receives only what the original did.

// addInputs gives the copy of the finished task t its original's tick and parents, if it had any.
func addInputs(v *raftfsm.View, t *task.Task, again *task.NewTask) error {
	if t.Schedule == "" && len(t.Parents) == 0 {
		return nil
	}
	inputs := &task.Inputs{Schedule: t.Schedule, NominalTime: t.NominalTime, WholeRun: isWholeRun(v, t)}

	bytesLeft := task.MaxParentResults // as in a lease
	for _, edge := range t.Parents {
		outcome, err := inputOf(v, t, edge)
		if err != nil {
			return err
		}
		if len(outcome.Result) > bytesLeft {
			outcome.Omit()
		}
		bytesLeft -= len(outcome.Result)
		inputs.Parents = append(inputs.Parents, outcome)
	}
	again.Inputs = inputs
	return nil
}

// isWholeRun reports whether a task was the whole run of a schedule's tick.
func isWholeRun(v *raftfsm.View, t *task.Task) bool {
	if t.Schedule == "" || t.Workflow != 0 || t.Batch != 0 {
		return false
	}
	return t.RetryOf == 0 || v.IsWholeRun(t.Schedule, t.ID) // a copy is in no group, even if its original was
}

// inputOf returns the outcome of one of the parents of the finished task t.
func inputOf(v *raftfsm.View, t *task.Task, edge task.Edge) (task.ParentOutcome, error) {
	parent, err := v.PeekTask(edge.Parent)
	outcome := task.ParentOutcome{ID: edge.Parent, Ref: parent.Ref}
	switch {
	case err != nil:
		return outcome, err
	case parent.State.Finished():
		return parent.Outcome(), nil
	}

	// The parent has left the history, or is live. The outcome of a live one counts only if it ends
	// before the copy is applied, and is then unknown too.
	outcome.Omitted = true
	hadCompleted := edge.When == task.OnSuccess && !slices.Contains(t.DependsOn, edge.Parent)
	if parent.State == task.None && hadCompleted {
		outcome.State = task.Completed
	}
	return outcome, nil
}
