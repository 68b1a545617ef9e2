package task

import (
	"iter"
	"math"
)

// This file connects holds to the ready tree.

// mark closes or opens the part of the ready tree that belongs to the target.
func (t HoldTarget) mark(m *Machine, q *queue, held bool) {
	switch t.Scope {
	case HoldKey:
		m.fairKeyFor(q, t.Name).markHeld(m, q, held)
	case HoldKind:
		q.markKindHeld(m, t.Name, held)
	case HoldQueue:
		q.held = held
	}
}

func (t *fairKey) markHeld(m *Machine, q *queue, held bool) {
	sign := 2*b2i(held) - 1
	t.held = held
	m.fairKeys.controlled += sign * b2i(t.own == nil)
	for _, i := range t.shares {
		share := m.tree.At(i)
		class := m.tree.At(share.parent)
		tasks := sign * int(share.children.tasks)
		class.children.tasks -= uint32(tasks)
		if !class.held {
			q.heldTasks += tasks
		}
	}
	m.setStanding(q, t)
	m.updateShares(t)
	m.dropFairKeyIfUnused(t)
}

func (q *queue) markKindHeld(m *Machine, kind string, held bool) {
	sign := 2*b2i(held) - 1
	q.heldKinds += sign
	for number := range m.classesOfKind(q, kind) {
		class := m.tree.At(number)
		class.held = held
		q.heldTasks += sign * int(class.children.tasks)
		m.updateNode(number, m.tree.contribution(number))
	}
}

// classesOfKind yields the classes of a queue whose tasks have the given kind, open or not.
func (m *Machine) classesOfKind(q *queue, kind string) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		number, known := m.kinds.Lookup(kind)
		for _, class := range q.classes {
			if known && m.tree.At(class).index == number && !yield(class) {
				return
			}
		}
	}
}

// isKindHeld reports whether the queue has a hold on the kind with the given number.
func (q *queue) isKindHeld(m *Machine, kind uint32) bool {
	return q.heldKinds > 0 && q.holds.Get(HoldTarget{HoldKind, *m.kinds.At(kind)}) != nil
}

// countInShare counts a task that enters (+1) or leaves (-1) a share of a fair key.
func (t *tree) countInShare(q *queue, key *fairKey, share *node, change int) {
	class := t.At(share.parent)
	share.children.tasks += uint32(change)
	if !key.held {
		class.children.tasks += uint32(change)
	}
	if key.held || class.held {
		q.heldTasks += change
	}
}

// waitForHold ends the lease of a task whose handler has held its key, without counting the
// attempt. The task waits in its lane, so that it keeps its place and starts when the hold is
// lifted.
func (m *Machine) waitForHold(s slot, r *record) {
	m.leave(s, r)
	m.clearLostLeases(r)
	m.tasks.extend(r).attempt--
	m.placeReturned(r)
	m.transit(s, r, Pending)
}

// placeReturned puts a task whose lease did not count as an attempt at the front. A worker often
// has several tasks of a key when the key is held. They return in the order of their IDs, whatever
// the order of their outcomes.
func (m *Machine) placeReturned(r *record) {
	if m.queueOf(r).holds.Get(HoldTarget{HoldKey, m.keysOf(r).fairKey}) == nil {
		m.placeFirst(r)
		return
	}
	r.order = heldOrder(r.id)
	m.tasks.setAt(r, 0)
}

// heldOrder is below every order that placeFirst assigns.
func heldOrder(id ID) int64 { return math.MinInt64 + int64(id) }
