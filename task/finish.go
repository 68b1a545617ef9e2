package task

import (
	"fmt"
	"math"
	"math/bits"
)

// This file ends attempts, by a worker's outcome or by a timeout, and computes the backoff before
// the next one. It also records the progress that a running attempt reports.
//
// finishOne checks the lease's token, and applyOutcome makes the transition. Apart from the
// exceptions in finishOne and complete:
//
//   - A completion moves the task to the history.
//   - A failure or timeout uses an attempt. The task runs again after its backoff, or becomes a
//     dead letter if the failure is permanent or no attempt is left.
//   - A snooze, release or suspension ends the lease without using an attempt.
//   - A crash or lost lease counts toward a separate limit; see isolation.go.
//
// "A task in memory" in doc.go defines slot, record, shape, extra and cold. transition.go explains
// leave and transit.

// Finish implements Command.

func (*Finish) opcode() opcode    { return opFinish }
func (*Finish) creates() creation { return creation{} }
func (*Finish) needs(*needWalk)   {}

func (c *Finish) level() uint32 {
	level := BaseLevel
	for i := range c.Outcomes {
		level = max(level, c.Outcomes[i].level())
	}
	return level
}

func (c *Finish) isPredictable(m *Machine) bool {
	for i := range c.Outcomes {
		if !m.isIndependent(c.Outcomes[i].ID) {
			return false
		}
	}
	return true
}

// apply records the outcomes of attempts. An outcome is accepted only with the current lease's
// token, and therefore only once. A duplicate gets StaleToken or, if the task has finished,
// NotLive, in which case the proposer finds the recorded outcome in the history by its token.
func (c *Finish) apply(m *Machine) Result {
	items := make([]Item, len(c.Outcomes))
	for i := range c.Outcomes {
		items[i] = m.finishOne(&c.Outcomes[i])
	}
	return Result{Items: items}
}

// finishOne applies the outcome of one attempt, and returns the task's new state in an Item.
func (m *Machine) finishOne(outcome *Outcome) Item {
	slot := m.index.get(outcome.ID)
	if slot == 0 {
		return Item{ID: outcome.ID, Code: NotLive}
	}
	rec := m.tasks.at(slot)
	if !m.heldUnder(rec, outcome.Token) || m.namesOtherSession(rec, outcome) {
		return Item{ID: outcome.ID, Code: StaleToken, State: rec.state}
	}

	// A lease that cannot be undone is released. The command itself must not change.
	if outcome.Kind == OutcomeUnstarted && !m.canUndo(rec, outcome) {
		release := *outcome
		release.Kind = OutcomeRelease
		outcome = &release
	}

	// Record what the worker has reported besides the outcome.
	if outcome.UsedSteps && outcome.Kind != OutcomeComplete {
		m.noteSteps(slot, rec)
	}
	m.noteUnreached(slot, rec, outcome)
	m.noteMissedSteps(slot, rec, outcome)
	if outcome.holdsKey(m.level) {
		outcome.holdKey(m, rec)
	}

	// If a quota has delayed the attempt, its failure does not count.
	if outcome.Kind == OutcomeFail {
		if wait := m.quotaSnooze(rec); wait > 0 {
			outcome = &Outcome{
				ID:     outcome.ID,
				Kind:   OutcomeSnooze,
				Delay:  max(outcome.Delay, wait),
				Revoke: outcome.Revoke,
			}
		}
	}

	if outcome.Kind != OutcomeComplete {
		if outcome.Revoke != NotRevoked {
			m.revoke(rec, outcome.Revoke)
			m.confirmStepFailures(slot, rec)
		}
		cancelled := m.cancelIfRequested(slot, rec, outcome.Kind)
		if cancelled {
			return Item{ID: outcome.ID, State: Cancelled}
		}
	}

	state := m.applyOutcome(slot, rec, outcome)
	return Item{ID: outcome.ID, State: state}
}

