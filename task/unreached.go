package task

// LevelUnreached is the feature level from which a snooze can say that the task did not reach its handler.
const LevelUnreached = level8

// maxUnreachedText is how much of the reason is kept, in bytes.
const maxUnreachedText = 128

// Unreached describes consecutive leases in which a worker could not pass a task to its handler, for example because an HTTP endpoint
// responded with 503. Such leases use no attempt, so nothing else distinguishes them from a handler's own snooze. Only the tasks of
// schedules record them, because only the health of a schedule depends on them.
type Unreached struct {
	Since  Time   // when the first of the leases ended; 0 if there is none
	Reason string // of the last lease
}

// noteUnreached extends or ends the series with the outcome of a lease. The Data of a snooze is the reason.
func (m *Machine) noteUnreached(s slot, r *record, o *Outcome) {
	if m.level < LevelUnreached || r.flags&flagScheduled == 0 {
		return
	}
	c, next := m.coldOf(r), Unreached{}
	if o.isUnreached() {
		next = Unreached{Since: first(c.unreached.Since, m.now), Reason: cut(string(o.Data), maxUnreachedText)}
	}
	if next != c.unreached {
		c.unreached = next
		m.touch(s, r)
		m.setCold(r, c)
	}
}

func (o *Outcome) isUnreached() bool { return o.Kind == OutcomeSnooze && len(o.Data) > 0 }
