package task

import "slices"

const (
	// timerArity is the number of children per node of a timer heap. Four keep siblings in one cache
	// line.
	timerArity = 4
	// spareTimers is the capacity that a heap may keep when it is empty, so that a queue that runs
	// one task after another does not allocate for each.
	spareTimers = 16
)

// timer is an entry of a timer heap. A task's extra is the optional part of its record.
type timer struct {
	at    Time
	slot  slot
	extra slot // slot of the task's extra, which records the timer's position
}

// before orders timers by time and then by task ID, which is the same on every member.
func (t timer) before(tasks *slab, other timer) bool {
	if t.at != other.at {
		return t.at < other.at
	}
	return tasks.At(t.slot).id < tasks.At(other.slot).id
}

// timerHeap has the timers of one queue. It does not use the generic indexed heap because it is the
// hottest heap: its entries store their time inline, and it makes no calls through a
// container.HeapOrder.
type timerHeap struct {
	entries []timer

	// These fields place the heap among those of the other queues; see timers.
	firstAt  Time   // of the earliest timer, or 0
	firstID  ID     // the task of that timer, or 0
	queue    uint32 // the queue's number
	position int32  // in timers.queues, from 1; 0 while the heap is empty
}

// isDue reports whether the heap has a timer at or before now.
func (h *timerHeap) isDue(now Time) bool { return len(h.entries) > 0 && h.firstAt <= now }

// noteFirst updates firstAt and firstID, and reports whether either has changed.
func (h *timerHeap) noteFirst(tasks *slab) bool {
	var at Time
	var id ID
	if len(h.entries) > 0 {
		at = h.entries[0].at
		id = tasks.At(h.entries[0].slot).id
	}

	changed := at != h.firstAt || id != h.firstID
	h.firstAt = at
	h.firstID = id
	return changed
}

// set adds or moves a task's timer.
func (h *timerHeap) set(tasks *slab, slot slot, at Time) {
	rec := tasks.At(slot)
	extra := tasks.extend(rec)
	if extra.timer == 0 {
		h.entries = append(h.entries, timer{at: at, slot: slot, extra: rec.extra})
		h.siftUp(tasks, len(h.entries)-1)
		return
	}

	i := int(extra.timer - 1)
	previous := h.entries[i].at
	h.entries[i].at = at
	switch {
	case at < previous:
		h.siftUp(tasks, i)
	case at > previous:
		h.siftDown(tasks, i)
	}
}

// clear removes the timer of a task that has one.
func (h *timerHeap) clear(tasks *slab, rec *record) {
	extra := tasks.extra(rec)
	i := int(extra.timer - 1)
	extra.timer = 0

	last := len(h.entries) - 1
	moved := h.entries[last]
	h.entries = h.entries[:last]
	if cap(h.entries) > 4*len(h.entries)+spareTimers {
		h.entries = slices.Concat(h.entries) // a copy, which frees the memory of a past burst
	}
	if i == last {
		return
	}

	// The last timer fills the gap, and may belong above or below it.
	h.place(tasks, i, moved)
	h.siftUp(tasks, i)
	h.siftDown(tasks, int(tasks.extras.At(moved.extra).timer-1))
}

// place stores a timer at a position of the heap, and records that position in the task's extra.
func (h *timerHeap) place(tasks *slab, i int, moved timer) {
	h.entries[i] = moved
	tasks.extras.At(moved.extra).timer = uint32(i + 1)
}

// siftUp moves the timer at a position toward the root until the heap is in order.
func (h *timerHeap) siftUp(tasks *slab, i int) {
	moved := h.entries[i]
	for i > 0 {
		parent := (i - 1) / timerArity
		if !moved.before(tasks, h.entries[parent]) {
			break
		}
		h.place(tasks, i, h.entries[parent])
		i = parent
	}
	h.place(tasks, i, moved)
}

// siftDown moves the timer at a position toward the leaves until the heap is in order.
func (h *timerHeap) siftDown(tasks *slab, i int) {
	moved := h.entries[i]
	for {
		first := i*timerArity + 1
		if first >= len(h.entries) {
			break
		}

		least := first
		for child := first + 1; child < min(first+timerArity, len(h.entries)); child++ {
			if h.entries[child].before(tasks, h.entries[least]) {
				least = child
			}
		}

		if !h.entries[least].before(tasks, moved) {
			break
		}
		h.place(tasks, i, h.entries[least])
		i = least
	}
	h.place(tasks, i, moved)
}