// namesOtherSession reports whether an outcome names a session, and another one runs the task.
func (m *Machine) namesOtherSession(rec *record, outcome *Outcome) bool {
	return outcome.Session != 0 && outcome.Session != m.sessions.all[rec.owner].id
}

// cancelIfRequested carries out a cancellation that has waited for the end of an unsuccessful
// attempt, and reports whether it did.
func (m *Machine) cancelIfRequested(slot slot, rec *record, kind OutcomeKind) bool {
	cancelled := m.cancelIfStopping(slot, rec)
	if cancelled {
		return true
	}

	var final bool // no retry would follow
	switch kind {
	case OutcomeFail:
		final = m.isLastAttempt(rec)
	case OutcomeFailPermanent:
		final = true
	case OutcomeSnooze:
		final = false
	default: // the handler has not given up
		return false
	}
	return m.cancelIfUncompensated(slot, rec, final)
}

// applyOutcome makes the transition that an accepted outcome asks for, and returns the new state.
func (m *Machine) applyOutcome(slot slot, rec *record, outcome *Outcome) State {
	switch outcome.Kind {
	case OutcomeComplete:
		m.sessions.all[rec.owner].outcomes.Completed++
		return m.complete(slot, rec, outcome.Data)
	case OutcomeFail:
		m.reopenSteps(slot, rec, markByRetry)
		m.fail(slot, rec, CauseFailed, string(outcome.Data), outcome.Delay)
	case OutcomeFailPermanent:
		m.fail(slot, rec, CausePermanent, string(outcome.Data), 0)
	case OutcomeSnooze:
		if outcome.holdsKey(m.level) {
			m.waitForHold(slot, rec)
		} else {
			m.snooze(slot, rec, outcome.Delay)
		}
	case OutcomeRelease:
		m.requeue(slot, rec)
	case OutcomeUnstarted:
		return m.undoLease(slot, rec)
	case OutcomeLost:
		m.loseLease(slot, rec)
	case OutcomeSuspend:
		m.noteRecovery(slot, rec)
		m.suspendTask(slot, rec, outcome)
	case OutcomeCrash:
		m.workerDied(slot, rec, m.sessions.all[rec.owner].worker, string(outcome.Data))
	}
	return rec.state
}

// complete ends the attempt of a handler that has returned, and returns the task's new state.
func (m *Machine) complete(slot slot, rec *record, result []byte) State {
	if rec.flags&flagJournal != 0 && m.level >= LevelStepRules {
		// A handler that returns after it was told of a cancellation has finished compensating.
		cancel := m.stepStateOf(rec).cancel
		if cancel.Delivered != 0 {
			m.endCompensated(slot, rec, cancel)
			return Cancelled
		}
		kept := m.keepForMessages(slot, rec)
		if kept {
			return rec.state
		}
	}
	m.toFinished(slot, rec, Completed, NoReason, result)
	return Completed
}

// heldUnder reports whether the task is running under the given token.
func (m *Machine) heldUnder(rec *record, token uint64) bool {
	return rec.state == Running && m.tasks.extra(rec).token == token
}

// isLastAttempt reports whether one more failure would exhaust the task's attempts.
func (m *Machine) isLastAttempt(rec *record) bool {
	return int(m.tasks.extra(rec).failures)+1 >= int(m.tasks.shape(rec).maxAttempts)
}

// attemptsLeft returns how many attempts of a running task may still fail, including the current
// one. It is 0 below levelAttemptsLeft.
func (m *Machine) attemptsLeft(rec *record) uint16 {
	switch {
	case m.level < levelAttemptsLeft:
		return 0
	case m.isLastAttempt(rec):
		return 1
	}
	return m.tasks.shape(rec).maxAttempts - m.tasks.extra(rec).failures
}

