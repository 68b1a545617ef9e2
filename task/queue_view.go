package task

import "slices"

// Queue is a copy of a queue's settings and counts.
type Queue struct {
	Number       uint32
	Name         string
	Mode         QueueMode
	Settings     QueueSettings
	Live         [stateCount]uint64 // by State
	Enqueued     uint64             // this and the following counters are totals since the queue was created
	Completed    uint64
	Cancelled    uint64
	Deleted      uint64
	DeadLettered uint64
	Failures     uint64 // failed attempts
	OldestAt     Time   // earliest enqueue time among the first pending tasks of each lane that is not held, or 0
	Held         uint64 // pending tasks that are held
	Holds        int    // holds on the queue, its kinds and its fair keys
	OpenBreakers int    // circuit breakers of its kinds or fair keys
	History      HistoryRange
	Bytes        uint64 // payload bytes of the live tasks, excluding dead letters
}

// HistoryRange describes the extent of a queue's history.
type HistoryRange struct {
	First uint64 // the oldest sequence that is kept: the watermark
	Next  uint64 // the sequence that the next finished task gets
	Bytes uint64
}

// Queue returns a queue by its name.
func (m *Machine) Queue(name string) (Queue, bool) {
	q, ok := m.queueNames[name]
	if !ok {
		return Queue{}, false
	}
	return m.queueView(q), true
}

// HasQueue reports whether a queue exists.
func (m *Machine) HasQueue(name string) bool { return m.queueNames[name] != nil }

// IsPurging reports whether a queue has a purge in progress.
func (m *Machine) IsPurging(name string) bool {
	q, ok := m.queueNames[name]
	return ok && q.purgeMark != 0
}

// QueueByNumber returns a queue by its number. A deleted queue has an empty name and history.
func (m *Machine) QueueByNumber(n uint32) (Queue, bool) {
	if n == 0 || int(n) >= len(m.queues) {
		return Queue{}, false
	}
	return m.queueView(m.queues[n]), true
}

// QueueCount returns the number of queues.
func (m *Machine) QueueCount() int { return len(m.queueNames) }

// QueueNames returns the sorted names of all queues.
func (m *Machine) QueueNames() []string { return sortedKeys(m.queueNames) }

// Queues returns up to limit queues whose names sort after the given name, in order.
func (m *Machine) Queues(after string, limit int) []Queue {
	names := m.QueueNames()
	i, found := slices.BinarySearch(names, after)
	if found {
		i++
	}
	var out []Queue
	for ; i < len(names) && len(out) < limit; i++ {
		out = append(out, m.queueView(m.queueNames[names[i]]))
	}
	return out
}

func (m *Machine) queueView(q *queue) Queue {
	v := Queue{
		Number: q.number, Name: q.name, Mode: q.mode, Settings: q.settings, Live: q.live,
		Enqueued: q.enqueued, Completed: q.completed, Cancelled: q.cancelled, Deleted: q.deleted,
		DeadLettered: q.deadLettered, Failures: q.failures,
		History: HistoryRange{First: q.history.first, Next: q.history.next, Bytes: q.history.bytes},
		Bytes:   q.bytes, Held: q.heldCount(), Holds: q.holds.len(), OpenBreakers: q.breakers.open.len(),
	}
	v.Live[None] = 0
	v.Live[Completed] = 0
	v.Live[Cancelled] = 0
	v.Settings.Backoff.Delays = slices.Clone(q.settings.Backoff.Delays)
	v.OldestAt = m.oldest(q)
	return v
}

// maxLanesSeen limits how many lanes oldest and runnable examine.
const maxLanesSeen = 65_536

// oldest returns the earliest enqueue time among the first tasks of the queue's lanes, or 0 if no
// task is pending. It skips held tasks.
func (m *Machine) oldest(q *queue) Time {
	if r := m.oldestPending(q); r != nil {
		return r.enqueued
	}
	return 0
}

// OldestPending returns the task that determines a queue's OldestAt, and since when it has been
// pending. It returns 0 if there is none.
func (m *Machine) OldestPending(queue string) (id ID, since Time) {
	if q, ok := m.queueNames[queue]; ok {
		if r := m.oldestPending(q); r != nil {
			return r.id, first(m.tasks.extra(r).ready, r.enqueued)
		}
	}
	return 0, 0
}

// DueSince returns the earliest time at which a pending task became due, which is after its delay
// or backoff. It returns 0 if the queue has no pending task that is not held.
func (m *Machine) DueSince(queue string) Time {
	due := func(r *record) Time { return first(m.tasks.extra(r).ready, r.enqueued) }
	if q, ok := m.queueNames[queue]; ok {
		if r := m.earliestPending(q, due); r != nil {
			return due(r)
		}
	}
	return 0
}

func (m *Machine) oldestPending(q *queue) *record {
	return m.earliestPending(q, func(r *record) Time { return r.enqueued })
}

// earliestPending returns the first task of a lane for which at is lowest, or nil. It skips held
// tasks.
func (m *Machine) earliestPending(q *queue, at func(*record) Time) (oldest *record) {
	m.eachUnheldLane(q, func(*node) bool { return true }, func(lane *node) {
		r := m.tasks.at(lane.head)
		if oldest == nil || at(r) < at(oldest) || at(r) == at(oldest) && r.id < oldest.id {
			oldest = r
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
func (m *Machine) Pace(name string) (p Pace) {
	q, ok := m.queueNames[name]
	if !ok {
		return p
	}
	blocks := q.history.blocks
	for i := len(blocks) - 1; i >= 0 && m.now-blocks[i].start <= paceSpan; i-- {
		p.Tasks += blocks[i].count
		p.Over = m.now - blocks[i].start
	}
	return p
}

// For returns how long the given number of tasks takes at this pace, or 0 if that is unknown.
func (p Pace) For(tasks uint64) Duration {
	if p.Tasks == 0 || p.Over <= 0 || tasks > 1<<62/uint64(p.Over) {
		return 0
	}
	return Duration(tasks * uint64(p.Over) / p.Tasks)
}
