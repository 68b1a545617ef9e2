package task

import (
	"math"
	"slices"
)

// A graceful cancellation is delivered once, as interrupted entries in the journal. The handler
// then has until the deadline to compensate.

// Cancellation is the state of a graceful cancellation.
type Cancellation struct {
	Reason Reason // the reason with which the task will end; NoReason if there is no cancellation
	At     Time   // the deadline; 0 if it passed while the task was a dead letter
	// Delivered is 0 until the cancellation is delivered, and then the lowest number of the entries
	// that follow the delivery.
	Delivered uint32
}

// requested reports whether the cancellation waits to be delivered.
func (c Cancellation) requested() bool { return c.Reason != NoReason && c.Delivered == 0 }

func (c Cancellation) valid() bool {
	return c == Cancellation{} || c.At >= 0 && (c.Reason == ReasonCancelled || c.Reason == ReasonParentCancelled)
}

func (c Cancellation) append(b []byte) []byte {
	b = append(b, byte(c.Reason))
	b = appendInt(b, c.At)
	return appendUint(b, uint64(c.Delivered))
}

func (r *reader) cancellation() Cancellation {
	return Cancellation{
		Reason:    Reason(r.byteMax(byte(reasonCount - 1))),
		At:        r.int(),
		Delivered: r.uint32(),
	}
}

func (j journal) deliveryPoint() uint32 { return min(j.get(journalLast), math.MaxUint32-1) + 1 }

func (*Cancel) opcode() opcode    { return opCancel }
func (*Cancel) creates() creation { return creation{} }
func (*Cancel) needs(*needWalk)   {}

func (c *Cancel) level() uint32 {
	if c.Grace != 0 {
		return LevelStepRules
	}
	return BaseLevel
}

func (c *Cancel) apply(m *Machine) Result {
	if c.Grace <= 0 || m.level < LevelStepRules {
		return m.applyToTasks(c.IDs, Cancelled, m.cancel)
	}
	return m.applyToTasks(c.IDs, Cancelled, func(s slot, r *record) Code {
		if r.state == DeadLetter && m.stepStateOf(r).cancel.Delivered != 0 {
			return OK // a repeated request must not remove a failed compensation from the dead letters
		}
		m.requestCancellation(s, r, ReasonCancelled, after(m.now, c.Grace))
		m.offerCancellation(s, r)
		return OK
	})
}

// requestCancellation records a graceful cancellation. A second request can only bring the deadline
// forward.
func (m *Machine) requestCancellation(s slot, r *record, why Reason, at Time) {
	st := m.stepStateOf(r)
	x := m.tasks.extra(r)
	mayHaveWorked := m.inProgress(r) || m.mayHaveUnrecordedStep(r)
	if r.state == DeadLetter || !mayHaveWorked || st.cancel.At != 0 && st.cancel.At <= at {
		return
	}
	m.touch(s, r)
	if r.state == Running && st.cancel.Reason == NoReason && m.level >= LevelRun {
		st.unaware = x.token
		m.effects.Cancelling = append(m.effects.Cancelling, StopRequest{m.sessions.all[r.owner].id, LeaseRef{ID: r.id, Token: x.token}})
	}
	st.cancel.Reason, st.cancel.At = first(st.cancel.Reason, why), at
	m.setStepState(r, &st)
	m.armCancellation(r.id, st.cancel)
	m.dropGiveUp(s, r)
}

// mayHaveUnrecordedStep reports whether a graceful cancellation assumes that the task has started a
// step, although its journal is empty.
func (m *Machine) mayHaveUnrecordedStep(r *record) bool {
	if m.level >= LevelKnownSteps {
		return m.stepStateOf(r).usedSteps
	}
	return m.level >= LevelRun && m.tasks.extra(r).started != 0
}

// noteSteps remembers that an attempt has started a step, unless the journal shows that.
func (m *Machine) noteSteps(s slot, r *record) {
	if st := m.stepStateOf(r); m.level >= LevelKnownSteps && !st.usedSteps && m.journalOf(r).time(journalWrittenAt) == 0 {
		m.touch(s, r)
		st.usedSteps = true
		m.setStepState(r, &st)
	}
}

// Cancelling returns a session's leases whose graceful cancellations wait to be delivered.
func (m *Machine) Cancelling(session uint64) []LeaseRef {
	return m.leasesWhere(session, func(r *record) bool { return m.level >= LevelRun && m.stepStateOf(r).cancel.requested() })
}

func (m *Machine) armCancellation(id ID, c Cancellation) {
	if c.At != 0 {
		m.alarms.push(alarm{at: c.At, kind: alarmCancel, id: uint64(id)})
	}
}

