package task

// A child reports only to a live parent. The following methods derive the entry of a child whose parent had finished, or had not been
// imported yet, from the child itself.

// IsPendingChild reports whether the entry is a child whose outcome is not recorded.
func (e *JournalEntry) IsPendingChild() bool {
	return e.Kind == EntryChild && e.State == EntryPending && e.Child != 0
}

// IsChildOf reports whether a task was spawned by another, which an import may have given a new ID.
func (t *Task) IsChildOf(parent ID) bool { return t.SpawnedBy != 0 && t.SpawnedBy.MayBe(parent) }

// Follow gives a pending entry the outcome of its child, if it has one. A result of more than maxBytes is omitted, and an error is
// truncated.
func (e *JournalEntry) Follow(child *Task, maxBytes int) {
	e.Deadline = 0
	switch child.State {
	case Completed:
		e.end(EntryDone, child.FinishedAt, child.Result)
		if len(e.Value) > maxBytes {
			e.Value, e.Omitted = nil, true
		}
	case Cancelled:
		e.end(EntryCancelled, child.FinishedAt, nil)
	case DeadLetter:
		e.end(EntryFailed, child.FinishedAt, []byte(cut(deathText(child.Reason, child.Errors), maxBytes)))
	}
}

// Lose ends a pending entry whose child is not known any more.
func (e *JournalEntry) Lose(at Time) { e.end(EntryFailed, at, []byte(lostChild)) }

// FollowInHistory updates a pending child in the journal of a finished task. child is the task with the entry's ID, or the zero value.
func (e *JournalEntry) FollowInHistory(parent, child *Task) {
	switch {
	case child.IsChildOf(parent.ID):
		e.Follow(child, maxInlineValue)
	case parent.State == Cancelled:
		e.end(EntryCancelled, parent.FinishedAt, nil)
	default:
		e.Lose(parent.FinishedAt)
	}
}

// EndWith ends a pending sleep or wait in the journal of a finished task.
func (e *JournalEntry) EndWith(t *Task) {
	switch {
	case e.State != EntryPending || e.Kind == EntryChild:
	case e.Deadline == 0 || e.Deadline > t.FinishedAt:
		e.State, e.FinishedAt = EntryCancelled, t.FinishedAt
	case e.Kind == EntrySleep:
		e.State, e.FinishedAt = EntryDone, e.Deadline
	default:
		e.State, e.FinishedAt = EntryTimedOut, e.Deadline
	}
}

func (e *JournalEntry) end(state EntryState, at Time, value []byte) {
	e.State, e.FinishedAt, e.Deadline, e.Value, e.ValueLen = state, at, 0, value, uint32(len(value))
}
