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

// HoldTasks places a hold, unless the target has one that ends later. It creates the queue if necessary.
type HoldTasks struct {
	Queue  string
	Target HoldTarget
	For    Duration // 0 means until it is lifted
	Reason string
	SetBy  string
	// Team is the team that the leader charges for the hold; see Machine.AdmitsControls. It is not written to the log.
	Team Team
}

// LiftHold ends the hold on a target. Items[0].Other is 1 if there was one.
type LiftHold struct {
	Queue  string
	Target HoldTarget
}

// KeyHold makes a snooze hold the fair key of its task; see Outcome.Hold.
type KeyHold struct{ Reason string }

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

// holdTable holds the holds of all queues.
type holdTable struct {
	byStored map[uniqueKey]*hold
	ending   indexed[*hold, byEnd]
	hashes   hashSum
}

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

func (*HoldTasks) opcode() opcode      { return opHoldTasks }
func (*HoldTasks) level() uint32       { return LevelHolds }
func (*HoldTasks) creates() creation   { return creation{} }
func (c *HoldTasks) needs(w *needWalk) { w.controls(c, NeedSignal) }

func (c *HoldTasks) isNoOp(m *Machine) bool {
	q, ok := m.queueNames[c.Queue]
	return ok && q.isOutlasted(new(m.newHold(c)))
}

func (c *HoldTasks) apply(m *Machine) Result {
	if m.level < LevelHolds || c.For < 0 {
		return Result{Code: Invalid}
	}
	q, code := m.queueFor(c.Queue)
	if code != OK {
		return Result{Code: code}
	}
	if c.Target.Scope == HoldKind && q.heldKinds >= maxKindHolds && q.holds.get(c.Target) == nil {
		return Result{Code: TooManyHolds}
	}
	m.placeHold(q, m.newHold(c))
	return Result{}
}

// newHold returns the hold that a command asks for. Its strings alias the command's.
func (m *Machine) newHold(c *HoldTasks) ActiveHold {
	h := ActiveHold{Target: c.Target, Reason: truncateText(c.Reason, MaxHoldReason), SetBy: truncateText(c.SetBy, MaxHoldReason), SetAt: m.now}
	if c.For > 0 {
		h.Until = after(m.now, c.For)
	}
	return h
}

// holdsKey reports whether an outcome holds the fair key of its task.
func (m *Machine) holdsKey(o *Outcome) bool {
	return o.Hold != nil && o.Kind == OutcomeSnooze && o.Delay > 0 && m.level >= LevelHolds
}

// holdOwnKey places the hold of a running task's outcome. No budget refuses it: there is at most one for each fair key of a task that was
// admitted, and it counts against the admission of further tasks.
func (m *Machine) holdOwnKey(r *record, o *Outcome) {
	target := HoldTarget{HoldKey, m.keysOf(r).fairKey}
	h := m.newHold(&HoldTasks{Target: target, For: o.Delay, Reason: o.Hold.Reason, SetBy: m.sessions.all[r.owner].worker})
	h.Task = r.id
	m.placeHold(m.queueOf(r), h)
}

// waitForHold ends the lease of a task whose handler has held its key, without counting the attempt. The task waits in its lane, so that it
// keeps its place and starts when the hold is lifted.
func (m *Machine) waitForHold(s slot, r *record) {
	m.leave(s, r)
	m.clearLostLeases(r)
	m.tasks.extend(r).attempt--
	m.placeReturned(r)
	m.transit(s, r, Pending)
}

// placeReturned puts a task whose lease did not count as an attempt at the front. A worker often has several tasks of a key when the key is
// held. They return in the order of their IDs, whatever the order of their outcomes.
func (m *Machine) placeReturned(r *record) {
	if m.queueOf(r).holds.get(HoldTarget{HoldKey, m.keysOf(r).fairKey}) == nil {
		m.placeFirst(r)
		return
	}
	r.order = heldOrder(r.id)
	m.tasks.setAt(r, 0)
}

// heldOrder is below every order that placeFirst assigns.
func heldOrder(id ID) int64 { return math.MinInt64 + int64(id) }

// isOutlasted reports whether the target of a new hold has one that takes precedence. If both end together, a handler's hold loses.
func (q *queue) isOutlasted(next *ActiveHold) bool {
	h := q.holds.get(next.Target)
	return h != nil && (h.end() > next.end() || h.end() == next.end() && next.Task != 0)
}

// placeHold creates or extends a hold.
func (m *Machine) placeHold(q *queue, next ActiveHold) {
	if q.isOutlasted(&next) {
		return
	}
	h := q.holds.get(next.Target)
	if h == nil {
		h = &hold{queue: q.number, stored: next.Target.storedKey(q.number)}
		h.Target = HoldTarget{next.Target.Scope, strings.Clone(next.Target.Name)}
		m.holds.byStored[h.stored] = h
		q.holds.add(h.Target, h)
		m.markHeld(q, h.Target, true)
	} else {
		m.countControl(q, -h.footprint())
	}
	next.Target, next.Reason, next.SetBy = h.Target, strings.Clone(next.Reason), strings.Clone(next.SetBy)
	h.ActiveHold = next
	m.countControl(q, h.footprint())
	m.touchHold(h)
}

