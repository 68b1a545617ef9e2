package task

import "slices"

// ReplayedFailures returns the names of the failed steps and children of a live task that a retry
// may replay instead of running them again.
//
// Deprecated: Use StandingFailures.
func (m *Machine) ReplayedFailures(id ID) (names []string) {
	failures, _ := m.StandingFailures(id, MaxJournalEntries)
	for _, f := range slices.Backward(failures) {
		if f.State == EntryFailed {
			names = append(names, f.Name)
		}
	}
	return names
}

// RemovedBy returns the entries of a live task that a Rewind to a name would remove, by position
// and without values.
//
// Deprecated: Use RepeatedBy.
func (m *Machine) RemovedBy(id ID, name string) []JournalEntry {
	return m.RepeatedBy(&Rewind{ID: id, Name: name})
}

// RemovedBy is Machine.RemovedBy for a task from DecodeFinished.
//
// Deprecated: Use Rerun.
func (t *Task) RemovedBy(name string) []JournalEntry {
	plan, _ := t.Rerun(&Rewind{Name: name})
	return plan.Removed
}

// StepsBefore returns the initial journal for a new task that repeats the finished task t from the
// named entry. It returns false if there is no such entry.
//
// Deprecated: Use Rerun.
func (t *Task) StepsBefore(name string) (steps []JournalEntry, found bool) {
	plan, found := t.Rerun(&Rewind{Name: name})
	return plan.Steps, found && name != ""
}
