package task

import (
	"cmp"
	"math"
	"strings"
)

// A hold closes one level of the ready tree: the shares of a fair key, the classes of a kind, or the queue. The tasks stay in their lanes,
// so they keep their order and add no cost to the dispatch of other tasks.

// Limits of holds.
const (
	// MaxHoldReason is the length in bytes to which a hold's reason and author are truncated.
	MaxHoldReason = 256
	// maxKindHolds limits the held kinds of a queue, so that one response can list them.
	maxKindHolds = 1000
)

// HoldScope is the kind of target that a hold has.
type HoldScope uint8

// The scopes of holds. Their numbers are part of the on-disk formats.
const (
	HoldKey HoldScope = iota + 1
	HoldKind
	HoldQueue
)

// HoldTarget selects the tasks of a queue that a hold covers.
type HoldTarget struct {
	Scope HoldScope
	Name  string // the fair key or kind; empty for the tasks without one, and for HoldQueue
}

// ActiveHold is a hold that is in force. It keeps the tasks of its target from being leased.
type ActiveHold struct {
	Target HoldTarget
	Until  Time // 0 if it lasts until it is lifted
	Reason string
	SetBy  string // the caller, or the worker whose handler set it
	SetAt  Time
	Task   ID // the task whose handler set it, or 0
}

// hold is the record of an ActiveHold.
//
// Invariant: a hold exists exactly while its target is marked, in fairKey.held, in node.held of the kind's classes, or in queue.held.
type hold struct {
	ActiveHold
	queue  uint32
	place  uint32    // position in holdTable.ending, from 1; 0 if it has no end
	stored uniqueKey // its key in the state file
	hashPart
}

// holdTable has the holds of all queues. The machine reaches it through the row of KindHold in recordKinds.
//
// Invariant: byStored has every hold, ending has those with an end, and queue.holds has those of each queue.
type holdTable struct {
	byStored map[uniqueKey]*hold
	ending   indexed[*hold, byEnd]
	hashes   hashSum
}

func newHoldTable() holdTable { return holdTable{byStored: map[uniqueKey]*hold{}} }

// byEnd orders holds by their ends, and breaks ties in the same way on every member.
type byEnd struct{}

func (byEnd) less(a, b *hold) bool {
	if a.Until != b.Until {
		return a.Until < b.Until
	}
	return cmp.Or(cmp.Compare(a.queue, b.queue), a.compare(b.Target)) < 0
}

func (byEnd) setPosition(h *hold, place int) { h.place = uint32(place) }

func (h *hold) compare(t HoldTarget) int {
	return cmp.Or(cmp.Compare(h.Target.Scope, t.Scope), strings.Compare(h.Target.Name, t.Name))
}

// end is Until, or the largest time for a hold that lasts until it is lifted.
func (h *ActiveHold) end() Time { return first(h.Until, math.MaxInt64) }

// storedKey returns the key of a target's hold in the state file. No queue number has the highest bit, so it differs from every fair key's.
func (t HoldTarget) storedKey(queue uint32) uniqueKey {
	return makeUniqueKey(queue|1<<31, string(t.append(nil)))
}

// isOutlasted reports whether the target of a new hold has one that takes precedence. If both end together, a handler's hold loses.
func (q *queue) isOutlasted(next *ActiveHold) bool {
	h := q.holds.get(next.Target)
	return h != nil && (h.end() > next.end() || h.end() == next.end() && next.Task != 0)
}

// place creates or extends a hold.
func (t *holdTable) place(m *Machine, q *queue, next ActiveHold) {
	if q.isOutlasted(&next) {
		return
	}
	h := q.holds.get(next.Target)
	if h == nil {
		h = &hold{queue: q.number, stored: next.Target.storedKey(q.number)}
		h.Target = HoldTarget{next.Target.Scope, strings.Clone(next.Target.Name)}
		t.byStored[h.stored] = h
		q.holds.add(h.Target, h)
		h.Target.mark(m, q, true)
	} else {
		q.countControl(m, -h.footprint())
	}
	next.Target, next.Reason, next.SetBy = h.Target, strings.Clone(next.Reason), strings.Clone(next.SetBy)
	h.ActiveHold = next
	q.countControl(m, h.footprint())
	t.touch(m, h)
}

// touch marks a changed hold for saving and rehashing, and updates its position among those that end.
func (t *holdTable) touch(m *Machine, h *hold) {
	m.dirty.keyed(KindHold, h.stored)
	t.hashes.changed(h)
	switch ending, at := &t.ending, int(h.place)-1; {
	case h.Until != 0 && at < 0:
		ending.add(byEnd{}, h)
	case h.Until != 0:
		ending.fix(byEnd{}, at)
	case at >= 0:
		ending.remove(byEnd{}, at)
	}
}

func (t *holdTable) end(m *Machine, h *hold) {
	q := m.queues[h.queue]
	h.Until = 0 // removes it from those that end
	t.touch(m, h)
	t.hashes.drop(h)
	delete(t.byStored, h.stored)
	q.holds.remove(h.Target)
	q.countControl(m, -h.footprint())
	h.Target.mark(m, q, false)
	if q.live[Pending] > 0 {
		m.announce(q)
	}
}

// next returns when the next hold ends.
func (t *holdTable) next() (Time, bool) {
	if len(t.ending) == 0 {
		return 0, false
	}
	return t.ending[0].Until, true
}

// expire ends the holds that are due. If more are due than one entry may end, a Tick follows.
func (t *holdTable) expire(m *Machine) {
	for n := 0; len(t.ending) > 0 && t.ending[0].Until <= m.now && n < m.bounds.transitions && !m.RewindingTime(); n++ {
		t.end(m, t.ending[0])
	}
}

// rewind corrects the times of a hold after the state time was set back.
func (t *holdTable) rewind(m *Machine, key uniqueKey) {
	h := t.byStored[key]
	h.Until, h.SetAt = m.timeRewind.counted(h.Until, h.SetAt), m.timeRewind.past(h.SetAt)
	t.touch(m, h)
}
