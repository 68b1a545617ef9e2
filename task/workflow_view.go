package task

import (
	"cmp"
	"slices"
)

// IsCompensated reports whether a step of the task's workflow has compensated its failure, or is
// about to.
func (v View) IsCompensated(id ID) bool { return v.m.workflows.isCompensated(v.m, id) }

// Workflow is a copy of a workflow's record.
type Workflow struct {
	ID         ID // the ID of its first task; the others follow consecutively
	Name       string
	Tasks      uint32
	CreatedAt  Time
	EndedAt    Time // when its last task was completed, cancelled or deleted, or 0
	Counts     Counts
	State      State // Running, DeadLetter, Cancelled or Completed
	Cancelled  bool  // the workflow or one of its tasks was cancelled, and not for a dependency
	Cancelling bool  // the cancellation is in progress
}

func (w *workflow) view() Workflow {
	return Workflow{
		ID: w.id, Name: w.name, Tasks: w.members, CreatedAt: w.created, EndedAt: w.ended, Counts: w.counts,
		State: w.state(), Cancelled: w.cancelled, Cancelling: w.cursor != 0,
	}
}

// Workflow returns a workflow by its ID.
func (v View) Workflow(id ID) (Workflow, bool) {
	w := v.m.workflows.byID[id]
	if w == nil {
		return Workflow{}, false
	}
	return w.view(), true
}

// WorkflowQueues returns the sorted names of the queues in which a workflow's tasks were created.
// It returns nil for an unknown workflow and for one that was created before feature level 5.
func (v View) WorkflowQueues(id ID) []string {
	if w := v.m.workflows.byID[id]; w != nil {
		return slices.Clone(w.queues)
	}
	return nil
}

// Workflows returns up to limit workflows with IDs less than below, newest first. If below is 0, it
// starts at the newest.
func (v View) Workflows(below ID, limit int) []Workflow {
	order := v.m.workflows.order
	i := len(order)
	if below != 0 {
		i, _ = slices.BinarySearchFunc(order, below, cmp.Compare[ID])
	}
	var out []Workflow
	for i--; i >= 0 && len(out) < limit; i-- {
		if w := v.m.workflows.byID[order[i]]; w != nil {
			out = append(out, w.view())
		}
	}
	return out
}

func (t *workflowTable) usage(m *Machine) []Usage {
	oldest := t.finished.oldest().since
	return []Usage{
		evictingLimit("finished_workflows", len(t.finished.heap), m.bounds.finished, oldest),
		evictingLimit("finished_workflow_bytes", t.finished.bytes, m.bounds.finishedBytes, oldest),
	}
}
