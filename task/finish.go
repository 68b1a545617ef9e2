package task

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
)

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
	return !slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return !m.isIndependent(o.ID) })
}

// apply records the outcomes of attempts. An outcome is accepted only with the current lease's token, and therefore only once. A duplicate
// gets StaleToken or, if the task has finished, NotLive, in which case the proposer finds the recorded outcome in the history by its token.
func (c *Finish) apply(m *Machine) Result {
	items := make([]Item, len(c.Outcomes))
	for i := range c.Outcomes {
		items[i] = m.finishOne(&c.Outcomes[i])
	}
	return Result{Items: items}
}

func (m *Machine) finishOne(o *Outcome) Item {
	s := m.index.get(o.ID)
	if s == 0 {
		return Item{ID: o.ID, Code: NotLive}
	}
	r := m.tasks.at(s)
	if !m.heldUnder(r, o.Token) || (o.Session != 0 && m.sessions.all[r.owner].id != o.Session) {
		return Item{ID: o.ID, Code: StaleToken, State: r.state}
	}
	if o.Kind == OutcomeUnstarted && !m.canUndo(r, o) {
		plain := *o
		plain.Kind = OutcomeRelease
		o = &plain
	}
	if o.UsedSteps && o.Kind != OutcomeComplete {
		m.noteSteps(s, r)
	}
	m.noteUnreached(s, r, o)
	m.noteMissedSteps(s, r, o)
	if o.holdsKey(m.level) {
		o.holdKey(m, r)
	}
	if o.Kind == OutcomeFail {
		if wait := m.quotaSnooze(r); wait > 0 {
			o = &Outcome{ID: o.ID, Kind: OutcomeSnooze, Delay: max(o.Delay, wait), Revoke: o.Revoke}
		}
	}
	if o.Revoke != NotRevoked && o.Kind != OutcomeComplete {
		m.revoke(r, o.Revoke)
		m.confirmStepFailures(s, r)
	}
	givesUp := o.Kind == OutcomeFail || o.Kind == OutcomeFailPermanent || o.Kind == OutcomeSnooze
	if o.Kind != OutcomeComplete && m.cancelIfStopping(s, r) ||
		givesUp && m.cancelIfUncompensated(s, r, o.Kind == OutcomeFailPermanent || o.Kind == OutcomeFail && m.isLastAttempt(r)) {
		return Item{ID: o.ID, State: Cancelled}
	}
	switch o.Kind {
	case OutcomeComplete:
		m.sessions.all[r.owner].outcomes.Completed++
		return Item{ID: o.ID, State: m.complete(s, r, o.Data)}
	case OutcomeFail:
		m.reopenSteps(s, r, markByRetry)
		m.fail(s, r, CauseFailed, string(o.Data), o.Delay)
	case OutcomeFailPermanent:
		m.fail(s, r, CausePermanent, string(o.Data), 0)
	case OutcomeSnooze:
		if o.holdsKey(m.level) {
			m.waitForHold(s, r)
		} else {
			m.snooze(s, r, o.Delay)
		}
	case OutcomeRelease:
		m.requeue(s, r)
	case OutcomeUnstarted:
		return Item{ID: o.ID, State: m.undoLease(s, r)}
	case OutcomeLost:
		m.loseLease(s, r)
	case OutcomeSuspend:
		m.noteRecovery(r)
		m.suspendTask(s, r, o)
	case OutcomeCrash:
		m.workerDied(s, r, m.sessions.all[r.owner].worker, string(o.Data))
	}
	return Item{ID: o.ID, State: r.state}
}

// complete ends the attempt of a handler that has returned, and returns the task's new state.
func (m *Machine) complete(s slot, r *record, result []byte) State {
	if r.flags&flagJournal != 0 && m.level >= LevelStepRules {
		if c := m.stepStateOf(r).cancel; c.Delivered != 0 {
			m.endCompensated(s, r, c)
			return Cancelled
		}
		if m.keepForMessages(s, r) {
			return r.state
		}
	}
	m.toFinished(s, r, Completed, NoReason, result)
	return Completed
}

// heldUnder reports whether the task is running under the given token.
func (m *Machine) heldUnder(r *record, token uint64) bool {
	return r.state == Running && m.tasks.extra(r).token == token
}

func (m *Machine) isLastAttempt(r *record) bool {
	return int(m.tasks.extra(r).failures)+1 >= int(m.tasks.shape(r).maxAttempts)
}

// attemptsLeft returns how many attempts of a running task may still fail, including the current one. It is 0 below levelAttemptsLeft.
func (m *Machine) attemptsLeft(r *record) uint16 {
	switch {
	case m.level < levelAttemptsLeft:
		return 0
	case m.isLastAttempt(r):
		return 1
	}
	return m.tasks.shape(r).maxAttempts - m.tasks.extra(r).failures
}

// fail records a failed attempt. The task is retried after its backoff, which is at least minDelay, or becomes a dead letter.
func (m *Machine) fail(s slot, r *record, cause Cause, text string, minDelay Duration) {
	worker := m.sessions.all[r.owner].worker
	m.countFailure(r)
	m.failCanary(r, canaryAttemptFailed)
	m.leave(s, r)
	m.clearLostLeases(r)
	c, x := m.coldOf(r), m.tasks.extend(r)
	c.addError(AttemptError{At: m.now, Attempt: x.attempt, Cause: cause, Message: text, Worker: worker})
	m.detailOf(r).trim(&c)
	if minDelay == 0 { // otherwise the handler has asked to wait, as for a rate limit
		m.extendStreak(r, &c)
	}
	x.failures = increment(x.failures, m.level)
	delay := m.delayWithinGrace(r, max(m.backoff(r, &c, x.failures), minDelay))
	m.setCold(r, c)
	m.countInQueue(r)
	switch {
	case cause == CausePermanent:
		x.at, x.reason = m.now, ReasonFailed
		m.transit(s, r, DeadLetter)
	case x.failures >= m.tasks.shape(r).maxAttempts:
		x.at, x.reason = m.now, ReasonExhausted
		m.transit(s, r, DeadLetter)
	case delay <= 0:
		m.placeLast(r)
		m.transit(s, r, Pending)
	default:
		x.at = after(m.now, delay)
		m.noteBackoff(r, minDelay)
		m.transit(s, r, Scheduled)
	}
}

