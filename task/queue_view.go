package task

import (
	"cmp"
	"slices"
)

// Queue is a copy of a queue's settings and counts.
type Queue struct {
	Number   uint32
	Name     string
	Mode     QueueMode
	Settings QueueSettings
	Live     [stateCount]uint64 // by State

	// Totals since the queue was created.
	Enqueued     uint64
	Completed    uint64
	Cancelled    uint64
	Deleted      uint64
	DeadLettered uint64
	Failures     uint64 // failed attempts

	// OldestAt is the enqueue time of the oldest pending task that is first in its lane, or 0. A lane
	// is a list of similar pending tasks in dispatch order. Tasks under a hold are ignored.
	OldestAt Time

	Held         uint64 // pending tasks that are held
	Holds        int    // holds on the queue, its kinds and its fair keys
	OpenBreakers int    // circuit breakers of its kinds or fair keys
	History      HistoryRange
	Bytes        uint64 // payload bytes of the live tasks, excluding dead letters
}

// HistoryRange describes the extent of a queue's history. Each task that finishes in the queue gets
// the next sequence number.
type HistoryRange struct {
	First uint64 // the oldest sequence that is kept: the watermark
	Next  uint64 // the sequence that the next finished task gets
	Bytes uint64 // the size of the history
}

// Queue returns a queue by its name.
func (v View) Queue(name string) (Queue, bool) {
	queue, ok := v.m.queueNames[name]
	if !ok {
		return Queue{}, false
	}
	return v.queueView(queue), true
}

// HasQueue reports whether a queue exists.
func (v View) HasQueue(name string) bool { return v.m.queueNames[name] != nil }

// IsPurging reports whether a queue has a purge in progress.
func (v View) IsPurging(name string) bool {
	queue, ok := v.m.queueNames[name]
	return ok && queue.isPurging()
}

// QueueByNumber returns a queue by its number. A deleted queue has an empty name and history.
func (v View) QueueByNumber(number uint32) (Queue, bool) {
	if number == 0 || int(number) >= len(v.m.queues) {
		return Queue{}, false
	}
	return v.queueView(v.m.queues[number]), true
}

// QueueCount returns the number of queues.
func (v View) QueueCount() int { return len(v.m.queueNames) }

// QueueNames returns the sorted names of all queues.
func (v View) QueueNames() []string { return sortedKeys(v.m.queueNames) }

// Queues returns up to limit queues whose names sort after the given name, in order.
func (v View) Queues(after string, limit int) []Queue {
	names := v.QueueNames()
	i, found := slices.BinarySearch(names, after)
	if found {
		i++
	}

	var out []Queue
	for ; i < len(names) && len(out) < limit; i++ {
		out = append(out, v.queueView(v.m.queueNames[names[i]]))
	}
	return out
}

// queueView copies a queue's settings and counts.
func (v View) queueView(queue *queue) Queue {
	view := Queue{
		Number:       queue.number,
		Name:         queue.name,
		Mode:         queue.mode,
		Settings:     queue.settings,
		Live:         queue.live,
		Enqueued:     queue.enqueued,
		Completed:    queue.completed,
		Cancelled:    queue.cancelled,
		Deleted:      queue.deleted,
		DeadLettered: queue.deadLettered,
		Failures:     queue.failures,
		Held:         queue.heldCount(),
		Holds:        queue.holds.Len(),
		OpenBreakers: queue.breakers.open.Len(),
		History: HistoryRange{
			First: queue.history.first,
			Next:  queue.history.next,
			Bytes: queue.history.bytes,
		},
		Bytes: queue.bytes,
	}

	// queue.live is meaningless for the states that no live task has.
	view.Live[None] = 0
	view.Live[Completed] = 0
	view.Live[Cancelled] = 0

	view.Settings.Backoff.Delays = slices.Clone(queue.settings.Backoff.Delays)
	view.OldestAt = v.oldestEnqueueTime(queue)
	return view
}

// maxLanesSeen limits how many lanes oldestEnqueueTime and runnable examine, which bounds their cost.
const maxLanesSeen = 65_536

// oldestEnqueueTime returns the earliest enqueue time among the first tasks of the queue's lanes,
// or 0 if no task is pending. It skips held tasks.
func (v View) oldestEnqueueTime(queue *queue) Time {
	if rec := v.oldestPending(queue); rec != nil {
		return rec.enqueued
	}
	return 0
}

// OldestPending returns the task that determines a queue's OldestAt, and since when it has been
// pending. It returns 0 if there is none.
func (v View) OldestPending(name string) (id ID, since Time) {
	queue, ok := v.m.queueNames[name]
	if !ok {
		return 0, 0
	}
	rec := v.oldestPending(queue)
	if rec == nil {
		return 0, 0
	}
	return rec.id, v.pendingSince(rec)
}

