package outbox

import (
	"slices"
	"time"
)

// The kinds of heads. They take turns, so that no kind can starve another.
const (
	fresh    = iota // it has no error
	retried         // it has an error
	doubtful        // it also has a sent_at, which only a request can renew before the servers forget it
	kinds
)

// laneName identifies a lane. The oversized rows of a queue have their own, because their refusals
// say nothing about its room.
type laneName struct {
	queue     string
	oversized bool
}

// lane paces the rows of one queue, except for fresh heads: only a request shows whether a row
// needs room.
//
// After a batch in which the queue refused a row for lack of room, the next batch has twice as many
// paced rows as the queue accepted. If it accepted none, the lane sends one, the probe, per
// probeInterval. A batch without refusals can only widen the window. So the refusals are at most
// proportional to the rows, plus the probes.
//
// A refused row rejoins its lane at the end, so the probe rotates, and a large row does not hold
// back smaller ones.
type lane struct {
	laneName
	rows    int             // entries that refer to this lane
	heads   [kinds][]*entry // first in, first out; some may no longer be heads
	turn    int             // the kind that is taken next
	window  int             // how many paced rows the next batch may have
	probeAt time.Time       // no paced row is sent before this time
}

func (l *lane) push(e *entry) {
	kind := retried
	if e.state == waiting {
		kind = fresh
	} else if e.inDoubt {
		kind = doubtful
	}
	l.heads[kind] = append(l.heads[kind], e)
	e.queued = true
}

// pop returns the next queued row that is still a head, or nil. Without room, it returns only fresh
// heads.
func (l *lane) pop(hasRoom bool, isHead func(*entry) bool) *entry {
	if !hasRoom {
		return l.popKind(fresh, isHead)
	}
	for range kinds {
		e := l.popKind(l.turn, isHead)
		l.turn = (l.turn + 1) % kinds
		if e != nil {
			return e
		}
	}
	return nil
}

func (l *lane) popKind(kind int, isHead func(*entry) bool) *entry {
	for len(l.heads[kind]) > 0 {
		e := l.heads[kind][0]
		l.heads[kind][0] = nil
		l.heads[kind] = l.heads[kind][1:]
		e.queued = false
		if isHead(e) {
			return e
		}
	}
	return nil
}

func (l *lane) hasHeads() bool {
	return slices.ContainsFunc(l.heads[:], func(heads []*entry) bool { return len(heads) > 0 })
}

// room returns how many paced rows a batch may take now.
func (l *lane) room(now time.Time) int {
	if now.Before(l.probeAt) {
		return 0
	}
	return l.window
}

// adjust sets the pace from the numbers of rows that the queue has accepted in a batch, and refused
// for lack of room.
func (l *lane) adjust(accepted, refused int, now time.Time) {
	switch {
	case refused == 0:
		l.window = max(l.window, 2*accepted)
	case accepted == 0:
		l.window = 1
		l.probeAt = now.Add(probeInterval)
	default:
		l.window = 2 * accepted
	}
}