// touchHold marks a changed hold for saving and rehashing, and updates its position among those that end.
func (m *Machine) touchHold(h *hold) {
	m.dirty.keyed(KindHold, h.stored)
	m.holds.hashes.changed(h)
	switch ending, at := &m.holds.ending, int(h.place)-1; {
	case h.Until != 0 && at < 0:
		ending.add(byEnd{}, h)
	case h.Until != 0:
		ending.fix(byEnd{}, at)
	case at >= 0:
		ending.remove(byEnd{}, at)
	}
}

func (*LiftHold) opcode() opcode    { return opLiftHold }
func (*LiftHold) level() uint32     { return LevelHolds }
func (*LiftHold) creates() creation { return creation{} }
func (*LiftHold) needs(*needWalk)   {}

func (c *LiftHold) isNoOp(m *Machine) bool {
	_, held := m.HoldOf(c.Queue, c.Target)
	return !held
}

func (c *LiftHold) apply(m *Machine) Result {
	q, ok := m.queueNames[c.Queue]
	switch {
	case m.level < LevelHolds:
		return Result{Code: Invalid}
	case !ok:
		return Result{Code: NoSuchQueue}
	}
	h := q.holds.get(c.Target)
	if h != nil {
		m.endHold(h)
	}
	return Result{Items: []Item{{Other: uint64(b2i(h != nil))}}}
}

// stepHolds ends the holds that are due. It runs before an entry's commands. If more are due than one entry may end, a Tick follows.
func (m *Machine) stepHolds() {
	for n := 0; len(m.holds.ending) > 0 && m.holds.ending[0].Until <= m.now && n < m.bounds.transitions && !m.RewindingTime(); n++ {
		m.endHold(m.holds.ending[0])
	}
}

func (m *Machine) endHold(h *hold) {
	q := m.queues[h.queue]
	h.Until = 0 // removes it from those that end
	m.touchHold(h)
	m.holds.hashes.drop(h)
	delete(m.holds.byStored, h.stored)
	q.holds.remove(h.Target)
	m.countControl(q, -h.footprint())
	m.markHeld(q, h.Target, false)
	if q.live[Pending] > 0 {
		m.announce(q)
	}
}

// markHeld closes or opens the part of the ready tree that belongs to a target.
func (m *Machine) markHeld(q *queue, target HoldTarget, held bool) {
	switch target.Scope {
	case HoldKey:
		m.markKeyHeld(q, m.fairKeyFor(q, target.Name), held)
	case HoldKind:
		m.markKindHeld(q, target.Name, held)
	case HoldQueue:
		q.held = held
	}
}

func (m *Machine) markKeyHeld(q *queue, t *fairKey, held bool) {
	sign := 2*b2i(held) - 1
	t.held = held
	m.fairKeys.controlled += sign * b2i(t.own == nil)
	for _, i := range t.shares {
		share := m.tree.at(i)
		class, tasks := m.tree.at(share.parent), sign*int(share.children.tasks)
		class.children.tasks -= uint32(tasks)
		if !class.held {
			q.heldTasks += tasks
		}
	}
	m.updateShares(t)
	m.dropFairKeyIfUnused(t)
}

func (m *Machine) markKindHeld(q *queue, kind string, held bool) {
	sign := 2*b2i(held) - 1
	q.heldKinds += sign
	number, known := m.kinds.numbers[kind]
	for _, i := range q.classes {
		if class := m.tree.at(i); known && class.index == number {
			class.held = held
			q.heldTasks += sign * int(class.children.tasks)
			m.updateNode(i, m.tree.contribution(i))
		}
	}
}

// isKindHeld reports whether a queue has a hold on the kind with the given number.
func (m *Machine) isKindHeld(q *queue, kind uint32) bool {
	return q.heldKinds > 0 && q.holds.get(HoldTarget{HoldKind, *m.kinds.at(kind)}) != nil
}

// countInShare counts a task that enters (+1) or leaves (-1) a share of the fair key t.
func (m *Machine) countInShare(q *queue, t *fairKey, share *node, change int) {
	class := m.tree.at(share.parent)
	share.children.tasks += uint32(change)
	if !t.held {
		class.children.tasks += uint32(change)
	}
	if t.held || class.held {
		q.heldTasks += change
	}
}

// rewindHold corrects the times of a hold after the state time was set back.
func (m *Machine) rewindHold(h *hold) {
	h.Until, h.SetAt = m.timeRewind.counted(h.Until, h.SetAt), m.timeRewind.past(h.SetAt)
	m.touchHold(h)
}