// fail records a failed attempt. The task is retried after its backoff, which is at least minDelay,
// or becomes a dead letter.
func (m *Machine) fail(slot slot, rec *record, cause Cause, text string, minDelay Duration) {
	worker := m.sessions.all[rec.owner].worker
	m.countFailure(rec)
	m.failCanary(rec, canaryAttemptFailed)
	m.leave(slot, rec)
	m.clearLostLeases(rec)

	cold := m.coldOf(rec)
	extra := m.tasks.extend(rec)
	cold.addError(AttemptError{
		At:      m.now,
		Attempt: extra.attempt,
		Cause:   cause,
		Message: text,
		Worker:  worker,
	})
	m.detailOf(rec).trim(&cold)
	if minDelay == 0 { // otherwise the handler has asked to wait, as for a rate limit
		m.extendStreak(rec, &cold)
	}
	extra.failures = increment(extra.failures, m.level)
	delay := max(m.backoff(rec, &cold, extra.failures), minDelay)
	delay = m.delayWithinGrace(rec, delay)
	m.setCold(rec, cold)
	m.countInQueue(rec)

	switch {
	case cause == CausePermanent:
		extra.at = m.now
		extra.reason = ReasonFailed
		m.transit(slot, rec, DeadLetter)
	case extra.failures >= m.tasks.shape(rec).maxAttempts:
		extra.at = m.now
		extra.reason = ReasonExhausted
		m.transit(slot, rec, DeadLetter)
	case delay <= 0:
		m.placeLast(rec)
		m.transit(slot, rec, Pending)
	default:
		extra.at = after(m.now, delay)
		m.noteBackoff(rec, minDelay)
		m.transit(slot, rec, Scheduled)
	}
}

// countInQueue counts a failed attempt in the totals of a task's queue, and in the activity.
func (m *Machine) countInQueue(rec *record) {
	queue := m.queueOf(rec)
	queue.failures++
	m.events.activity.Failed++
	m.tallyFailure(queue, rec)
}

// snooze postpones a running task without counting the attempt.
func (m *Machine) snooze(slot slot, rec *record, delay Duration) {
	if delay <= 0 {
		m.requeue(slot, rec)
		return
	}
	m.leave(slot, rec)
	m.clearLostLeases(rec)
	extra := m.tasks.extend(rec)
	extra.attempt--
	extra.at = after(m.now, m.delayWithinGrace(rec, delay))
	m.noteDelay(rec)
	m.transit(slot, rec, Scheduled)
}

// timedOut revokes the lease of an attempt that has reached its timeout. The attempt fails, unless
// a quota has delayed it.
func (m *Machine) timedOut(slot slot, rec *record) {
	quotaWait := m.quotaSnooze(rec)
	m.revoke(rec, RevokedTimeout)
	m.endUnreached(slot, rec)

	kind := OutcomeFail
	if quotaWait != 0 {
		kind = OutcomeSnooze
	}
	cancelled := m.cancelIfRequested(slot, rec, kind)
	if cancelled {
		return
	}

	m.confirmStepFailures(slot, rec)
	if quotaWait > 0 {
		m.snooze(slot, rec, quotaWait)
		return
	}
	millis := m.tasks.shape(rec).timeout
	text := fmt.Sprintf("attempt timed out after %d.%03d s", millis/1000, millis%1000)
	m.fail(slot, rec, CauseTimeout, text, 0)
}

// backoff returns how long a task waits after the given number of failures. A list of delays is
// followed exactly, and its last delay repeats. Otherwise the delay grows exponentially, with
// jitter.
func (m *Machine) backoff(rec *record, cold *cold, failures uint16) Duration {
	policy := cold.backoff
	if policy.IsZero() {
		policy = m.queueOf(rec).settings.Backoff
	}
	if len(policy.Delays) > 0 {
		// Below levelSaturatingCounters, failures may have wrapped to 0. Subtracting before the
		// conversion then selects the last delay.
		i := min(int(failures-1), len(policy.Delays)-1)
		return policy.Delays[i]
	}

	initial := first(policy.Initial, defaultBackoffInitial)
	limit := first(policy.Maximum, defaultBackoffMaximum)
	if policy.Maximum == 0 && m.level >= levelLongBackoff {
		limit = max(limit, initial)
	}
	factor := Duration(first(policy.Multiplier, defaultBackoffFactor))

	delay := min(initial, limit)
	for i := uint16(1); i < failures && delay < limit; i++ {
		delay = grow(delay, factor, limit)
	}
	return Jitter(m.seed, rec.id, delay)
}

