package task

import (
	"errors"
	"math/bits"
	"slices"
	"sort"
)

// EventKind is the type of an event.
type EventKind uint8

// The kinds of events.
const (
	// EventState is a state transition. From and To may be equal, as when a scheduled task is
	// rescheduled. From is None for a new task, and To is None for a deleted task.
	EventState EventKind = iota
	// EventMoved means that the task moved to another queue without changing state.
	EventMoved
	// EventProgress is a progress report from the task's worker.
	EventProgress
	// EventCheckpoint means that the task's worker has saved a checkpoint in its journal. It
	// requires LevelCheckpointEvents.
	EventCheckpoint
)

// Event describes a change to a task. It is a copy and remains valid when the machine changes.
type Event struct {
	Position  Position
	Kind      EventKind
	At        Time
	ID        ID
	Queue     string
	FromQueue string // of EventMoved
	TaskKind  string
	From, To  State
	Reason    Reason
	Attempt   uint16
	Failures  uint16
	Percent   uint8 // of EventProgress
}

// eventRecord is an event as stored in the ring: 48 bytes without pointers. Its queue and kind
// numbers stay valid because queue numbers are never reused, and the record holds a reference to
// its kind in the interner.
type eventRecord struct {
	index     uint64
	at        Time
	id        ID
	ordinal   uint32
	queue     uint32
	fromQueue uint32
	taskKind  uint32
	attempt   uint16
	failures  uint16
	from, to  State
	kind      EventKind
	detail    uint8 // the reason, or the percentage
}

func (e *eventRecord) position() Position { return Position{Index: e.index, Ordinal: e.ordinal} }

// eventLog is a ring buffer of the newest events. It is not part of the replicated state: each
// member chooses the buffer's size, and after a restart the buffer starts with the events of the
// replayed entries. An event at a given position is the same on every member.
type eventLog struct {
	ring          []eventRecord     // its length is a power of two
	total         uint64            // events so far; the newest is at total-1
	since         uint64            // this machine has seen all events after this entry
	index         uint64            // current or last applied entry
	ordinal       uint32            // of the entry's next event
	firstMark     Position          // the first value of Machine.lastMark on this machine; zero if there has been none
	deletedQueues map[uint32]string // names of recently deleted queues
	// pruneAt is the size of deletedQueues at which the names that no event refers to are removed.
	pruneAt int

	activity Activity // also local to the member
	tally    *tallier // nil until KeepEvents
}

// KeepEvents allocates a buffer for the newest events. Its capacity is number, rounded up to a
// power of two. If number is 0, no events are kept. since is the index of the last entry that the
// state includes. Call KeepEvents once, before Apply.
func (m *Machine) KeepEvents(number int, since uint64) {
	m.events = eventLog{since: since, index: since, firstMark: m.lastMark, tally: &tallier{Tally: Tally{Since: since, SinceTime: m.now}}}
	if number > 0 {
		m.events.ring = make([]eventRecord, 1<<bits.Len(uint(number-1)))
	}
}

// BeginEntry sets the log index of the entry that is applied next, for the positions of its events
// and audit records. It must be called before each Apply, or the members' states diverge.
func (m *Machine) BeginEntry(index uint64) {
	m.events.index = index
	m.events.ordinal = 0
}

// EventsSince returns the index of the entry after which this machine has seen all events. The
// value changes when a snapshot replaces the machine.
func (m *Machine) EventsSince() uint64 { return m.events.since }

// OldestEvents returns the oldest position from which Events can read without a gap.
func (m *Machine) OldestEvents() Position { return m.events.oldestPosition() }

// countActivity records a state transition in the activity counts.
func (m *Machine) countActivity(r *record, from, to State) {
	x := m.tasks.extra(r)
	q := m.queueOf(r)
	m.events.activity.countTransition(q, r, x, from, to, m.now)
	m.tallyTransition(q, r, x, from, to)
}

// emit records a state transition in the events.
func (m *Machine) emit(r *record, from, to State) {
	x := m.tasks.extra(r)
	if e := m.nextEvent(r, x); e != nil {
		e.kind = EventState
		e.from = from
		e.to = to
		e.detail = uint8(x.reason)
		e.at = m.now
	}
}

// emitMoved records that a task has moved from another queue.
func (m *Machine) emitMoved(r *record, from *queue) {
	x := m.tasks.extra(r)
	if e := m.nextEvent(r, x); e != nil {
		e.kind = EventMoved
		e.from = r.state
		e.to = r.state
		e.detail = uint8(x.reason)
		e.at = m.now
		e.fromQueue = from.number
	}
}

// emitProgress records a progress report.
func (m *Machine) emitProgress(r *record, percent uint8) {
	x := m.tasks.extra(r)
	if e := m.nextEvent(r, x); e != nil {
		e.kind = EventProgress
		e.from = r.state
		e.to = r.state
		e.detail = percent
		e.at = m.now
	}
}

// emitCheckpoint records that a checkpoint was saved.
func (m *Machine) emitCheckpoint(r *record) {
	if m.level < LevelCheckpointEvents {
		return
	}
	if e := m.nextEvent(r, m.tasks.extra(r)); e != nil {
		e.kind = EventCheckpoint
		e.from = r.state
		e.to = r.state
		e.detail = 0
		e.at = m.now
	}
}

