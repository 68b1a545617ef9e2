package task

// HeldByOtherKind reports whether holder has the unique key of a new task, and is of another kind.
func (v View) HeldByOtherKind(task *NewTask, holder ID) bool {
	queue := v.m.queueNames[task.Queue]
	if queue == nil {
		return false
	}
	entry := v.m.unique[makeUniqueKey(queue.number, task.UniqueKey)]
	return entry.holder == holder && v.m.isHeldByOtherKind(entry, task)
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

// KeyRefusal says why the retry guard refuses a dead letter because of its unique key.
type KeyRefusal struct {
	Code Code // OK, UniqueTaken or KeyOutdated

	// These are set for UniqueTaken.
	Holder      ID
	HolderEnded bool // only its window keeps the key
	Until       Time // the end of the key's open window, or 0
}

// KeyRefusal returns the guard's verdict on the unique key of a task.
func (v View) KeyRefusal(id ID) KeyRefusal {
	m := v.m
	slot := m.index.Get(id)
	if slot == 0 {
		return KeyRefusal{}
	}
	rec := m.tasks.At(slot)
	refusal := KeyRefusal{Code: m.keyRefusal(rec)}
	if refusal.Code != UniqueTaken {
		return refusal
	}

	key, _ := m.keyOnRetry(rec, new(m.coldOf(rec)))
	entry := m.unique[key]
	refusal.Holder = entry.holder
	refusal.HolderEnded = !m.hasKey(entry.holder, key)
	if entry.until > m.now {
		refusal.Until = entry.until
	}
	return refusal
}
