package task

import "strconv"

// A lease is lost if it ends with neither an outcome nor a release, and no worker death is counted
// for it: its session expires before the start is reported, or its worker stops listing it. The
// task may have crashed that worker, or may never have started, so it uses no attempt. The count of
// lost leases bounds such repeats. It restarts when an attempt ends normally or records progress.

// isolateAfterLost is the count from which a task is isolated; see isolation.go.
const isolateAfterLost = 2

// MaxLostLeases returns the count of lost leases at which a task with the given limit on worker
// deaths is quarantined.
func MaxLostLeases(maxWorkerDeaths uint8) uint16 {
	return isolateAfterLost + max(uint16(maxWorkerDeaths), 3)
}

// loseLease ends a lease as lost. It requeues the task or quarantines it.
func (m *Machine) loseLease(s slot, r *record) {
	if m.level < LevelLostLeases {
		m.requeue(s, r)
		return
	}
	worker := m.sessions.all[r.owner].worker
	m.leave(s, r)
	m.confirmStepFailures(s, r)
	c := m.coldOf(r)
	c.lostLeases++
	if m.madeProgress(r) {
		c.lostLeases = 1
	}
	if c.lostLeases < MaxLostLeases(m.tasks.shape(r).maxDeaths) {
		m.setCold(r, c)
		m.undoAttempt(s, r, worker)
		return
	}
	x := m.tasks.extend(r)
	text := strconv.Itoa(int(c.lostLeases)) + " leases ended without an outcome"
	c.addError(AttemptError{At: m.now, Attempt: x.attempt, Cause: CauseWorkerLost, Message: text, Worker: worker})
	m.detailOf(r).trim(&c)
	m.setCold(r, c)
	m.quarantine(s, r, worker)
}

// clearLostLeases restarts the count. The task must not be in a list; see leave.
func (m *Machine) clearLostLeases(r *record) {
	if m.level < LevelLostLeases || r.cold == 0 {
		return
	}
	if c := m.coldOf(r); c.lostLeases != 0 {
		c.lostLeases = 0
		m.setCold(r, c)
	}
}
