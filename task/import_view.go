package task

// ImportMark returns the values for ImportTasks.Next and Imports. The proposer reads them when it
// looks up the tasks.
func (v View) ImportMark() (next ID, imports uint64) { return v.m.nextID, v.m.imports.count }

// CheckImport returns the result that ImportTasks would have for each task on its own. It changes
// nothing.
func (v View) CheckImport(c *ImportTasks) []Item {
	items := make([]Item, len(c.Tasks))
	for i := range c.Tasks {
		items[i], _ = c.validate(v.m, &c.Tasks[i], v.m.canAddQueues)
	}
	return items
}

// HasPlaces reports whether any task may have been imported under an alternative ID.
func (v View) HasPlaces() bool { return v.m.nextID >= placesEnd }

// Reserve returns a command that advances the ID counter past the given tasks and their pending
// children, so that no new task takes one of their IDs. It returns nil if the counter is already
// past them.
func (v View) Reserve(tasks []ImportedTask) *AdvanceCounters {
	var highest ID
	for i := range tasks {
		task := &tasks[i]
		highest = max(highest, v.idToReserve(task.ID))
		for k := range task.Steps {
			if entry := &task.Steps[k]; entry.IsPendingChild() {
				highest = max(highest, v.idToReserve(entry.Child))
			}
		}
	}
	if highest < v.m.nextID {
		return nil
	}
	return &AdvanceCounters{Least: Counters{NextID: highest + 1}}
}

// idToReserve returns the ID that the counter must pass before id is imported, or 0 if id will be
// refused. For a place, that is the whole range of places, which HasPlaces relies on.
func (v View) idToReserve(id ID) ID {
	if v.m.admitID(id) != OK {
		return 0
	}
	if id >= placesBegin && id < placesEnd {
		return placesEnd - 1
	}
	return id
}

// IsAhead reports whether an ID is too high to import only because of the time. Either the cluster
// that assigned it had a clock that was ahead, or this one has applied no entry for a while.
func (v View) IsAhead(id ID) bool {
	const idBits = 52 // the upper 12 bits of an ID are reserved; see id.go
	wellFormed := id != 0 && id < 1<<idBits
	return wellFormed && v.m.admitID(id) != OK
}
