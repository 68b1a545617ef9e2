package task

import "slices"

// This file decides which queues an entry reports in Effects.Ready. The dispatcher then looks for a
// task for every idle worker of those queues, which is costly if there are thousands.
//
// Whatever may let a task start announces its queue. From levelQuietQueues on, the end of the entry
// drops the announcements that can no longer lead to a lease:
//
//   - The queue only gained tasks, and the same entry has leased them all.
//   - The queue's limits let none of its tasks start. Whatever lifts a limit announces it again.

// announcements holds what the current entry has announced.
//
// Invariant: queue.announced is set exactly for the queues in the list.
type announcements struct {
	queues   []*queue
	arrivals []arrival
}

// arrival is a task that has become pending in a queue.
type arrival struct {
	queue *queue
	id    ID
}

// announce notes that a pending task of a queue may now be able to start.
func (m *Machine) announce(queue *queue) {
	m.announcements.add(queue)
	queue.wakesWorkers = true
}

// announceArrival is announce for a task that has become pending. It has no effect if the task is
// no longer pending at the end of the entry.
func (m *Machine) announceArrival(queue *queue, id ID) {
	m.announcements.add(queue)
	m.announcements.arrivals = append(m.announcements.arrivals, arrival{queue, id})
}

func (a *announcements) add(queue *queue) {
	if !queue.announced {
		queue.announced = true
		a.queues = append(a.queues, queue)
	}
}

// endAnnouncements moves the announced queues to Effects.Ready.
func (m *Machine) endAnnouncements() {
	all := &m.announcements
	for _, arrived := range all.arrivals {
		if !arrived.queue.wakesWorkers && m.liveState(arrived.id) == Pending {
			arrived.queue.wakesWorkers = true
		}
	}

	for _, queue := range all.queues {
		if m.level < levelQuietQueues || (queue.wakesWorkers && queue.mayStart()) {
			m.effects.Ready = append(m.effects.Ready, queue.name)
		}
		queue.announced = false
		queue.wakesWorkers = false
	}

	all.queues = all.queues[:0]
	all.arrivals = all.arrivals[:0]
}

// mayStart reports whether the queue has a pending task that no limit, hold or breaker keeps from
// starting.
func (q *queue) mayStart() bool {
	return q.freeSlots() > 0 && slices.ContainsFunc(q.stages, (*stage).hasOpenClass)
}

func (s *stage) hasOpenClass() bool { return s.nonEmpty != [riskCount]uint16{} }
