package task

import (
	"cmp"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// NewTask.GiveUpAfter is a time to live that does not end when the task starts. Once the period has
// passed, no attempt starts or resumes, and a waiting task expires. A running attempt may finish,
// but the task expires if it returns to waiting.
//
// Three places enforce the limit: the timer of a waiting task (deadline), the end of an attempt
// (finishOne), and a lease, which can precede the timer's Tick (nextTask).
//
// The limit is a cold field, so that tasks without one do not grow.
//
// Invariant: a task has flagGivesUp if and only if its giveUp.at is set.

// giveUp is the limit of a task. The zero value means that there is none.
type giveUp struct {
	period Duration
	at     Time // when the period ends; 0 once a graceful cancellation's deadline has replaced it
	// countedAt is the state time from which at was computed, or 0 if at follows from an absolute
	// time. A rewind moves both by the same amount.
	countedAt Time
}

func (g giveUp) append(b []byte) []byte {
	b = wire.AppendInt(b, g.period)
	b = wire.AppendInt(b, g.at)
	return wire.AppendInt(b, g.countedAt)
}

func (r *reader) giveUp() giveUp {
	return giveUp{
		period:    r.Int(),
		at:        r.Int(),
		countedAt: r.Int(),
	}
}

// endAfter makes the limit end when left has passed, counted from the task's run time or from now,
// whichever is later. delay is the delay by which the run time was specified, or 0.
func (g *giveUp) endAfter(left Duration, now, runAt Time, delay Duration) {
	g.at = after(max(now, runAt), left)
	g.countedAt = now
	if isAbsolute := runAt > now && delay <= 0; isAbsolute {
		g.countedAt = 0
	}
}

// newGiveUp returns the limit of a task that is created now.
func newGiveUp(task *NewTask, now Time) giveUp {
	if task.GiveUpAfter <= 0 {
		return giveUp{}
	}
	limit := giveUp{period: task.GiveUpAfter}
	limit.endAfter(limit.period, now, task.runAt(now), task.Delay)
	return limit
}

// giveUpAt returns when a task's period ends, or 0 if it has no limit.
func (m *Machine) giveUpAt(rec *record) Time {
	if rec.flags&flagGivesUp == 0 {
		return 0
	}
	limit, _ := m.leadingCold(rec)
	return limit.at
}

// hasGivenUp reports whether a task's period has passed.
func (m *Machine) hasGivenUp(rec *record) bool {
	return rec.flags&flagGivesUp != 0 && m.giveUpAt(rec) <= m.now
}

// deadline returns when a task's timer must fire, or 0 if it needs no timer.
func (m *Machine) deadline(rec *record) Time {
	at := m.tasks.stateDeadline(rec)
	if rec.flags&flagGivesUp == 0 || !waits(rec.state) {
		return at
	}
	limit := m.giveUpAt(rec)
	return min(cmp.Or(at, limit), limit)
}

// setGiveUp stores the limit of a live task, and updates its timer. A task that is being cancelled
// gracefully gets no end, so that its compensations can run.
func (m *Machine) setGiveUp(slot slot, rec *record, limit giveUp) {
	cold := m.coldOf(rec)
	if cold.stepState().cancel.Reason != NoReason {
		limit = giveUp{period: limit.period}
	}
	if limit == cold.giveUp {
		return
	}

	m.touch(slot, rec)
	cold.giveUp = limit
	m.setCold(rec, cold)
	m.timers.set(slot, m.deadline(rec))
}

// restartGiveUp starts a new period at runAt. If period is 0, it is as long as the old one.
func (m *Machine) restartGiveUp(slot slot, rec *record, period Duration, runAt Time, delay Duration) {
	limit, _ := m.leadingCold(rec)
	limit.period = cmp.Or(max(period, 0), limit.period)
	if limit.period != 0 {
		limit.endAfter(limit.period, m.now, runAt, delay)
		m.setGiveUp(slot, rec, limit)
	}
}

// moveGiveUp is moveExpiry for the limit: if the task has not started, the rest of its period
// counts from runAt. It must be called before the task's run time is changed.
func (m *Machine) moveGiveUp(slot slot, rec *record, runAt Time, delay Duration) {
	extra := m.tasks.extra(rec)
	from := m.now
	if rec.state == Scheduled {
		from = max(from, extra.at)
	}

	hasStarted := extra.token != 0 || extra.attempt > 0 // an imported task has no token
	if limit, _ := m.leadingCold(rec); limit.at > from && !hasStarted {
		limit.endAfter(limit.at-from, m.now, runAt, delay)
		m.setGiveUp(slot, rec, limit)
	}
}

// dropGiveUp ends the limit of a task whose graceful cancellation has been requested.
func (m *Machine) dropGiveUp(slot slot, rec *record) {
	limit, _ := m.leadingCold(rec)
	m.setGiveUp(slot, rec, giveUp{period: limit.period})
}

// rewindGiveUp corrects the limit of a task after the state time was set back.
func (m *Machine) rewindGiveUp(slot slot, rec *record) {
	if limit, _ := m.leadingCold(rec); limit.countedAt != 0 {
		limit.at = m.timeRewind.counted(limit.at, limit.countedAt)
		limit.countedAt = m.timeRewind.past(limit.countedAt)
		m.setGiveUp(slot, rec, limit)
	}
}

// giveUp returns the limit of an imported task. If the task has a period but no end, the period
// starts as for a new task.
func (t *ImportedTask) giveUp(now Time) giveUp {
	if t.GiveUpAfter > 0 && t.GiveUpAt > 0 {
		return giveUp{period: t.GiveUpAfter, at: t.GiveUpAt}
	}
	return newGiveUp(&NewTask{GiveUpAfter: t.GiveUpAfter, RunAt: t.RunAt}, now)
}

// GaveUp reports whether the task has expired after the end of its GiveUpAfter period, as opposed
// to an earlier TTL.
func (t *Task) GaveUp() bool {
	return t.Reason == ReasonExpired && t.GiveUpAt != 0 && t.GiveUpAt <= t.FinishedAt
}
