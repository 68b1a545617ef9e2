package store

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// ParentResult returns a copy of the result of a finished task that live tasks depend on; see task.ParentOutcome.ResultOnDisk.
//
// It returns ErrNotFound if no live task depends on it, and ErrCorrupt if the record is damaged.
func (v *View) ParentResult(id task.ID) (result []byte, err error) {
	name, idKey := bucketOf(task.KindParent), taskKey(id)
	key := recordKey(task.KindParent, idKey[:])
	err = guard(func() error {
		framed := v.framed(name, key)
		if framed == nil {
			return fmt.Errorf("result of task %s: %w", id, ErrNotFound)
		}
		record, err := unframe(name, key, framed)
		if err != nil {
			return err
		}
		stored, err := task.ReadParentResult(record)
		if err != nil {
			return corrupt(name, key, "the outcome can't be decoded")
		}
		result = slices.Clone(stored)
		return nil
	})
	return result, err
}