// countInQueue counts a failed attempt in the totals of a task's queue, and in the activity.
func (m *Machine) countInQueue(r *record) {
	q := m.queueOf(r)
	q.failures++
	m.events.activity.Failed++
	m.tallyFailure(q, r)
}

// snooze postpones a running task by d without counting the attempt.
func (m *Machine) snooze(s slot, r *record, d Duration) {
	if d <= 0 {
		m.requeue(s, r)
		return
	}
	m.leave(s, r)
	m.clearLostLeases(r)
	x := m.tasks.extend(r)
	x.attempt--
	x.at = after(m.now, m.delayWithinGrace(r, d))
	m.noteDelay(r)
	m.transit(s, r, Scheduled)
}

func (m *Machine) timedOut(s slot, r *record) {
	wait := m.quotaSnooze(r)
	m.revoke(r, RevokedTimeout)
	m.endUnreached(s, r)
	if m.cancelIfStopping(s, r) || m.cancelIfUncompensated(s, r, wait == 0 && m.isLastAttempt(r)) {
		return
	}
	m.confirmStepFailures(s, r)
	if wait > 0 {
		m.snooze(s, r, wait)
		return
	}
	timeout := m.tasks.shape(r).timeout
	m.fail(s, r, CauseTimeout, fmt.Sprintf("attempt timed out after %d.%03d s", timeout/1000, timeout%1000), 0)
}

// backoff returns how long a task waits after its n-th failure.
func (m *Machine) backoff(r *record, c *cold, n uint16) Duration {
	b := c.backoff
	if b.IsZero() {
		b = m.queueOf(r).settings.Backoff
	}
	if len(b.Delays) > 0 {
		// Below levelSaturatingCounters n may have wrapped to 0. Subtracting before the conversion then selects the last delay.
		return b.Delays[min(int(n-1), len(b.Delays)-1)]
	}
	initial := first(b.Initial, defaultBackoffInitial)
	limit := first(b.Maximum, defaultBackoffMaximum)
	if b.Maximum == 0 && m.level >= levelLongBackoff {
		limit = max(limit, initial)
	}
	factor := Duration(first(b.Multiplier, defaultBackoffFactor))
	d := min(initial, limit)
	for i := uint16(1); i < n && d < limit; i++ {
		d = grow(d, factor, limit)
	}
	return Jitter(m.seed, r.id, d)
}

// grow multiplies d by thousandths/1000, capped at limit and without overflow. A factor below 1 is treated as 1.
func grow(d, thousandths, limit Duration) Duration {
	if d <= 0 {
		return d
	}
	hi, lo := bits.Mul64(uint64(d), uint64(max(thousandths, 1000)))
	if hi >= 1000 {
		return limit
	}
	q, _ := bits.Div64(hi, lo, 1000)
	return Duration(min(q, uint64(limit)))
}

// Jitter spreads a delay evenly over its upper half ("equal jitter", Brooker, "Exponential Backoff And Jitter", 2015).
// It depends on nothing but its arguments.
func Jitter(seed uint64, id ID, d Duration) Duration {
	if d <= 1 {
		return d
	}
	half := d / 2
	return half + Duration(mix(seed^mix(uint64(id)))%uint64(d-half+1))
}

// mix is the finalizer of SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators", 2014).
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (*Progress) opcode() opcode              { return opProgress }
func (*Progress) level() uint32               { return BaseLevel }
func (*Progress) creates() creation           { return creation{} }
func (*Progress) needs(*needWalk)             {}
func (*Progress) isPredictable(*Machine) bool { return true }

// apply records progress reports.
func (c *Progress) apply(m *Machine) Result {
	items := make([]Item, len(c.Items))
	for i := range c.Items {
		p := &c.Items[i]
		items[i].ID = p.ID
		s := m.index.get(p.ID)
		if s == 0 {
			items[i].Code = NotLive
			continue
		}
		r := m.tasks.at(s)
		items[i].State = r.state
		if !m.heldUnder(r, p.Token) {
			items[i].Code = StaleToken
			continue
		}
		m.touch(s, r)
		cold := m.coldOf(r)
		cold.progress = ProgressNote{At: m.now, Percent: p.Percent, Message: cut(p.Message, maxProgressText)}
		m.detailOf(r).trim(&cold)
		m.setCold(r, cold)
		m.emitProgress(r, p.Percent)
	}
	return Result{Items: items}
}

// counterLevel is the level that an import of the task needs. Older versions panic when its failure counter wraps.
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
//   - A schedule's runs and failures stop at its MaxRuns and MaxFailures, which have the same width.
//   - callback.tries has 32 bits and soon grows only once a minute, and Operation.Stage stops after the last canary stage.
//   - A session's counts are bounded by maxSessionLeases, and an event's ordinal restarts with every entry.
//   - Reference counts, list lengths, slots and queue numbers have 32 bits and count objects in memory, which runs out first.
func increment[T uint8 | uint16](n T, level uint32) T {
	if n+1 == 0 && level >= levelSaturatingCounters {
		return n
	}
	return n + 1
}
