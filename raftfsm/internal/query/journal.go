package query

import (
	"math"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// A task's journal has numbered entries for its steps, children and checkpoints, so that a later
// attempt can continue where an earlier one stopped. A checkpoint here is a named value that the
// task has saved, not a write of the state file. This file reads journals for clients.
//
// The entries of a live task are in memory, but their values may be only in the state file. The
// journal of a finished task is part of its record in the history. That record does not change, so
// the outcome of a child that was still pending is looked up when the journal is read.

// maxChildReads limits the children that are looked up for one page of a finished task's journal,
// because an open View blocks the application of log entries. Each child counts as one read, plus
// one for every childReadBytes of its payload and result.
const (
	maxChildReads  = 1000
	childReadBytes = 16 << 10
)

// ReadJournal returns the journal entries of a live or finished task with numbers above after, as
// many as fit in budget bytes. If values is false, it reads only error texts from the disk.
func (v *View) ReadJournal(
	id task.ID, after uint32, budget int, values bool,
) (task.JournalPage, error) {
	page, live := v.Journal(id, after, budget)
	if !live {
		finished, _, err := v.Task(id)
		if err != nil {
			return task.JournalPage{}, err
		}
		return v.FinishedJournal(&finished, after, budget, values)
	}

	if !values {
		omitValues(page.Entries)
	}
	return page, v.JournalValues(id, page.Entries)
}

// FinishedJournal is ReadJournal for a task from the history. Children that outlived the task are
// shown in their current state.
func (v *View) FinishedJournal(
	finished *task.Task, after uint32, budget int, values bool,
) (task.JournalPage, error) {
	page := finished.ReadJournal(after, budget)
	fitting, err := v.settleEntries(finished, page.Entries, budget)
	if err != nil {
		return task.JournalPage{}, err
	}
	if fitting < len(page.Entries) {
		page.Entries = page.Entries[:fitting]
		page.More = true
	}

	if !values {
		omitValues(page.Entries)
	}
	return page, nil
}

// settleEntries updates the entries that were still pending when their task finished. It returns
// how many entries fit in budget bytes and maxChildReads.
func (v *View) settleEntries(
	finished *task.Task, entries []task.JournalEntry, budget int,
) (fitting int, err error) {
	reads := 0
	for i := range entries {
		entry := &entries[i]
		entry.EndWith(finished)

		if entry.IsPendingChild() {
			if reads >= maxChildReads {
				return i, nil
			}
			child, err := v.PeekTask(entry.Child)
			if err != nil {
				return 0, err
			}
			entry.FollowInHistory(finished, &child)
			reads += 1 + (len(child.Payload)+len(child.Result))/childReadBytes
		}

		budget -= entry.Size() // adding a child's outcome makes the entry larger
		if budget < 0 {
			return i, nil
		}
	}
	return len(entries), nil
}

// SavedCheckpoint returns a checkpoint of a live or finished task if its entry has a number above
// after, and otherwise nil.
func (v *View) SavedCheckpoint(id task.ID, name string, after uint32) (*task.JournalEntry, error) {
	if entry, live := v.NamedEntry(id, task.EntryCheckpoint, name); live {
		if entry.Number <= after {
			return nil, nil
		}
		found := []task.JournalEntry{entry} // JournalValues fills in the value in place
		return &found[0], v.JournalValues(id, found)
	}

	finished, _, err := v.Task(id)
	entries := finished.ReadJournal(after, math.MaxInt).Entries
	i := slices.IndexFunc(entries, func(entry task.JournalEntry) bool {
		return entry.Kind == task.EntryCheckpoint && entry.Name == name
	})
	if i < 0 {
		return nil, err
	}
	return &entries[i], err
}

// omitValues removes the values from entries, except for the error texts of failed ones.
func omitValues(entries []task.JournalEntry) {
	for i := range entries {
		entry := &entries[i]
		if entry.State != task.EntryFailed && entry.ValueLen > 0 {
			entry.Value = nil
			entry.OnDisk = false // so that JournalValues does not read it
			entry.Omitted = true
		}
	}
}

// JournalValues fills in those values of entries that are stored only on disk.
func (v *View) JournalValues(id task.ID, entries []task.JournalEntry) error {
	if !slices.ContainsFunc(entries, func(e task.JournalEntry) bool { return e.OnDisk }) {
		return nil
	}
	disk, err := v.openDisk()
	if err != nil {
		return err
	}
	return disk.JournalValues(id, entries)
}
