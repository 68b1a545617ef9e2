package task

import "slices"

// This file reads recently finished tasks. A task that finishes joins its queue's history, where it
// gets the next sequence number. The history is in the state file, but a task reaches that file
// only with the next checkpoint (checkpoint.go). Until then it is "recent", and is in one of two
// lists in memory:
//
//   - the frozen checkpoint, the one that is being written, if the task finished before it began;
//   - queue.recent, if the task finished later.
//
// Invariant: each list has consecutive sequences, so a sequence gives the index of its task. A task
// that is deleted therefore stays in its list, and decodeRecent skips it.
//
// The functions identify a queue by its number; see Task.QueueNumber.

// RecentFinished returns up to limit tasks of a queue's history that are not yet committed to disk,
// starting at the sequence from. It returns fewer once their total size reaches ReadBytes.
func (v View) RecentFinished(number uint32, from uint64, limit int) (out []Task) {
	size := 0
	for _, list := range v.recentLists(number, from) {
		for i := 0; i < len(list) && len(out) < limit && size < ReadBytes; i++ {
			if t, ok := v.decodeRecent(number, &list[i]); ok {
				out = append(out, t)
				size += t.Size()
			}
		}
	}
	return out
}

// RecentFinishedAt returns the task at a sequence of a queue's history, if it is not yet committed
// to disk.
func (v View) RecentFinishedAt(number uint32, sequence uint64) (Task, bool) {
	for _, list := range v.recentLists(number, sequence) {
		if len(list) > 0 && list[0].Sequence == sequence {
			return v.decodeRecent(number, &list[0])
		}
	}
	return Task{}, false
}

// recentLists returns a queue's finished tasks from the sequence from on: those in the frozen
// checkpoint, and the later ones.
func (v View) recentLists(number uint32, from uint64) (lists [2][]Finished) {
	if number == 0 || int(number) >= len(v.m.queues) {
		return lists
	}
	if cp := v.m.dirty.checkpoint; cp != nil {
		byQueue := func(c HistoryChunk, n uint32) int { return int(c.Queue) - int(n) }
		if i, ok := slices.BinarySearchFunc(cp.History, number, byQueue); ok {
			lists[0] = cp.History[i].Tasks
		}
	}
	lists[1] = v.m.queues[number].recent
	for i, list := range lists {
		if len(list) > 0 && from > list[0].Sequence {
			skip := min(from-list[0].Sequence, uint64(len(list)))
			lists[i] = list[skip:]
		}
	}
	return lists
}

// decodeRecent copies a finished task of a queue. It returns false if the task was deleted or
// trimmed.
func (v View) decodeRecent(number uint32, f *Finished) (Task, bool) {
	if ref, ok := v.m.recent.get(f.ID); !ok || ref != (recentRef{number, f.Sequence}) {
		return Task{}, false // deleted
	}
	if f.Sequence < v.m.queues[number].history.first {
		return Task{}, false // trimmed from the start of the history
	}
	t, err := DecodeFinished(f.Record)
	if err != nil {
		panic("task: a finished task in memory doesn't decode")
	}
	v.CorrectFinished(&t)
	t.Payload = slices.Clone(f.Payload)
	t.PayloadOnDisk = f.PayloadOnDisk
	t.missing = f.missing
	return t, true
}

// HistoryLimit returns the limit on the size of a history with these settings, or 0 if it has none.
func (v View) HistoryLimit(s *QueueSettings) uint64 { return v.m.historyLimit(s) }

// Erased reports whether a finished task was deleted by an entry that the state file does not
// include yet.
func (v View) Erased(id ID) bool {
	_, current := v.m.recent.erased[id]
	_, frozen := v.m.recent.erasedFrozen[id]
	return current || frozen
}
