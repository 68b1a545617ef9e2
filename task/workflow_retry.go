package task

import "slices"

// This file keeps a failed workflow fit for a retry.
//
// A cancelled task has left memory, so no retry can restore it. While a required parent is a dead
// letter, a step therefore becomes a dead letter too, even with ParentFailureCancel. If the parent
// later leaves memory in a way that would have cancelled the waiting step, cancelDeadSteps cancels
// the dead letter instead.
//
// A compensating step requires the failure of one task and the success of another, whose work it
// undoes. A refund needs a failed shipment and a completed charge. While the refund is under way,
// and once it has completed, the retry guard refuses the shipment. A step that requires only
// failures, such as an alert, undoes nothing and prevents no retry.

// awaitsRetryOf reports whether a step keeps its chance to run after a parent has failed, because
// that parent has been neither cancelled nor deleted.
func (m *Machine) awaitsRetryOf(step *cold, parent ID) bool {
	if step.workflow == 0 || m.level < levelRetriedSteps {
		return false
	}
	kept := m.parents.byID[parent]
	return !kept.ended || kept.state == Completed // it may have been retried since
}

// mayHaveDeadSteps returns the workflow of a task, if the task has children and the workflow has
// dead letters. Otherwise it returns nil.
func (t *workflowTable) mayHaveDeadSteps(m *Machine, parent ID) *workflow {
	if m.level < levelRetriedSteps || m.parents.byID[parent] == nil {
		return nil
	}
	if w := t.containing(parent); w != nil && w.counts.DeadLetter > 0 {
		return w
	}
	return nil
}

// cancelDeadSteps applies the end of a parent that has left memory to the steps of its workflow
// that are dead letters for a failed dependency. It returns false if the budget is used up first.
func (t *workflowTable) cancelDeadSteps(m *Machine, ended cascade) (complete bool) {
	w := t.mayHaveDeadSteps(m, ended.parent)
	if w == nil || m.index.Get(ended.parent) != 0 {
		return true
	}

	unseen := m.parents.byID[ended.parent].children
	for id := ended.parent + 1; id < w.endID() && unseen > 0; id++ {
		slot := m.index.Get(id)
		if slot == 0 {
			continue
		}
		rec := m.tasks.At(slot)
		if rec.state != DeadLetter || m.tasks.extra(rec).reason != ReasonDependency {
			continue
		}
		step := m.coldOf(rec)
		isParent := func(edge Edge) bool { return edge.Parent == ended.parent }
		if step.workflow == 0 || !slices.ContainsFunc(step.parents, isParent) {
			continue
		}
		unseen--

		why := m.cancellationBy(ended, &step)
		if why == NoReason {
			continue
		}
		if m.budget == 0 {
			return false
		}
		m.budget--
		if swept := m.sweep(slot, rec); !swept {
			m.toFinished(slot, rec, Cancelled, why, nil)
		}
	}
	return true
}

// compensates returns the tasks whose failures a step compensates.
func (c *cold) compensates() (failed []ID) {
	undoes := false
	for _, edge := range c.parents {
		undoes = undoes || edge.When == OnSuccess
		if edge.When == OnFailure {
			failed = append(failed, edge.Parent)
		}
	}
	if !undoes {
		return nil
	}
	return failed
}

// noteCompensation records the members whose failures a completed step has compensated.
func (w *workflow) noteCompensation(step *cold) {
	for _, id := range step.compensates() {
		if id >= w.id {
			insertID(&w.compensated, id)
		}
	}
}

// isCompensated reports whether a step of the task's workflow has compensated its failure, or is
// about to.
func (t *workflowTable) isCompensated(m *Machine, id ID) bool {
	w := t.containing(id)
	if w == nil {
		return false
	}
	if slices.Contains(w.compensated, id) {
		return true
	}
	if m.parents.byID[id] == nil || w.counts.Unfinished() == 0 {
		return false
	}

	for member := id + 1; member < w.endID(); member++ {
		slot := m.unendedSlot(member)
		if slot == 0 {
			continue
		}
		step := m.coldOf(m.tasks.At(slot))
		if step.workflow != 0 && slices.Contains(step.compensates(), id) {
			return true
		}
	}
	return false
}