// offerCancellation lets a task act on its graceful cancellation as soon as possible. A task that
// has no graceful cancellation, or is a dead letter, is cancelled at once.
func (m *Machine) offerCancellation(s slot, r *record) {
	if !m.windDown(s, r) {
		_ = m.cancel(s, r) // cannot fail for a live task
	}
}

// windDown delivers a requested cancellation to a suspended task, and ends a backoff. It returns
// false if the task is not being cancelled gracefully.
func (m *Machine) windDown(s slot, r *record) bool {
	st := m.stepStateOf(r)
	switch {
	case st.cancel.At == 0 || r.state == DeadLetter:
		return false
	case !st.cancel.requested(), st.shielded && m.isSuspended(r):
	case m.isSuspended(r):
		var numbers []uint32
		for e := range m.journalOf(r).watched() {
			numbers = append(numbers, e.number())
		}
		numbers = m.journalOf(r).interruptible(numbers)
		if len(numbers) > 0 {
			m.toPending(s, r)
			m.interrupt(s, r, numbers)
		}
	case r.state == Scheduled:
		m.toPending(s, r)
	}
	return true
}

func (m *Machine) setShielded(r *record, shielded bool) {
	if st := m.stepStateOf(r); st.shielded != shielded && m.level >= LevelStepRules {
		st.shielded = shielded
		m.setStepState(r, &st)
	}
}

// mayBeCompensating reports whether the handler's next steps may be its reaction to a failure.
// Interrupting such a step would skip the compensation. The reaction counts as over once the
// handler has saved a checkpoint, or has begun and completed a sleep or a wait for a signal. The
// function ignores failures that were written with JournalWrite.Run, and the entries in the sorted
// list ignored. If run is set, the next step has Run, and failed children and timeouts are ignored
// too.
func (j journal) mayBeCompensating(ignored []uint32, run bool) bool {
	var reached uint32
	var started Time
	for _, e := range j.all() {
		if k := e.kind(); (k == EntryCheckpoint || k == EntrySleep || k == EntrySignal) && e.position() != 0 && e.isProgress(e.state()) {
			reached, started = max(reached, e.lastReached()), max(started, e.started())
		}
	}
	retrying := j.retrying()
	for _, e := range j.all() {
		switch {
		case !e.failed() || contains(ignored, e.number()) || e.failedInRun():
		case e.kind() != EntryStep: // a wait gets its number before it fails, so compare times instead
			if e.ended() >= started && !run {
				return true
			}
		case e.number() > reached && !retrying[string(e.name())]:
			return true
		}
	}
	return false
}

// interruptsStep reports whether a cancellation is to be delivered in place of the step that c writes.
func (m *Machine) interruptsStep(r *record, c *change) bool {
	cancel := m.stepStateOf(r).cancel
	return c.Stopped && cancel.Reason != NoReason || cancel.requested() && !m.journalOf(r).mayBeCompensating(c.forget, c.Run)
}

// interruptible returns the numbers of the given pending entries that a cancellation may interrupt.
// While the handler may be compensating, it omits the retry sleeps of the steps that must not be
// interrupted.
func (j journal) interruptible(numbers []uint32) []uint32 {
	if !j.mayBeCompensating(nil, false) {
		return numbers
	}
	slices.Sort(numbers)
	all := j.mayBeCompensating(nil, true)
	_, sleeps := j.retriedSteps(numbers, func(step entry) bool { return all || !step.failedInRun() })
	return slices.DeleteFunc(numbers, func(n uint32) bool { return contains(sleeps, n) })
}

// Interrupted returns the entries of a task from DecodeFinished to which its cancellation was
// delivered, without their values.
func (t *Task) Interrupted() []JournalEntry {
	return t.journal.views(t.journal.numbers(func(e entry) bool { return e.mark() == markInterrupted }))
}

// interrupt delivers a requested cancellation to pending entries that are not awaited. If an entry
// is a step's retry sleep, it removes the sleep and interrupts the step.
func (m *Machine) interrupt(s slot, r *record, numbers []uint32) {
	slices.Sort(numbers)
	j, deadline := m.journalOf(r), m.stepStateOf(r).cancel.At
	steps, sleeps := j.retriedSteps(numbers, func(entry) bool { return true })
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		if e := j.at(offset); contains(steps, e.number()) || contains(numbers, e.number()) && !contains(sleeps, e.number()) {
			m.abandonGracefully(r, e, deadline)
			j = m.setEntry(r, j, offset, EntryCancelled, m.now, nil)
			j.at(offset).setMark(markInterrupted)
		}
	}
	m.removeEntries(r, func(e entry) bool { return contains(sleeps, e.number()) })
	m.decideRaces(s, r)
	m.noteDelivery(r)
}

