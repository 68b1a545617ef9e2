package store

import (
	"fmt"

	"github.com/rowlock/rowlock/task"
)

// JournalValues reads the values of a live task's journal entries that are on disk.
//
// It returns ErrNotFound if a value is missing, and ErrCorrupt if its record is damaged.
func (v *View) JournalValues(id task.ID, entries []task.JournalEntry) error {
	name := bucketOf(task.KindJournalValue)
	return guard(func() error {
		for i := range entries {
			e := &entries[i]
			if !e.OnDisk {
				continue
			}
			key := recordKey(task.KindJournalValue, task.JournalValueKey(id, e.Number))
			framed := v.framed(name, key)
			if framed == nil {
				return fmt.Errorf("value of journal entry %d of task %s: %w", e.Number, id, ErrNotFound)
			}
			record, err := unframe(name, key, framed)
			if err != nil {
				return err
			}
			if e.SetValue(record) != nil {
				return corrupt(name, key, "the value does not match its journal entry")
			}
		}
		return nil
	})
}