// DueSince returns the earliest time at which a pending task became due, which is after its delay
// or backoff. It returns 0 if the queue has no pending task that is not held.
func (v View) DueSince(name string) Time {
	queue, ok := v.m.queueNames[name]
	if !ok {
		return 0
	}
	rec := v.earliestPending(queue, v.pendingSince)
	if rec == nil {
		return 0
	}
	return v.pendingSince(rec)
}

// pendingSince returns when a task last became pending.
func (v View) pendingSince(rec *record) Time {
	return cmp.Or(v.m.tasks.extra(rec).ready, rec.enqueued)
}

// oldestPending returns the task whose enqueue time is the queue's OldestAt, or nil.
func (v View) oldestPending(queue *queue) *record {
	return v.earliestPending(queue, func(rec *record) Time { return rec.enqueued })
}

// earliestPending returns the pending task for which the function at returns the earliest time, or
// nil. It examines only the first task of each lane, and skips held tasks. A tie goes to the lowest
// ID.
func (v View) earliestPending(queue *queue, at func(*record) Time) (oldest *record) {
	isEarlier := func(a, b *record) bool {
		return at(a) < at(b) || (at(a) == at(b) && a.id < b.id)
	}
	everyNode := func(*node) bool { return true }
	v.eachUnheldLane(queue, everyNode, func(lane *node) {
		rec := v.m.tasks.At(lane.head)
		if oldest == nil || isEarlier(rec, oldest) {
			oldest = rec
		}
	})
	return oldest
}

// Pace is a queue's throughput: Tasks tasks finished within the period Over.
type Pace struct {
	Tasks uint64
	Over  Duration
}

// paceSpan is the longest period that Pace covers.
const paceSpan = 600 * second

// Pace returns the queue's recent throughput, or the zero value if it is unknown.
func (v View) Pace(name string) (pace Pace) {
	queue, ok := v.m.queueNames[name]
	if !ok {
		return pace
	}

	// The history counts finished tasks in blocks. Add up the blocks that began within paceSpan.
	blocks := queue.history.blocks
	for i := len(blocks) - 1; i >= 0 && v.m.now-blocks[i].start <= paceSpan; i-- {
		pace.Tasks += blocks[i].count
		pace.Over = v.m.now - blocks[i].start
	}
	return pace
}

// For returns how long the given number of tasks takes at this pace, or 0 if that is unknown.
func (p Pace) For(tasks uint64) Duration {
	if p.Tasks == 0 || p.Over <= 0 {
		return 0
	}
	if tasks > 1<<62/uint64(p.Over) { // the product below could overflow
		return 0
	}
	return Duration(tasks * uint64(p.Over) / p.Tasks)
}

// IsQueuePaused reports whether a queue exists and is paused.
func (v View) IsQueuePaused(name string) bool {
	q, ok := v.m.queueNames[name]
	return ok && q.mode == QueuePaused
}

// PendingIn reports whether the named queue, or any queue that matches the pattern, has a pending
// task that its limits allow to start.
func (v View) PendingIn(name string) bool {
	if q, ok := v.m.queueNames[name]; ok {
		return q.mayStart()
	}
	x := v.m.patterns.all[name]
	if x == nil {
		return false
	}
	for n := x.queues.next(v.m.patterns.pending, 0); n != 0; n = x.queues.next(v.m.patterns.pending, n+1) {
		if v.m.queues[n].mayStart() {
			return true
		}
	}
	return false
}

// QuietTasks describes the running tasks of a queue that show no progress. It is the zero value if
// there are none.
type QuietTasks struct {
	ID    ID   // the task that started, reported progress or wrote to its journal last
	Since Time // when it did
}

// QuietTasks reports whether all running tasks of a queue have no timeout, and have not started,
// reported progress or written to their journals after the given time. It stops at the first task
// that has, so it costs little in a queue that works.
func (v View) QuietTasks(queue string, after Time) (found QuietTasks) {
	q, ok := v.m.queueNames[queue]
	if !ok {
		return found
	}
	for _, s := range slices.Backward(q.running) { // recent leases tend to be at the end
		r := v.m.tasks.At(s)
		at := v.m.lastProgress(r)
		if at > after || v.m.tasks.shape(r).timeout != 0 {
			return QuietTasks{}
		}
		if at > found.Since || (at == found.Since && r.id < found.ID) {
			found = QuietTasks{ID: r.id, Since: at}
		}
	}
	return found
}
