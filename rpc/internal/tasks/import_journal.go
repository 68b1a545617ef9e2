package tasks

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// prepareJournal translates the IDs of the task that spawned t, and of the children that may still
// report to t. A completed child keeps its ID, because its encrypted result is bound to it.
func (c *importCall) prepareJournal(k *parentResolver, t *task.ImportedTask, moved bool) (err error) {
	if t.SpawnedBy != 0 {
		if t.SpawnedBy, err = c.spawner(k, t, moved); err != nil {
			return err
		}
	}
	t.Steps = slices.Clone(t.Steps) // the next round starts from the original IDs
	for i := range t.Steps {
		e := &t.Steps[i]
		if e.Child == 0 || (e.State != task.EntryPending && e.State != task.EntryFailed) {
			continue
		}
		if _, known := c.enqueuedAt[e.Child]; !known { // it may be in another request
			c.enqueuedAt[e.Child] = e.StartedAt
		}
		if e.Child, err = c.localID(k, e.Child, moved); err != nil {
			return err
		}
		if e.IsPendingChild() {
			if err := c.prepareChild(k, t.ID, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// keepKeys makes a task that gets a new ID keep the idempotency keys of its original ID.
func keepKeys(t *task.ImportedTask, original task.ID) {
	var in task.Inheritance
	if t.Inherits != nil {
		in = *t.Inherits // the next round starts from the original
	}
	in.KeyPrefix = cmp.Or(in.KeyPrefix, original.String())
	t.Inherits = &in
}

// spawner returns the ID of t's parent in this cluster. A parent that an earlier request has
// imported is recognized by its entry for t.
func (c *importCall) spawner(k *parentResolver, t *task.ImportedTask, moved bool) (task.ID, error) {
	if _, known := c.enqueuedAt[t.SpawnedBy]; !known {
		for n := task.Places; n >= 0; n-- { // the original ID is last: it may belong to an unrelated task
			if id := t.SpawnedBy.Place(n); k.HasChild(id, t.ID) {
				return id, nil
			}
		}
	}
	return c.localID(k, t.SpawnedBy, moved)
}

// prepareChild records the outcome of a child that has finished before its parent arrives, and
// gives a missing child time to arrive.
func (c *importCall) prepareChild(k *parentResolver, parent task.ID, e *task.JournalEntry) error {
	e.Deadline = 0
	if k.LiveState(e.Child) != task.None {
		return nil
	}
	switch child, ok, err := k.Task(e.Child); {
	case err != nil:
		return err
	case !ok:
		e.Deadline = max(c.now, k.Now()) + task.ChildImportWait
	case child.IsChildOf(parent):
		e.Follow(&child, k.resultBudget) // workers read an omitted result from the history
		k.resultBudget -= len(e.Value)
	default:
		e.Lose(child.FinishedAt)
	}
	return nil
}
