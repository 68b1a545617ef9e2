package tasks

import (
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// assignID sets the ID that an imported task has, or will get, in this cluster. That is its
// original ID, unless an unrelated task has it or it is ahead of the clock. It sets t.Found to the
// state of the existing task with that ID, if any. It returns false if unrelated tasks have all the
// candidate IDs.
func assignID(v *raftfsm.View, t *task.ImportedTask) (bool, error) {
	own := t.ID
	free := task.ID(0)
	for n := 0; n <= task.Places; n++ {
		if n == 1 && free != 0 && !v.HasPlaces() {
			break
		}
		id := own.Place(n)
		there, ok, err := taskAt(v, id)
		switch {
		case err != nil:
			return false, err
		case ok && isSame(t, &there):
			t.ID = id
			t.Found = there.State
			return true, nil
		case ok && n == 0:
			t.Found = there.State
		case !ok && free == 0 && (n > 0 || !v.IsAhead(id)):
			free = id
		}
	}
	if free != 0 {
		t.ID = free
		t.Found = task.None
	}
	return free != 0, nil
}

// taskAt returns the task with the given ID. A live task is returned without its payload.
func taskAt(v *raftfsm.View, id task.ID) (task.Task, bool, error) {
	if v.LiveState(id) != task.None {
		t, ok := v.Memory.Task(id)
		return t, ok, nil
	}
	return v.Task(id)
}

// clockStep is the unit by which an enqueue time in this cluster's future is moved back. It is
// deliberately not a round number, so that the tasks of two schedules are not a multiple of it
// apart.
const clockStep task.Duration = 61_803_399

// isSame reports whether t is the same task as the existing one with its ID. It is if both were
// enqueued in the same microsecond, allowing for shiftToPast, or if t's enqueue time is unknown.
func isSame(t *task.ImportedTask, there *task.Task) bool {
	ahead := t.EnqueuedAt - there.EnqueuedAt
	return t.EnqueuedAt == 0 || (ahead >= 0 && ahead%clockStep == 0)
}

// shiftToPast subtracts a multiple of clockStep from t so that it is not after now. The state
// machine would replace a future time with now, and isSame could then no longer recognize the task.
func shiftToPast(t, now task.Time) task.Time {
	if t > now {
		t -= (t - now + clockStep - 1) / clockStep * clockStep
	}
	return t
}
