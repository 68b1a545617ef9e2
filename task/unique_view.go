package task

// HeldByOtherKind reports whether holder has the unique key of a new task, and is of another kind.
func (v View) HeldByOtherKind(task *NewTask, holder ID) bool {
	queue := v.m.queueNames[task.Queue]
	if queue == nil {
		return false
	}
	entry := v.m.unique[makeUniqueKey(queue.number, task.UniqueKey)]
	return entry.holder == holder && v.m.isHeldByOtherKind(entry, task.Kind)
}

// KeyWindow returns the holder of a unique key and the end of the key's window. Both are 0 unless a
// window is open.
func (v View) KeyWindow(queue, key string) (holder ID, until Time) {
	named := v.m.queueNames[queue]
	if named == nil {
		return 0, 0
	}
	entry := v.m.unique[makeUniqueKey(named.number, key)]
	if entry.until <= v.m.now {
		return 0, 0
	}
	return entry.holder, entry.until
}

// DebouncedBy returns the task that would receive the payload of a new task, or 0.
func (v View) DebouncedBy(task *NewTask) ID {
	queue := v.m.queueNames[task.Queue]
	if queue == nil || task.UniqueMode != UniqueDebounce {
		return 0
	}
	key := makeUniqueKey(queue.number, task.UniqueKey)
	return v.m.debouncedHolder(key, task)
}
