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
func (m *Machine) noteUnreached(s slot, r *record, o *Outcome) {
	if o.Kind == OutcomeUnstarted {
		return
	}
	index := &m.queueOf(r).unreached
	if !o.isUnreached() && o.Kind != OutcomeRelease && o.Kind != OutcomeLost {
		index.reached = max(index.reached, m.tasks.extra(r).token)
	}
	scheduled := r.flags&flagScheduled != 0
	if m.level < LevelUnreached || !scheduled && (m.level < levelUnreachedTime || r.cold == 0 && !o.isUnreached()) {
		return
	}
	c, next := m.coldOf(r), Unreached{}
	if o.isUnreached() {
		next.Since = first(c.unreached.Since, m.now)
		if m.level >= levelUnreachedTime {
			next.Since = min(next.Since, m.now) // the clock may have been set back
		}
		next.Reason = cut(string(o.Data), maxUnreachedText)
	}
	if next != c.unreached {
		c.unreached = next
		m.touch(s, r)
		m.setCold(r, c)
		index.set(s, next.Since)
	}
}

// endUnreached ends the series of a task whose attempt has timed out, and so has no outcome.
func (m *Machine) endUnreached(s slot, r *record) {
	if m.level >= levelUnreachedTime {
		m.noteUnreached(s, r, &Outcome{Kind: OutcomeFail})
	}
}

// unreachedFor returns how long the series has lasted, or 0.
func (m *Machine) unreachedFor(u Unreached) Duration {
	if m.level < levelUnreachedTime || u.Since == 0 {
		return 0
	}
	return max(m.now-u.Since, 0)
}

func (o *Outcome) isUnreached() bool { return o.Kind == OutcomeSnooze && len(o.Data) > 0 }
