package task

import "cmp"

// maxUnreachedText is the maximum length of Unreached.Reason, in bytes.
const maxUnreachedText = 128

// Unreached describes a series of consecutive leases in which a worker could not pass a task to its
// handler, for example because an HTTP endpoint responded with 503. The worker snoozes such a task,
// which uses no attempt, so without this record an outage would look like the handler's own snooze.
//
// The health of a schedule or queue depends on these series, and a worker uses the duration of a
// series to decide when to stop postponing the task.
type Unreached struct {
	Since  Time   // when the first of the leases ended; 0 if there is none
	Reason string // why the latest lease did not reach the handler
}

// noteUnreached updates a task's Unreached series with the outcome of a lease. A snooze that has a
// reason in Outcome.Data starts or extends the series. The release of a task that was never started
// changes nothing, and any other outcome ends the series.
func (m *Machine) noteUnreached(slot slot, rec *record, outcome *Outcome) {
	if outcome.Kind == OutcomeUnstarted {
		return
	}

	// The queue remembers the newest lease that is known to have reached a handler. A released or
	// lost lease does not show whether the handler was reached.
	index := &m.queueOf(rec).unreached
	reachedHandler := !outcome.isUnreached() &&
		outcome.Kind != OutcomeRelease && outcome.Kind != OutcomeLost
	if reachedHandler {
		index.reached = max(index.reached, m.tasks.extra(rec).token)
	}

	// Below levelUnreachedTime, only the tasks of schedules have a series.
	createdBySchedule := rec.flags&flagFromSchedule != 0
	if m.level < LevelUnreached || (!createdBySchedule && m.level < levelUnreachedTime) {
		return
	}

	// The series is one of the task's optional, or cold, fields. A task without them has no series to
	// end.
	hasColdFields := rec.cold != 0
	if !createdBySchedule && !hasColdFields && !outcome.isUnreached() {
		return
	}

	cold := m.coldOf(rec)
	var next Unreached // the zero value ends the series
	if outcome.isUnreached() {
		next.Since = cmp.Or(cold.unreached.Since, m.now)
		if m.level >= levelUnreachedTime {
			next.Since = min(next.Since, m.now) // the clock may have been set back
		}
		next.Reason = cut(string(outcome.Data), maxUnreachedText)
	}

	if next != cold.unreached {
		cold.unreached = next
		m.touch(slot, rec)
		m.setCold(rec, cold)
		index.set(slot, next.Since)
	}
}

// endUnreached ends the series of a task whose attempt has timed out, and so has no outcome.
func (m *Machine) endUnreached(slot slot, rec *record) {
	if m.level >= levelUnreachedTime {
		m.noteUnreached(slot, rec, &Outcome{Kind: OutcomeFail})
	}
}

// unreachedFor returns how long the series has lasted, or 0.
func (m *Machine) unreachedFor(unreached Unreached) Duration {
	if m.level < levelUnreachedTime || unreached.Since == 0 {
		return 0
	}
	return max(m.now-unreached.Since, 0)
}

// isUnreached reports whether the outcome says that the task did not reach its handler.
func (o *Outcome) isUnreached() bool { return o.Kind == OutcomeSnooze && len(o.Data) > 0 }
