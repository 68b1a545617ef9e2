package task

import "cmp"

// A run that waits in its backoff holds back the ticks of OverlapSkip and OverlapQueueOne, for up
// to an hour after the cause of its failure is gone. So a tick that such a run holds back ends the
// backoff, if the run is a single task and nobody has chosen its retry policy.
//
// Invariant: a task with the built-in attempt limit has at most defaultMaxAttempts attempts left,
// because each added attempt follows a failure, and the added attempts are removed when its
// failures are reset.

// longestRetrying is the longest total of the built-in backoffs: twelve that double from a second,
// and twelve of the maximum.
const longestRetrying = (1<<12-1)*defaultBackoffInitial + (defaultMaxAttempts-13)*defaultBackoffMaximum

// noteBackoff records that a task waits after a failure. minDelay is the wait that its handler has
// asked for.
func (m *Machine) noteBackoff(r *record, minDelay Duration) {
	m.noteDelayStart(r)
	if m.level >= levelTickEndsBackoff && r.flags&flagFromSchedule != 0 && minDelay <= 0 &&
		m.coldOf(r).backoff.IsZero() && m.queueOf(r).settings.Backoff.IsZero() {
		m.tasks.extend(r).basis = basisBackoff
	}
}

// endBackoffs makes the runs pending that hold back a tick only because of the built-in retry policy.
func (s *schedule) endBackoffs(m *Machine) {
	if s.policy.Overlap != OverlapSkip && s.policy.Overlap != OverlapQueueOne {
		return
	}
	for _, id := range s.live {
		if m.groupOf(id) != NoGroup {
			continue
		}
		i := m.index.Get(id)
		r := m.tasks.At(i)
		x := m.tasks.extra(r)
		if r.state != Scheduled || x.basis != basisBackoff || x.at <= m.now {
			continue
		}
		added, builtIn := m.addedAttempts(r)
		if !builtIn {
			continue
		}
		m.toPending(i, r)
		// Add an attempt until two times have reached longestRetrying: the task's age, and the
		// added attempts multiplied by the time since the last one started. The age alone is not
		// enough, because it includes waiting for a worker and running.
		if m.now-r.enqueued < longestRetrying || added == 0 || m.now-x.started < longestRetrying/Duration(added) {
			m.tasks.reshape(r, func(shape *shape) { shape.maxAttempts = increment(shape.maxAttempts, m.level) })
		}
	}
}

// addedAttempts returns how many attempts ticks have added to a task's limit. It returns false
// unless the task is a single task of a schedule, and has the built-in limit. A task does not
// record where its limit came from, so its schedule and queue must set none now, and the limit must
// be one that could have grown from the default.
func (m *Machine) addedAttempts(r *record) (added uint16, builtIn bool) {
	limit := m.tasks.shape(r).maxAttempts
	if r.flags&(flagFromSchedule|flagWorkflow|flagBatch) != flagFromSchedule ||
		limit < defaultMaxAttempts || limit-defaultMaxAttempts > m.tasks.extra(r).failures {
		return 0, false
	}
	c := m.coldOf(r)
	s := m.schedules.byName[c.tick.schedule]
	q := m.queueNames[cmp.Or(c.origin, m.queueOf(r).name)]
	if s == nil || (s.groupSize == 0 && s.unexpandedTask().MaxAttempts != 0) || (q != nil && q.settings.MaxAttempts != 0) {
		return 0, false
	}
	return limit - defaultMaxAttempts, true
}

// resetFailures restarts a task's count of failures, and removes the attempts that ticks have
// added. The task must have been touched.
func (m *Machine) resetFailures(r *record) {
	if added, _ := m.addedAttempts(r); added > 0 && m.level >= levelTickEndsBackoff {
		m.tasks.reshape(r, func(s *shape) { s.maxAttempts -= added })
	}
	m.tasks.extend(r).failures = 0
}
