package task

import (
	"errors"
	"slices"
	"sort"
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

func (e *eventRecord) position() Position { return Position{Index: e.index, Ordinal: e.ordinal} }

// EventsSince returns the index of the entry after which this machine has seen all events. The
// value changes when a snapshot replaces the machine.
func (v View) EventsSince() uint64 { return v.m.events.since }

// OldestEvents returns the oldest position from which Events can read without a gap.
func (v View) OldestEvents() Position { return v.m.events.oldestPosition() }

// retained returns the number of events in the ring.
func (l *eventLog) retained() uint64 { return min(l.total, uint64(len(l.ring))) }

// oldestPosition returns the oldest position after which no event is missing.
func (l *eventLog) oldestPosition() Position {
	// Once the ring has wrapped around, the place of the next event holds the oldest one.
	if capacity := uint64(len(l.ring)); capacity > 0 && l.total > capacity {
		return l.at(l.total).position()
	}

	// If the last event before this machine was loaded is known, the log entries from that event up
	// to l.since have no events. A reader can therefore continue from that event without a gap.
	if mark := l.firstMark; mark.Index != 0 && mark.Index <= l.since {
		return Position{Index: mark.Index, Ordinal: mark.Ordinal}
	}
	return EndOf(l.since)
}

// firstAfter returns the number of the first retained event after a position, or l.total if there
// is none.
func (l *eventLog) firstAfter(position Position) uint64 {
	oldest := l.total - l.retained()
	skipped := sort.Search(int(l.retained()), func(i int) bool {
		event := l.at(oldest + uint64(i))
		return position.Before(event.position())
	})
	return oldest + uint64(skipped)
}

// lastUpTo returns the last retained event that is not after a position, or nil.
func (l *eventLog) lastUpTo(position Position) *eventRecord {
	oldest := l.total - l.retained()
	if next := l.firstAfter(position); next > oldest {
		return l.at(next - 1)
	}
	return nil
}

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
	switch {
	case f.Queue != "" && f.Queue != e.Queue && f.Queue != e.FromQueue:
		return false
	case f.TaskKind != "" && f.TaskKind != e.TaskKind:
		return false
	case e.Kind == EventCheckpoint && !f.Checkpoints:
		return false
	case e.Kind == EventProgress && !f.Progress:
		return false
	case len(f.States) > 0 && !slices.Contains(f.States, e.To):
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
func (v View) Events(
	filter *EventFilter, after Position, limit, scan int,
) ([]Event, Position, error) {
	var matches []Event
	next, err := v.ScanEvents(after, func(event *Event) bool {
		if len(matches) == limit || scan == 0 {
			return false
		}
		scan--
		if filter.Matches(event) {
			matches = append(matches, *event)
		}
		return true
	})
	return matches, next, err
}

// ScanEvents passes the events after a position to accept, until accept returns false. The event is
// valid only during that call. The results are those of Events; the position precedes the event
// that was not accepted.
func (v View) ScanEvents(after Position, accept func(*Event) bool) (Position, error) {
	log := &v.m.events
	end := EndOf(log.index)
	if len(log.ring) == 0 || after.Before(log.oldestPosition()) {
		return end, ErrPositionLost
	}
	if !after.Before(end) {
		return after, nil
	}

	var event Event // declared once, because passing its address moves it to the heap
	for number := log.firstAfter(after); number < log.total; number++ {
		event = v.event(log.at(number))
		if !accept(&event) {
			return after, nil
		}
		after = event.Position
	}
	return end, nil
}

// event converts a record to an Event.
func (v View) event(stored *eventRecord) Event {
	event := Event{
		Position: stored.position(),
		Kind:     stored.kind,
		At:       stored.at,
		ID:       stored.id,
		Queue:    v.nameOf(stored.queue),
		TaskKind: *v.m.kinds.At(stored.taskKind),
		From:     stored.from,
		To:       stored.to,
		Attempt:  stored.attempt,
		Failures: stored.failures,
	}
	if stored.fromQueue != 0 {
		event.FromQueue = v.nameOf(stored.fromQueue)
	}
	if stored.kind == EventProgress {
		event.Percent = stored.detail
	} else {
		event.Reason = Reason(stored.detail)
	}
	return event
}

// nameOf returns the name of the queue with a number. The queue may have been deleted, in which
// case m.queues has the tombstone in its place.
func (v View) nameOf(number uint32) string {
	if queue := v.m.queues[number]; queue != v.m.tombstone {
		return queue.name
	}
	return v.m.events.deletedQueues[number]
}

// Marked returns p with the mark that it has in this cluster's history. p must not be before
// OldestEvents, or after the applied entries.
func (v View) Marked(p Position) Position {
	l := &v.m.events
	switch {
	case !p.Before(v.m.lastMark):
		p.Mark = v.m.lastMark.Mark
	case p.Before(l.firstMark):
		p.Mark = 0
	default:
		p.Mark = l.firstMark.Mark
		if e := l.lastUpTo(p); e != nil && !e.position().Before(l.firstMark) {
			p.Mark = markOf(e.at)
		}
	}
	return p
}
