package task

import "slices"

// A task that allows one worker death starts once. Its worker waits for the start to be recorded
// (session_starts.go) before it calls the handler. From then on, a lease that ends without the
// handler's own outcome is that death, and quarantines the task: a release, a lost lease, a reset,
// and the end of the session by a close, an eviction or a restore.
//
// A snooze or a suspension is the handler's request to run again, and an unstarted release says
// that the handler was never called. Neither is a death.

// The errors that such a task records.
const (
	deathByRelease    = "the worker gave up the task after it had started"
	deathByLostLease  = "the worker lost the task after it had started"
	deathByReset      = "the task was reset after it had started"
	deathBySessionEnd = "the worker's session was closed after the task had started"
)

// mustNotRepeat reports whether a running task allows one worker death, and its start is recorded.
func (m *Machine) mustNotRepeat(rec *record) bool {
	if m.level < levelStartsOnce || m.tasks.shape(rec).maxDeaths != 1 {
		return false
	}
	session := m.sessions.all[rec.owner]
	return slices.Contains(session.startedTokens, m.tasks.extra(rec).token)
}

// interruptTask ends a lease without an outcome from its handler. It requeues the task, or
// quarantines it with the error text if it must not repeat.
func (m *Machine) interruptTask(slot slot, rec *record, text string) {
	if !m.mustNotRepeat(rec) {
		m.requeue(slot, rec)
		return
	}
	m.countWorkerDeath(slot, rec, m.sessions.all[rec.owner].worker, text)
}

// withOneDeathStarts returns the tokens of a local session's starts, plus those that are already
// recorded for tasks that must not repeat. A server that stops gracefully forgets the starts of its
// own workers, but these must stay.
func (m *Machine) withOneDeathStarts(session *session, tokens []uint64) []uint64 {
	tokens = slices.Clone(tokens)
	if m.level < levelStartsOnce || session.oneDeathLeases == 0 {
		return tokens
	}

	for slot := session.head; slot != 0; slot = m.tasks.At(slot).next {
		if rec := m.tasks.At(slot); m.mustNotRepeat(rec) {
			tokens = append(tokens, m.tasks.extra(rec).token)
		}
	}
	slices.Sort(tokens)
	return slices.Compact(tokens)
}