// grow multiplies delay by thousandths/1000, capped at limit and without overflow. A factor below 1
// is treated as 1. It uses only integers, so that every platform computes the same result.
func grow(delay, thousandths, limit Duration) Duration {
	const one = 1000 // in thousandths
	if delay <= 0 {
		return delay
	}
	hi, lo := bits.Mul64(uint64(delay), uint64(max(thousandths, one)))
	if hi >= one { // the quotient would not fit in 64 bits
		return limit
	}
	quotient, _ := bits.Div64(hi, lo, one)
	return Duration(min(quotient, uint64(limit)))
}

// Jitter spreads a delay evenly over its upper half ("equal jitter", Brooker, "Exponential Backoff
// And Jitter", 2015). It depends on nothing but its arguments.
func Jitter(seed uint64, id ID, d Duration) Duration {
	if d <= 1 {
		return d
	}
	half := d / 2
	random := mix(seed ^ mix(uint64(id)))
	return half + Duration(random%uint64(d-half+1))
}

// mix is the finalizer of SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number
// generators", 2014).
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Progress implements Command.

func (*Progress) opcode() opcode              { return opProgress }
func (*Progress) level() uint32               { return BaseLevel }
func (*Progress) creates() creation           { return creation{} }
func (*Progress) needs(*needWalk)             {}
func (*Progress) isPredictable(*Machine) bool { return true }

// apply records progress reports.
func (c *Progress) apply(m *Machine) Result {
	items := make([]Item, len(c.Items))
	for i := range c.Items {
		items[i] = m.recordProgress(&c.Items[i])
	}
	return Result{Items: items}
}

// recordProgress replaces a task's progress note, if the report comes from its current lease.
func (m *Machine) recordProgress(report *ProgressItem) Item {
	slot := m.index.get(report.ID)
	if slot == 0 {
		return Item{ID: report.ID, Code: NotLive}
	}
	rec := m.tasks.at(slot)
	if !m.heldUnder(rec, report.Token) {
		return Item{ID: report.ID, Code: StaleToken, State: rec.state}
	}

	m.touch(slot, rec)
	cold := m.coldOf(rec)
	cold.progress = ProgressNote{
		At:      m.now,
		Percent: report.Percent,
		Message: cut(report.Message, maxProgressText),
	}
	m.detailOf(rec).trim(&cold)
	m.setCold(rec, cold)
	m.emitProgress(rec, report.Percent)
	return Item{ID: report.ID, State: Running}
}

// counterLevel is the level that an import of the task needs. Older versions panic when its failure
// counter wraps.
func (t *ImportedTask) counterLevel() uint32 {
	if t.Failures == math.MaxUint16 {
		return levelSaturatingCounters
	}
	return BaseLevel
}

// increment returns the next value of a narrow counter whose initial value a request can choose.
//
// The other counters narrower than 64 bits cannot wrap:
//
//   - fairKey.used is reset when it reaches the key's weight, which has the same width.
//   - A schedule's runs and failures stop at its MaxRuns and MaxFailures, which have the same
//     width.
//   - callback.tries has 32 bits and soon grows only once a minute, and Operation.Stage stops after
//     the last canary stage.
//   - A session's counts are bounded by maxSessionLeases, and an event's ordinal restarts with
//     every entry.
//   - Reference counts, list lengths, slots and queue numbers have 32 bits and count objects in
//     memory, which runs out first.
func increment[T uint8 | uint16](n T, level uint32) T {
	if n+1 == 0 && level >= levelSaturatingCounters {
		return n
	}
	return n + 1
}
