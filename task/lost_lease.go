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
func (m *Machine) loseLease(slot slot, rec *record) {
	if m.level < LevelLostLeases {
		m.requeue(slot, rec)
		return
	}

	worker := m.sessions.all[rec.owner].worker
	m.leave(slot, rec)
	m.confirmStepFailures(slot, rec)

	cold := m.coldOf(rec)
	cold.lostLeases++
	if m.madeProgress(rec) {
		cold.lostLeases = 1
	}
	if cold.lostLeases < MaxLostLeases(m.tasks.shape(rec).maxDeaths) {
		m.setCold(rec, cold)
		m.undoAttempt(slot, rec, worker)
		return
	}

	extra := m.tasks.extend(rec)
	text := strconv.Itoa(int(cold.lostLeases)) + " leases ended without an outcome"
	cold.addError(AttemptError{
		At:      m.now,
		Attempt: extra.attempt,
		Cause:   CauseWorkerLost,
		Message: text,
		Worker:  worker,
	})
	m.detailOf(rec).trim(&cold)
	m.setCold(rec, cold)
	m.quarantine(slot, rec, worker)
}

// clearLostLeases restarts the count. The task must not be in a list; see leave.
func (m *Machine) clearLostLeases(rec *record) {
	if m.level < LevelLostLeases || rec.cold == 0 {
		return
	}
	if cold := m.coldOf(rec); cold.lostLeases != 0 {
		cold.lostLeases = 0
		m.setCold(rec, cold)
	}
}
