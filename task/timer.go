package task

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

// A task has at most one timer, for its next deadline, such as its run time, timeout or expiry.
// Timers fire in the order of their times, and then of their tasks' IDs. If more are due than half
// of a Tick can fire, the queues take turns in the other half, so that a burst in one queue does not
// delay the others.

// minTimerTurn is the number of timers that a queue may fire in one turn, however many queues are
// due. Each queue that a Tick changes has a cost of its own, so shorter turns would slow a burst in
// many queues.
const minTimerTurn = 32

// timers has the timers of all tasks, in one heap for each queue.
//
// Invariant: queues has exactly the heaps that are not empty.
type timers struct {
	m      *Machine
	queues container.IndexedHeap[*timerHeap, byFirstTimer]

	// nextTurn is the lowest number of a queue that has not had its turn in the current round. It
	// is stored, because a round can last for several Ticks.
	nextTurn uint32
}

// byFirstTimer orders heaps by their earliest timers.
type byFirstTimer struct{}

func (byFirstTimer) Less(a, b *timerHeap) bool {
	if a.firstAt != b.firstAt {
		return a.firstAt < b.firstAt
	}
	return a.firstID < b.firstID
}

func (byFirstTimer) SetPosition(heap *timerHeap, place int) { heap.position = int32(place) }

// set sets a task's timer, or clears it if at is 0.
func (t *timers) set(slot slot, at Time) {
	tasks := &t.m.tasks
	rec := tasks.At(slot)
	if at == 0 && tasks.extra(rec).timer == 0 {
		return
	}

	queue := t.m.queueOf(rec)
	heap := &queue.timers
	heap.queue = queue.number
	if at == 0 {
		heap.clear(tasks, rec)
	} else {
		heap.set(tasks, slot, at)
	}

	if !heap.noteFirst(tasks) {
		return
	}
	switch {
	case len(heap.entries) == 0:
		t.queues.Remove(byFirstTimer{}, int(heap.position-1))
	case heap.position == 0:
		t.queues.Add(byFirstTimer{}, heap)
	default:
		t.queues.Fix(byFirstTimer{}, int(heap.position-1))
	}
}

// take clears a task's timer, and returns its time, or 0 if it had none. A task must have no
// timer while it moves to another queue.
func (t *timers) take(slot slot) Time {
	rec := t.m.tasks.At(slot)
	position := t.m.tasks.extra(rec).timer
	if position == 0 {
		return 0
	}
	at := t.m.queueOf(rec).timers.entries[position-1].at
	t.set(slot, 0)
	return at
}

// relocate updates a task's timer, if it has one, to the slots that its record and extra have now.
func (t *timers) relocate(slot slot, rec *record) {
	if position := t.m.tasks.extra(rec).timer; position != 0 {
		entry := &t.m.queueOf(rec).timers.entries[position-1]
		entry.slot = slot
		entry.extra = rec.extra
	}
}

// next returns the time of the earliest timer, and whether there is one.
func (t *timers) next() (Time, bool) {
	if len(t.queues) == 0 {
		return 0, false
	}
	return t.queues[0].firstAt, true
}

// anyDue reports whether any timer is due.
func (t *timers) anyDue() bool {
	return len(t.queues) > 0 && t.queues[0].isDue(t.m.now)
}

// step fires due timers within the budget.
func (t *timers) step() {
	m := t.m
	if m.level < levelTimerTurns {
		for m.budget > 0 && t.anyDue() {
			t.fireFirst(t.queues[0])
		}
		return
	}

	half := max(m.budget/2, 0)
	for m.budget > half && m.mayWork(WorkBytes/2) && t.anyDue() {
		t.fireFirst(t.queues[0])
	}
	for m.budget > 0 && t.anyDue() {
		t.takeTurns()
	}
}

// takeTurns gives each queue with a due timer one turn, until the budget is used up.
func (t *timers) takeTurns() {
	m := t.m
	due := t.appendDue(nil, 0)

	// The subtraction wraps around, which puts the queues below nextTurn last.
	slices.SortFunc(due, func(a, b *timerHeap) int {
		return cmp.Compare(a.queue-t.nextTurn, b.queue-t.nextTurn)
	})

	turn := max(m.budget/len(due), minTimerTurn)
	for _, heap := range due {
		if m.budget <= 0 {
			return
		}
		t.nextTurn = heap.queue + 1
		for fired := 0; fired < turn && m.budget > 0 && heap.isDue(m.now); fired++ {
			t.fireFirst(heap)
		}
	}
}

// appendDue appends the heaps with a due timer, from index i of queues and its descendants.
func (t *timers) appendDue(due []*timerHeap, i int) []*timerHeap {
	if i >= len(t.queues) || !t.queues[i].isDue(t.m.now) {
		return due
	}
	due = append(due, t.queues[i])
	for child := range container.Arity {
		due = t.appendDue(due, i*container.Arity+1+child)
	}
	return due
}

// fireFirst fires the earliest timer of a heap, and charges it to the budget.
func (t *timers) fireFirst(heap *timerHeap) {
	slot := heap.entries[0].slot
	t.m.budget--
	t.m.fireTimer(slot, t.m.tasks.At(slot))
}
