package task

// A journal (journal.go) is stored in its task, so the rules of durable steps act on one task at a
// time. They are the methods of durableTask. The little state that is outside the tasks is in
// journalTable.
//
// The rest of the package may read a journal through Machine.journalOf, but changes it only through
// a durableTask. The exception is the correction of its times (time_rewind_task.go).

// durableTask is a live task whose durable steps are being changed. It need not have a journal yet.
//
// Invariant: rec is the record in slot. A method that ends the task frees both, so the caller must
// not use the durableTask afterwards.
type durableTask struct {
	slot slot
	rec  *record
}

// durable returns a live task as a durableTask.
func durable(slot slot, rec *record) durableTask { return durableTask{slot, rec} }

// journalTable has the state of durable steps that is not stored in a task.
//
// Invariants:
//   - Each cached value belongs to an entry of a live task.
//   - keptKeys has exactly the dead letters whose stepState has a keptKey.
type journalTable struct {
	values    map[valueKey]cachedValue // of the entries whose values are not inline
	abandoned []ID                     // children that are still to be cancelled
	keptKeys  map[uniqueKey]ID         // dead letters that still receive their key's messages
}

func newJournalTable() journalTable {
	return journalTable{values: map[valueKey]cachedValue{}, keptKeys: map[uniqueKey]ID{}}
}
