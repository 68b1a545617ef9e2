package task

// maxUnreachedText is how much of the reason is kept, in bytes.
const maxUnreachedText = 128

// Unreached describes consecutive leases in which a worker could not pass a task to its handler,
// for example because an HTTP endpoint responded with 503. Such leases use no attempt, so nothing
// else distinguishes them from a handler's own snooze. The health of a schedule or queue depends on
// them, and a worker uses their duration to stop postponing a task.
type Unreached struct {
	Since  Time   // when the first of the leases ended; 0 if there is none
	Reason string // of the last lease
}

// noteUnreached extends or ends the series with the outcome of a lease. The Data of a snooze is the
// reason.
func (m *Machine) noteUnreached(slot slot, rec *record, outcome *Outcome) {
	if outcome.Kind == OutcomeUnstarted {
		return
	}

	index := &m.queueOf(rec).unreached
	if !outcome.isUnreached() && outcome.Kind != OutcomeRelease && outcome.Kind != OutcomeLost {
		index.reached = max(index.reached, m.tasks.extra(rec).token)
	}

	// Below levelUnreachedTime, only the tasks of schedules have a series.
	scheduled := rec.flags&flagScheduled != 0
	if m.level < LevelUnreached || !scheduled && m.level < levelUnreachedTime {
		return
	}
	if !scheduled && rec.cold == 0 && !outcome.isUnreached() {
		return // a task without cold fields has no series to end
	}

	cold := m.coldOf(rec)
	var next Unreached // the zero value ends the series
	if outcome.isUnreached() {
		next.Since = first(cold.unreached.Since, m.now)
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
