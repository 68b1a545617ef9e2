package task

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
)

// alarm is a deadline other than a live task's timer, such as the time at which a finished workflow
// is removed. The machine keeps all alarms in one heap, and a Tick command handles those that are
// due. Alarms are not stored: loading a record sets its alarms again.
//
// Alarms are lazy: an alarm may fire before the record's current deadline, in which case the alarm
// is set again. The members of a cluster can therefore have different alarms, for example after a
// restart. A Tick has a budget, which limits the number of changes that it makes. To keep the
// members' states equal, the work that a Tick does within that budget must depend only on the
// records' own deadlines, never on the alarms.
type alarm struct {
	at   Time // when the alarm fires
	kind alarmKind
	id   uint64    // identifies the record, except for alarmUnique
	key  uniqueKey // set only for alarmUnique
}

// alarmKind says which record an alarm's id or key identifies, and what is due.
type alarmKind uint8

const (
	alarmProducer  alarmKind = iota // id is a producer that may have been idle for too long
	alarmUnique                     // key is a unique key whose window may have ended
	alarmRetention                  // id is a queue whose oldest history block may have expired
	alarmOperation                  // id is a finished bulk operation to remove
	alarmWorkflow                   // id is a finished workflow to remove
	alarmBatch                      // id is a finished batch that may be due for removal
	alarmBatchIdle                  // id is an open batch that may have been idle for too long
	alarmCallback                   // id is a batch with a callback to retry
	alarmCancel                     // id is a task whose graceful cancellation may be due
)

// Before orders alarms by time, and breaks ties in the same way on every member.
func (a *alarm) Before(b *alarm) bool {
	return cmp.Or(
		cmp.Compare(a.at, b.at),
		cmp.Compare(a.kind, b.kind),
		cmp.Compare(a.id, b.id),
		bytes.Compare(a.key[:], b.key[:]),
	) < 0
}

// alarms is a heap with the earliest alarm first.
type alarms = container.Heap[alarm, *alarm]

// firedEarly reports whether an alarm that was set for the time at precedes its record's current
// deadline. From LevelFeatures on, such an alarm counts as early even if both times have passed.
// The caller then sets a new alarm, so that records are always handled in deadline order.
func (m *Machine) firedEarly(at, deadline Time) bool {
	return deadline > m.now || (m.level >= LevelFeatures && deadline > at)
}

// stepAlarms handles due alarms until the budget is used up. Only an alarm that has an effect
// counts against the budget, not one that is obsolete or set again. Retention alarms never count.
func (m *Machine) stepAlarms() {
	for m.budget > 0 && len(m.alarms) > 0 && m.alarms[0].at <= m.now {
		due := m.alarms.Pop()
		counts := m.fireAlarm(due)
		m.budget -= b2i(counts)
	}
}

// fireAlarm handles an alarm that is due, and reports whether it counts against the budget.
func (m *Machine) fireAlarm(due alarm) (counts bool) {
	switch due.kind {
	case alarmProducer:
		return m.producerAlarm(due.id, due.at)
	case alarmUnique:
		return m.windowEnded(due.key, due.at)
	case alarmRetention:
		m.handleRetentionAlarm(m.queues[due.id], due.at)
	case alarmOperation:
		return m.operations.removalAlarm(m, ID(due.id))
	case alarmWorkflow:
		return m.workflows.removalAlarm(m, ID(due.id))
	case alarmBatch:
		return m.batches.removalAlarm(m, ID(due.id), due.at)
	case alarmBatchIdle:
		return m.batches.idleAlarm(m, ID(due.id), due.at)
	case alarmCallback:
		return m.batches.callbackAlarm(m, ID(due.id), due.at)
	case alarmCancel:
		return m.handleCancelAlarm(ID(due.id), due.at)
	}
	return false
}

// minPrunedAlarms is the number of alarms below which pruning isn't worthwhile.
const minPrunedAlarms = 64

// pruneAlarms removes obsolete alarms whenever the heap has grown by half. Otherwise the alarms of
// evicted records would take memory until their deadlines, days later. An obsolete alarm has no
// effect, so members may prune at different times.
func (m *Machine) pruneAlarms() {
	m.alarmsKept = min(m.alarmsKept, len(m.alarms))
	before := len(m.alarms)
	threshold := m.alarmsKept + m.alarmsKept/2 + minPrunedAlarms
	if before < threshold {
		return
	}

	m.alarms = slices.DeleteFunc(m.alarms, m.isObsolete)
	if len(m.alarms) < before {
		m.alarms.Rebuild()
	}
	m.alarmsKept = len(m.alarms)
}

// isObsolete reports whether an alarm can no longer have an effect, because its record is gone or,
// for retention, because another alarm has replaced it.
func (m *Machine) isObsolete(a alarm) bool {
	switch a.kind {
	case alarmProducer:
		return m.producers[a.id] == nil
	case alarmRetention:
		return m.queues[a.id].history.alarmAt != a.at
	case alarmOperation:
		return !m.operations.has(ID(a.id))
	case alarmWorkflow:
		return m.workflows.get(ID(a.id)) == nil
	case alarmBatch, alarmBatchIdle, alarmCallback:
		return m.batches.get(ID(a.id)) == nil
	case alarmCancel:
		return m.index.Get(ID(a.id)) == 0
	}
	return false
}
