package task

import "slices"

// With QueueSettings.BegunFirst, a task that continues earlier work is marked when it becomes
// pending. Among the tasks of one priority and fair key, those that were returned to the front come
// first, then the marked ones, and then the rest.
//
// The mark is a bit of the task's order, so it is stored with the order and ends when the task gets
// a new place. Marked tasks have their own stages, which keeps each lane in ready order.

// begunBit is the mark. Machine.back counts one per task, and never reaches it.
const begunBit = 1 << 62

func isBegun(order int64) bool { return order >= begunBit }

// readyOrder returns an order without its mark. Ordered singleton keys follow it, so a marked task
// overtakes no task of such a key.
func readyOrder(order int64) int64 {
	if isBegun(order) {
		return order - begunBit
	}
	return order
}

// leaseOrder returns a value that sorts the front, the marked tasks and the rest, in that order.
func leaseOrder(order int64) int64 {
	if order < 0 {
		return order
	}
	return order ^ begunBit
}

// placeBegun is placeLast for a task that continues earlier work.
func (m *Machine) placeBegun(r *record) {
	m.placeLast(r)
	atFront := r.order < 0
	if m.queueOf(r).settings.BegunFirst && !atFront {
		r.order += begunBit
	}
}

// toBegun is toPending for a task that continues earlier work.
func (m *Machine) toBegun(s slot, r *record) {
	m.leave(s, r)
	m.placeBegun(r)
	m.transit(s, r, Pending)
}

// toBegunAt is toScheduled for a task that continues earlier work. A task that has to wait for its
// time later goes to the back.
func (m *Machine) toBegunAt(s slot, r *record, at Time) {
	if at > m.now {
		m.toScheduled(s, r, at)
		return
	}
	m.toBegun(s, r)
}

// isAnswered reports whether a signal or a child has ended a wait before its task could suspend.
// The wait is for the entries with the sorted numbers or, if there are none, for those that were
// pending during the lease.
func (j journal) isAnswered(numbers []uint32, leased Time) bool {
	var awaited []uint32
	for _, e := range j.all() {
		if containsSorted(numbers, e.number()) || (len(numbers) == 0 && e.ended() >= leased) {
			awaited = append(awaited, e.number())
			awaited = append(awaited, e.candidates()...)
		}
	}
	slices.Sort(awaited)
	for _, e := range j.all() {
		answerable := e.kind() == EntrySignal || e.kind() == EntryChild
		ended := e.state() == EntryDone || e.state() == EntryFailed
		if answerable && ended && containsSorted(awaited, e.number()) {
			return true
		}
	}
	return false
}
