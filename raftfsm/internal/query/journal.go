package query

import (
	"math"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// maxChildReads limits the children that are looked up for one page of a finished task's journal,
// because a view blocks the application of entries. Each child counts as one read, plus one for
// every childReadBytes of its payload and result.
const maxChildReads, childReadBytes = 1000, 16 << 10

// ReadJournal returns the journal entries of a live or finished task with numbers above after, as
// many as fit in budget bytes. If values is false, it reads only error texts from the disk.
func (v *View) ReadJournal(id task.ID, after uint32, budget int, values bool) (task.JournalPage, error) {
	page, live := v.Journal(id, after, budget)
	if !live {
		t, _, err := v.Task(id)
		if err != nil {
			return task.JournalPage{}, err
		}
		return v.FinishedJournal(&t, after, budget, values)
	}
	if !values {
		omitValues(page.Entries)
	}
	return page, v.JournalValues(id, page.Entries)
}

// FinishedJournal is ReadJournal for a task from the history. Children that outlived the task are
// shown in their current state.
func (v *View) FinishedJournal(t *task.Task, after uint32, budget int, values bool) (task.JournalPage, error) {
	page := t.ReadJournal(after, budget)
	reads := 0
	for i := range page.Entries {
		e := &page.Entries[i]
		e.EndWith(t)
		if e.IsPendingChild() {
			if reads >= maxChildReads {
				page.Entries = page.Entries[:i]
				page.More = true
				break
			}
			child, err := v.PeekTask(e.Child)
			if err != nil {
				return task.JournalPage{}, err
			}
			e.FollowInHistory(t, &child)
			reads += 1 + (len(child.Payload)+len(child.Result))/childReadBytes
		}
		budget -= e.Size() // adding a child's outcome makes the entry larger
		if budget < 0 {
			page.Entries = page.Entries[:i]
			page.More = true
			break
		}
	}
	if !values {
		omitValues(page.Entries)
	}
	return page, nil
}

// SavedCheckpoint returns a checkpoint of a live or finished task if its entry has a number above
// after, and otherwise nil.
func (v *View) SavedCheckpoint(id task.ID, name string, after uint32) (*task.JournalEntry, error) {
	if e, live := v.NamedEntry(id, task.EntryCheckpoint, name); live {
		if e.Number <= after {
			return nil, nil
		}
		found := []task.JournalEntry{e}
		return &found[0], v.JournalValues(id, found)
	}
	t, _, err := v.Task(id)
	entries := t.ReadJournal(after, math.MaxInt).Entries
	if i := slices.IndexFunc(entries, func(e task.JournalEntry) bool { return e.Kind == task.EntryCheckpoint && e.Name == name }); i >= 0 {
		return &entries[i], err
	}
	return nil, err
}

func omitValues(entries []task.JournalEntry) {
	for i := range entries {
		if e := &entries[i]; e.State != task.EntryFailed && e.ValueLen > 0 {
			e.Value = nil
			e.OnDisk = false
			e.Omitted = true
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