// retriedSteps finds the failed steps that selects accepts and whose retry sleeps are in the list
// sorted. It returns the sorted numbers of these steps and of their sleeps.
func (j journal) retriedSteps(sorted []uint32, selects func(entry) bool) (steps, sleeps []uint32) {
	waits := map[string]uint32{}
	for _, e := range j.all() {
		if name, ok := e.delayedStep(); ok && contains(sorted, e.number()) {
			waits[string(name)] = e.number()
		}
	}
	for _, e := range j.all() {
		if sleep := waits[string(e.name())]; sleep != 0 && e.kind() == EntryStep && e.state() == EntryFailed && selects(e) {
			steps, sleeps = append(steps, e.number()), append(sleeps, sleep)
		}
	}
	slices.Sort(sleeps)
	return steps, sleeps
}

func (m *Machine) noteDelivery(r *record) {
	if st := m.stepStateOf(r); st.cancel.Delivered == 0 {
		st.cancel.Delivered = m.journalOf(r).deliveryPoint()
		m.setStepState(r, &st)
	}
}

// abandonGracefully is abandon, but gives the child until a deadline to compensate. A deadline of 0
// gives it no time.
func (m *Machine) abandonGracefully(parent *record, e entry, deadline Time) {
	if child := m.liveChild(parent, e); child != nil && deadline != 0 && e.state() == EntryPending {
		m.requestCancellation(m.index.get(child.id), child, ReasonParentCancelled, deadline)
	}
	m.abandon(parent, e)
}

// endCompensated ends a task whose handler has completed after its cancellation was delivered.
// Children that are part of the compensation continue.
func (m *Machine) endCompensated(s slot, r *record, c Cancellation) {
	for _, e := range m.journalOf(r).all() {
		if e.number() < c.Delivered {
			m.abandonGracefully(r, e, c.At)
		}
	}
	m.touch(s, r)
	st := m.stepStateOf(r)
	st.compensated = true
	m.setStepState(r, &st)
	m.retire(s, r, Cancelled, c.Reason, nil)
}

// CompensationUnfinished reports whether a task from DecodeFinished ended after its graceful
// cancellation was delivered, but before its handler completed. The journal does not show how far
// the compensation got, because a running step may have had its effect.
func (t *Task) CompensationUnfinished() bool {
	return t.State == Cancelled && t.Cancellation.Delivered != 0 && !decodeStepState(t.steps).compensated
}

// nothingToCompensate returns the reason of a requested cancellation if the task has recorded no
// work, and otherwise NoReason.
func (m *Machine) nothingToCompensate(r *record) Reason {
	if c := m.stepStateOf(r).cancel; c.requested() && m.journalOf(r).time(journalWrittenAt) == 0 {
		return c.Reason
	}
	return NoReason
}

// cancelIfUncompensated is called when an attempt fails or snoozes. It cancels a task that has a
// requested cancellation and no recorded work, and reports whether it did. If the attempt began
// before the request, it may have had an effect that the handler can compensate, so the task runs
// again unless the failure is final.
func (m *Machine) cancelIfUncompensated(s slot, r *record, final bool) bool {
	why := m.nothingToCompensate(r)
	if why == NoReason || !final && m.stepStateOf(r).unaware == m.tasks.extra(r).token {
		return false
	}
	m.toFinished(s, r, Cancelled, why, nil)
	return true
}

// delayWithinGrace shortens a backoff or snooze that would leave too little time to deliver a
// requested cancellation.
func (m *Machine) delayWithinGrace(r *record, d Duration) Duration {
	if c := m.stepStateOf(r).cancel; c.requested() && c.At != 0 {
		return min(d, max((c.At-m.now)/4, 1))
	}
	return d
}

// dropPassedDeadline lets a retried dead letter finish its compensation.
func (m *Machine) dropPassedDeadline(r *record) {
	if st := m.stepStateOf(r); st.cancel.At != 0 && st.cancel.At <= m.now {
		st.cancel.At = 0
		m.setStepState(r, &st)
	}
}

// cancelAlarm cancels a task whose grace period has ended, and reports whether it did. A dead
// letter stays for an operator.
func (m *Machine) cancelAlarm(id ID, firedAt Time) bool {
	s := m.index.get(id)
	if s == 0 {
		return false
	}
	r := m.tasks.at(s)
	switch c := m.stepStateOf(r).cancel; {
	case c.At == 0:
		return false
	case m.firedEarly(firedAt, c.At):
		m.armCancellation(id, c)
		return false
	case r.state == DeadLetter:
		return false
	case r.state == Running:
		m.revoke(r, RevokedCancelled)
	}
	m.toFinished(s, r, Cancelled, ReasonGraceExpired, nil)
	return true
}
