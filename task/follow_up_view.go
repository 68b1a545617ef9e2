package task

import "iter"

// Addition is one part of a command that adds work, such as one of its tasks. The leader accepts the
// additions of running tasks beyond the memory budget, because those tasks cannot finish otherwise.
type Addition struct {
	// By is the lease of the running task that adds the part. It is zero for the work of a producer.
	By LeaseRef
	// Child means that the part is a child. A worker whose child is refused snoozes the task.
	Child bool

	task *NewTask // nil if the part cannot be refused alone
}

// Additions yields the parts of a command that adds work, except those that are already refused.
func (v View) Additions(cmd Command) iter.Seq[Addition] {
	m := v.m
	return func(yield func(Addition) bool) {
		switch c := Inner(cmd).(type) {
		case *Enqueue:
			for i := range c.Tasks {
				task := &c.Tasks[i]
				if !task.IsRefused() && !yield(Addition{By: m.adderOf(task), task: task}) {
					return
				}
			}
		case *EnqueueGraph:
			for i := range c.Tasks {
				if !yield(Addition{By: m.adderOf(&c.Tasks[i])}) {
					return
				}
			}
		case *WriteJournal: // its lease needs no check, because a write under an ended lease adds nothing
			for i := range c.Writes {
				write := &c.Writes[i]
				if write.Child != nil && !yield(Addition{By: LeaseRef{ID: write.ID, Token: write.Token}, Child: true}) {
					return
				}
			}
		case *CreateBatch:
			yield(Addition{By: m.ifHeld(c.follows)})
		case *Signal:
			if c.Start != nil {
				yield(Addition{By: m.adderOf(c.Start)})
			}
		default:
			yield(Addition{})
		}
	}
}

// Refuse changes the command so that it refuses only this part, with the result QuotaExceeded. It
// returns false if the command can only be refused as a whole.
func (a Addition) Refuse(refusal error) bool {
	if a.task == nil {
		return false
	}
	a.task.refuse(refusal)
	return true
}

// adderOf returns the lease of the running task whose follow-up a new task is, or the zero value.
//
// A running task that adds a task to its own batch has identified itself by its lease, so the new
// task is a follow-up even without a call of Follow.
func (m *Machine) adderOf(task *NewTask) LeaseRef {
	batch := m.batches.get(task.Batch)
	if batch != nil && batch.acceptsFrom(m, task.AddedBy) {
		return task.AddedBy
	}
	return m.ifHeld(task.follows)
}

// ifHeld returns a lease if its attempt is running, and otherwise the zero value.
func (m *Machine) ifHeld(lease LeaseRef) LeaseRef {
	if lease.ID == 0 {
		return LeaseRef{}
	}
	slot := m.index.Get(lease.ID)
	if slot == 0 || !m.heldUnder(m.tasks.At(slot), lease.Token) {
		return LeaseRef{}
	}
	return lease
}
