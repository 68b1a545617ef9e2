package task

import "slices"

// HasDependants reports whether a live task depends on the task id.
func (v View) HasDependants(id ID) bool { return v.m.hasDependants(id) }

// Parents returns the final or current states of a live task's parents, in the order of its
// dependencies. It includes up to 256 KiB of results in total.
func (v View) Parents(id ID) []ParentOutcome {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return nil
	}
	return v.m.outcomes(v.m.tasks.At(slot), map[ID][]byte{})
}

// HasUnmetDependency reports whether a task is a dead letter that the guard does not let start.
func (v View) HasUnmetDependency(id ID) bool {
	slot := v.m.index.Get(id)
	return slot != 0 && v.m.hasUnmetDependency(v.m.tasks.At(slot), nil /* retried */)
}

// UnmetParent returns the first dependency of a live task whose parent has ended otherwise than the task
// requires.
func (v View) UnmetParent(id ID) (Edge, bool) {
	if slot := v.m.index.Get(id); slot != 0 {
		parents := v.m.coldOf(v.m.tasks.At(slot)).parents
		if i := slices.IndexFunc(parents, v.m.rulesOutChild); i >= 0 {
			return parents[i], true
		}
	}
	return Edge{}, false
}

// RetryForecast predicts which tasks the guard refuses if they are retried one after another, and
// none of them ends meanwhile. The zero value is ready for the first task.
type RetryForecast struct {
	retried map[ID]bool        // only those on which a later verdict can depend
	keys    map[uniqueKey]bool // the unique keys that the retried tasks have taken
}

// Next returns the code with which the guard refuses the next task, or OK.
func (f *RetryForecast) Next(v View, id ID) Code {
	m := v.m
	slot := m.index.Get(id)
	if slot == 0 {
		return OK
	}
	rec := m.tasks.At(slot)
	cold := m.coldOf(rec)
	if f.retried == nil {
		f.retried = map[ID]bool{}
		f.keys = map[uniqueKey]bool{}
	}

	key, hasKey := m.keyOnRetry(rec, &cold)
	keyRefusal := m.keyRefusal(rec)
	switch {
	case f.retried[cold.spawner]: // it is retried with its parent
	case m.hasUnmetDependency(rec, f.retried):
		return DependencyFailed
	case keyRefusal != OK:
		return keyRefusal
	case hasKey && f.keys[key] && m.level >= levelKeyGuard:
		return UniqueTaken
	}

	if hasKey {
		f.keys[key] = true
	}
	if m.hasDependants(id) || cold.handler.Kind != "" || cold.journal != nil {
		f.retried[id] = true
	}
	return OK
}
