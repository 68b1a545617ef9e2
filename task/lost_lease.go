package task

import "strconv"

// A lease is lost if it ends without an outcome or a release from its worker, and no worker death
// is counted for it. This happens if the session expires before the worker reports that the task
// has started, or if the worker stops listing the lease among those that it holds.
//
// The task may never have started, so a lost lease does not use one of its attempts. But the task
// may also have crashed the worker, and could then be leased forever. Each task therefore counts
// its lost leases, and is quarantined as a dead letter when the count reaches MaxLostLeases. The
// count restarts when an attempt ends normally or records progress in its journal.

// isolateAfterLost is the fewest lost leases at which a task is isolated: no session holds it
// together with another task that has lost a lease or had a worker death. This helps to tell which
// task crashes workers; see isolation.go.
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

	// Read the worker's name while the task still belongs to the session. The attempt may have acted
	// on failed steps without recording that work, so those failures become final.
	worker := m.sessions.all[rec.owner].worker
	if m.mustNotRepeat(rec) {
		m.countWorkerDeath(slot, rec, worker, deathByLostLease)
		return
	}
	m.leave(slot, rec)
	durable(slot, rec).confirmStepFailures(m)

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

	// The task has lost too many leases. Record why, and quarantine it.
	extra := m.tasks.extend(rec)
	text := strconv.Itoa(int(cold.lostLeases)) + " leases ended without an outcome"
	cold.addError(AttemptError{
		At:      m.now,
		Attempt: extra.attempt,
		Cause:   CauseWorkerLost,
		Message: text,
		Worker:  worker,
	})
	m.quotas.detailOf(m, rec).trim(&cold)
	m.setCold(rec, cold)
	m.quarantine(slot, rec, worker)
}

// clearLostLeases resets a task's count of lost leases. The count affects which list of pending
// tasks the task belongs in, so the caller must first have removed it from its list with leave.
func (m *Machine) clearLostLeases(rec *record) {
	hasColdFields := rec.cold != 0 // the optional fields, which include the count
	if m.level < LevelLostLeases || !hasColdFields {
		return
	}
	if cold := m.coldOf(rec); cold.lostLeases != 0 {
		cold.lostLeases = 0
		m.setCold(rec, cold)
	}
}
