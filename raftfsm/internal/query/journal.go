package query

import (
	"slices"

	"github.com/rowlock/rowlock/task"
)

// ReadJournal returns the journal entries of a live or finished task after a number, as many as fit in budget bytes. Without values, it
// reads only error texts from the disk.
func (v *View) ReadJournal(id task.ID, after uint32, budget int, values bool) (task.JournalPage, error) {
	page, live := v.Journal(id, after, budget)
	if !live {
		t, _, err := v.Task(id)
		if err != nil {
			return task.JournalPage{}, err
		}
		page = t.ReadJournal(after, budget)
	}
	for i := range page.Entries {
		if e := &page.Entries[i]; !values && e.State != task.EntryFailed && e.ValueLen > 0 {
			e.Value, e.OnDisk, e.Omitted = nil, false, true
		}
	}
	return page, v.JournalValues(id, page.Entries)
}

// JournalValues reads the values of entries that are on disk.
func (v *View) JournalValues(id task.ID, entries []task.JournalEntry) error {
	if !slices.ContainsFunc(entries, func(e task.JournalEntry) bool { return e.OnDisk }) {
		return nil
	}
	disk, err := v.open()
	if err != nil {
		return err
	}
	return disk.JournalValues(id, entries)
}
