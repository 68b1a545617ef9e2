package tasks

import (
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// maxParentResultBytes limits the results of finished parents that one command carries. Beyond it,
// a child receives its parent's state without the result.
const maxParentResultBytes = 64 << 10

// parentResolver looks up the outcomes of new tasks' parents in the history.
type parentResolver struct {
	*raftfsm.View
	resultBudget int // bytes of results that the command can still carry
}

func newParentResolver(v *raftfsm.View, budget int) *parentResolver {
	return &parentResolver{v, budget}
}

// resolve records in t the outcomes of its finished parents. It returns a refusal if a parent does
// not exist or can no longer complete.
func (k *parentResolver) resolve(t *task.NewTask) (refusal, err error) {
	t.ParentsDone = nil
	t.Ended = nil
	for i, id := range t.DependsOn {
		if refusal, err := k.parent(t, id, task.OnSuccess, "depends_on[%d]: no task %s", i); refusal != nil || err != nil {
			return refusal, err
		}
	}
	for i, e := range t.Edges {
		if e.Member != 0 {
			continue
		}
		if refusal, err := k.parent(t, e.Parent, e.When, "dependencies[%d].task_id: no task %s", i); refusal != nil || err != nil {
			return refusal, err
		}
	}
	return nil, nil
}

func (k *parentResolver) parent(t *task.NewTask, id task.ID, when task.EdgeWhen, missing string, i int) (refusal, err error) {
	parent, ok, err := k.Task(id)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return fault.NotFound(missing, i, id), nil
	case parent.State == task.Cancelled && when == task.OnSuccess:
		return &fault.Task{ID: id, Code: task.DependencyFailed, State: parent.State}, nil
	case parent.State == task.Cancelled:
		t.Ended = append(t.Ended, task.ParentOutcome{ID: id, Ref: parent.Ref, State: parent.State})
	case parent.State == task.Completed:
		k.completed(t, &parent)
	}
	return nil, nil
}

// completed records a completed parent in t. It includes the result if the budget allows it.
func (k *parentResolver) completed(t *task.NewTask, parent *task.Task) {
	if len(parent.Result) == 0 && parent.Ref == "" {
		t.ParentsDone = append(t.ParentsDone, parent.ID)
		return
	}
	t.Ended = append(t.Ended, k.outcomeOf(parent))
}

// outcomeOf returns the outcome of a completed parent, with its result if the budget allows it.
func (k *parentResolver) outcomeOf(parent *task.Task) task.ParentOutcome {
	outcome := parent.Outcome()
	if len(outcome.Result) > k.resultBudget {
		outcome.Omit()
	}
	k.resultBudget -= len(outcome.Result)
	return outcome
}

// importedParent looks up a parent of the imported task t, and reports whether it exists. If the
// parent has finished or is missing, its outcome is added to t.Ended.
func (k *parentResolver) importedParent(t *task.NewTask, id task.ID) (there bool, err error) {
	parent, ok, err := k.Task(id)
	switch {
	case err != nil:
		return false, err
	case !ok:
		t.Ended = append(t.Ended, task.ParentOutcome{ID: id})
	case parent.State == task.Completed:
		t.Ended = append(t.Ended, k.outcomeOf(&parent))
	case parent.State == task.Cancelled:
		t.Ended = append(t.Ended, task.ParentOutcome{ID: id, Ref: parent.Ref, State: parent.State})
	}
	return ok, nil
}
