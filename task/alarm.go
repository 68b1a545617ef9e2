package task

import (
	"bytes"
	"cmp"
	"slices"
)

// alarm is a deadline other than a live task's timer.
//
// Alarms are lazy: an alarm may fire before the record's current deadline, in which case the alarm
// is set again. Members can therefore have different alarms, for example after a restart. To keep
// the members' states equal, the work that a Tick does within its budget must depend only on the
// records' own deadlines, never on the alarms.
type alarm struct {
	at   Time
	kind alarmKind
	id   uint64
	key  uniqueKey
}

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
	alarmCancel                     // id is a task whose graceful cancellation may have reached its deadline
)

// before orders alarms by time, and breaks ties in the same way on every member.
func (a *alarm) before(b *alarm) bool {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.kind, b.kind), cmp.Compare(a.id, b.id), bytes.Compare(a.key[:], b.key[:])) < 0
}

// alarms is a heap with the earliest alarm first.
type alarms = heap[alarm, *alarm]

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
		v := m.alarms.pop()
		ended := false
		switch v.kind {
		case alarmProducer:
			ended = m.producerAlarm(v.id, v.at)
		case alarmUnique:
			ended = m.windowEnded(v.key, v.at)
		case alarmWorkflow:
			ended = m.workflowAlarm(ID(v.id))
		case alarmRetention:
			m.handleRetentionAlarm(m.queues[v.id], v.at)
		case alarmOperation:
			ended = m.expireOperation(ID(v.id))
		case alarmBatch:
			ended = m.batchAlarm(ID(v.id), v.at)
		case alarmBatchIdle:
			ended = m.batchIdleAlarm(ID(v.id), v.at)
		case alarmCallback:
			ended = m.callbackAlarm(ID(v.id), v.at)
		case alarmCancel:
			ended = m.handleCancelAlarm(ID(v.id), v.at)
		}
		m.budget -= b2i(ended)
	}
}

// minPrunedAlarms is the number of alarms below which pruning isn't worthwhile.
const minPrunedAlarms = 64

// pruneAlarms removes obsolete alarms whenever the heap has grown by half. Otherwise the alarms of
// evicted records would take memory until their deadlines, days later. An obsolete alarm has no
// effect, so members may prune at different times.
func (m *Machine) pruneAlarms() {
	m.alarmsKept = min(m.alarmsKept, len(m.alarms))
	before := len(m.alarms)
	if before < m.alarmsKept+m.alarmsKept/2+minPrunedAlarms {
		return
	}
	m.alarms = slices.DeleteFunc(m.alarms, m.isObsolete)
	if len(m.alarms) < before {
		m.alarms.rebuild()
	}
	m.alarmsKept = len(m.alarms)
}

func (m *Machine) isObsolete(a alarm) bool {
	switch a.kind {
	case alarmProducer:
		return m.producers[a.id] == nil
	case alarmRetention:
		return m.queues[a.id].history.alarmAt != a.at
	case alarmOperation:
		return m.operations.all[ID(a.id)] == nil
	case alarmWorkflow:
		return m.workflows.byID[ID(a.id)] == nil
	case alarmBatch, alarmBatchIdle, alarmCallback:
		return m.batches.byID[ID(a.id)] == nil
	case alarmCancel:
		return m.index.get(ID(a.id)) == 0
	}
	return false
}