// nextEvent allocates the next event and fills in the task's fields. It returns nil if no events
// are kept.
func (m *Machine) nextEvent(r *record, x *extra) *eventRecord {
	l := &m.events
	m.markNextEvent()
	ordinal := l.ordinal
	l.ordinal++
	if len(l.ring) == 0 {
		return nil
	}
	e := l.at(l.total)
	if e.taskKind != 0 {
		m.kinds.release(e.taskKind)
	}
	shape := m.tasks.shape(r)
	if shape.kind != 0 {
		m.kinds.hold(shape.kind)
	}
	e.index = l.index
	e.ordinal = ordinal
	e.id = r.id
	e.queue = shape.queue
	e.taskKind = shape.kind
	e.fromQueue = 0
	e.attempt = x.attempt
	e.failures = x.failures
	l.total++
	return e
}

// oldestPosition returns the oldest position after which no event is missing.
func (l *eventLog) oldestPosition() Position {
	if n := uint64(len(l.ring)); n > 0 && l.total > n {
		return l.ring[l.total&(n-1)].position() // events before the oldest one were overwritten
	}
	// The entries between the last event and a restart, such as those of earlier restarts, have no
	// events to miss.
	if p := l.firstMark; p.Index != 0 && p.Index <= l.since {
		return Position{Index: p.Index, Ordinal: p.Ordinal}
	}
	return EndOf(l.since)
}

// firstAfter returns the number of the first retained event after p, or l.total if there is none.
func (l *eventLog) firstAfter(p Position) uint64 {
	oldest := l.total - l.retained()
	return oldest + uint64(sort.Search(int(l.retained()), func(i int) bool { return p.Before(l.at(oldest + uint64(i)).position()) }))
}

// lastUpTo returns the last retained event that is not after p, or nil.
func (l *eventLog) lastUpTo(p Position) *eventRecord {
	if n := l.firstAfter(p); n > l.total-l.retained() {
		return l.at(n - 1)
	}
	return nil
}

func (l *eventLog) retained() uint64 { return min(l.total, uint64(len(l.ring))) }

// at returns the place in the ring of the event with the given number.
func (l *eventLog) at(number uint64) *eventRecord { return &l.ring[number&uint64(len(l.ring)-1)] }

// EventFilter selects events. Zero fields select all.
type EventFilter struct {
	IDs         map[ID]struct{}
	Queue       string // moves match by either queue
	TaskKind    string
	States      []State // matches the event's To
	Progress    bool    // include progress reports
	Checkpoints bool    // include saved checkpoints
}

// Matches reports whether the filter selects an event.
func (f *EventFilter) Matches(e *Event) bool {
	if (f.Queue != "" && f.Queue != e.Queue && f.Queue != e.FromQueue) || (f.TaskKind != "" && f.TaskKind != e.TaskKind) {
		return false
	}
	if e.Kind == EventCheckpoint && !f.Checkpoints {
		return false
	}
	if (e.Kind == EventProgress && !f.Progress) || (len(f.States) > 0 && !slices.Contains(f.States, e.To)) {
		return false
	}
	_, listed := f.IDs[e.ID]
	return listed || f.IDs == nil
}

// ErrPositionLost means that this member no longer has, or never had, some of the events after a
// position.
var ErrPositionLost = errors.New("the events after this position are no longer available")

// Events returns up to limit events after a position that match the filter, examining at most scan
// events. It also returns the position from which to continue, which is the end of the last entry
// if there are no more events. It returns ErrPositionLost if events are missing.
func (m *Machine) Events(f *EventFilter, after Position, limit, scan int) ([]Event, Position, error) {
	var out []Event
	next, err := m.ScanEvents(after, func(e *Event) bool {
		if len(out) == limit || scan == 0 {
			return false
		}
		scan--
		if f.Matches(e) {
			out = append(out, *e)
		}
		return true
	})
	return out, next, err
}

// ScanEvents passes the events after a position to accept, until accept returns false. The event is
// valid only during that call. The results are those of Events; the position precedes the event
// that was not accepted.
func (m *Machine) ScanEvents(after Position, accept func(*Event) bool) (Position, error) {
	l := &m.events
	end := EndOf(l.index)
	if len(l.ring) == 0 || after.Before(l.oldestPosition()) {
		return end, ErrPositionLost
	}
	if !after.Before(end) {
		return after, nil
	}
	var e Event
	for i := l.firstAfter(after); i < l.total; i++ {
		e = m.event(l.at(i))
		if !accept(&e) {
			return after, nil
		}
		after = e.Position
	}
	return end, nil
}

// rememberDeleted keeps the name of a deleted queue for as long as events refer to it.
func (l *eventLog) rememberDeleted(q *queue) {
	if len(l.ring) == 0 {
		return
	}
	if len(l.deletedQueues) >= l.pruneAt {
		kept := map[uint32]string{}
		for i := range l.ring {
			for _, number := range []uint32{l.ring[i].queue, l.ring[i].fromQueue} {
				if name, ok := l.deletedQueues[number]; ok {
					kept[number] = name
				}
			}
		}
		l.deletedQueues = kept
		l.pruneAt = 2*len(kept) + maxQueues
	}
	l.deletedQueues[q.number] = q.name
}

// nameOf returns the name of a queue, which may have been deleted.
func (m *Machine) nameOf(queue uint32) string {
	if q := m.queues[queue]; q != m.tombstone {
		return q.name
	}
	return m.events.deletedQueues[queue]
}

// event converts a record to an Event.
func (m *Machine) event(e *eventRecord) Event {
	v := Event{
		Position: e.position(), Kind: e.kind, At: e.at, ID: e.id, Queue: m.nameOf(e.queue), TaskKind: *m.kinds.at(e.taskKind),
		From: e.from, To: e.to, Attempt: e.attempt, Failures: e.failures,
	}
	if e.fromQueue != 0 {
		v.FromQueue = m.nameOf(e.fromQueue)
	}
	if e.kind == EventProgress {
		v.Percent = e.detail
	} else {
		v.Reason = Reason(e.detail)
	}
	return v
}
