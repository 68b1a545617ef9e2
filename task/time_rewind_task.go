package task

import "encoding/binary"

// A rewind corrects the stored times after the state time was set back (time_rewind.go). This file
// corrects the live tasks, which have two kinds of times:
//
//   - An event, such as the enqueue or the start of an attempt, has happened. Its time moves back by
//     the rules of shift (time_shift.go).
//   - A deadline, such as the run time or a timeout, moves with the event from which it was counted.
//     A deadline that was given as an absolute time stays.
//
// To tell the deadlines apart, a task records the basis of its run time when that time is set.
//
// A jump is a step by which the state time got ahead. shift.floor is the corrected time of the
// latest jump, and events before that jump are capped at it. The floor is 0 below LevelJumps.

// runBasis records how a task's run time was specified. A rewind keeps an absolute run time, and
// moves a delay together with the event from which it was counted. The numbers are part of the
// state file's format.
type runBasis uint8

const (
	// basisNone means that no basis was recorded. That applies to every run time below
	// LevelRewindTime, and to a backoff or snooze below LevelJumps.
	basisNone runBasis = iota
	// basisAbsolute means that the run time was given as a time, not as a delay.
	basisAbsolute
	// basisEnqueue is a delay from the task's enqueue.
	basisEnqueue
	// basisLater is a delay from a request after the enqueue, whose time is unknown. It is used only
	// below LevelJumps.
	basisLater
	// basisReady is a delay from the time in extra.ready.
	basisReady
	// basisBackoff is like basisReady, for the built-in backoff of a schedule's task; see
	// schedule_retry.go.
	basisBackoff
)

// basisShift is the position of the basis in the byte of a task's record that also has holdsUnique
// and holdsSingleton.
const basisShift = 2

// noteBasis records how a task's run time was specified: the given basis if delay is positive, and
// otherwise basisAbsolute.
func (m *Machine) noteBasis(rec *record, delay Duration, basis runBasis) {
	if m.level < LevelRewindTime {
		return
	}
	if delay <= 0 {
		basis = basisAbsolute
	}
	m.tasks.extend(rec).basis = basis
	if basis == basisLater {
		m.noteDelayStart(rec)
	}
}

// noteDelayStart records that a task's run time is a delay from now.
func (m *Machine) noteDelayStart(rec *record) {
	if m.level < LevelJumps {
		return
	}
	extra := m.tasks.extend(rec)
	extra.basis = basisReady
	extra.ready = m.now
}

// rewindBytes makes large records cost more of a rewind's budget: a record costs one unit, plus one
// for each rewindBytes of its data.
const rewindBytes = 1 << 10

// rewindTasks corrects live tasks in ID order within the budget, and reports whether it has reached
// the last one.
func (m *Machine) rewindTasks() bool {
	correct := func(id ID, slot slot) bool {
		if m.budget <= 0 {
			return false
		}
		rec := m.tasks.At(slot)
		m.budget -= 1 + len(m.coldBytes(rec))/rewindBytes
		m.timeRewind.cursor = numberKey(uint64(id))
		m.rewindTask(slot, rec)
		return true
	}
	lastCorrected := ID(keyNumber(m.timeRewind.cursor))
	return m.index.Between(lastCorrected, 0 /* below */, false /* backwards */, correct)
}

// rewindTask corrects one live task, and then sets its unique window from the new times.
func (m *Machine) rewindTask(slot slot, rec *record) {
	// The enqueue time is the only time of a task that has neither extra nor cold fields.
	enqueueMoves := m.timeRewind.past(rec.enqueued) != rec.enqueued
	if enqueueMoves || rec.extra != 0 || rec.cold != 0 {
		m.rewindTaskTimes(slot, rec)
	}

	if rec.hasFlag(flagHoldsUnique) { // recompute the unique window, as loading the task does
		cold := m.coldOf(rec)
		queue := m.queueOf(rec)
		key := makeUniqueKey(queue.number, cold.uniqueKey)
		window := cold.windowEnd(rec.enqueued) - m.now
		m.takeKey(queue, key, rec.id, window)
	}
}

// rewindTaskTimes moves a task's deadlines, corrects the times of its events, and then sets its timer
// and cancellation alarm from the new times.
func (m *Machine) rewindTaskTimes(slot slot, rec *record) {
	shift := m.timeRewind.shift
	m.touch(slot, rec)
	extra := *m.tasks.extra(rec)
	cold := m.coldOf(rec)
	undo := m.undo.before[rec.id] // what the task regains if its lease is undone

	// The deadlines are moved first, because that needs the uncorrected times of the events.
	shift.moveDeadlines(rec, &extra, cold.journal)
	if undo.basis != basisAbsolute {
		undo.expires = shift.counted(undo.expires, rec.enqueued)
	}
	m.rewindTaskEvents(rec, &extra, &cold, &undo)

	m.tasks.setExtra(rec, extra)
	m.undo.remember(rec.id, undo)
	m.rewindGiveUp(slot, rec)
	m.timers.set(slot, m.deadline(rec))

	if steps := m.stepStateOf(rec); steps.cancel.At != 0 {
		steps.cancel.At = shift.deadline(steps.cancel.At)
		durable(slot, rec).setStepState(m, &steps)
		m.armCancellation(rec.id, steps.cancel)
	}
}

// rewindTaskEvents corrects the times of a task's events, keeping their order. It stores the cold
// fields again. The caller must store extra and undo.
func (m *Machine) rewindTaskEvents(rec *record, extra *extra, cold *cold, undo *beforeLease) {
	shift := m.timeRewind.shift
	enqueued := shift.past(rec.enqueued)
	visit := func(fn func(Time) Time) {
		undo.started = fn(undo.started)
		rec.enqueued = fn(rec.enqueued)
		extra.ready = fn(extra.ready)
		extra.started = fn(extra.started)
		if rec.state == DeadLetter {
			extra.at = fn(extra.at)
		}
		cold.visitEvents(fn)
	}

	// Capping the times at shift.floor would make distinct times equal, but the replay of a journal
	// depends on their order.
	eventShift := shift
	if cold.journal != nil {
		eventShift.floor = 0
	}
	if correction, needed := eventShift.ordered(visit); needed {
		visit(correction.apply)
		if rec.cold != 0 {
			m.setCold(rec, *cold)
		}
	}

	// The enqueue time follows the same rule in every task, with or without a journal, because a
	// parent must stay older than its children.
	if shift.floor != 0 {
		rec.enqueued = enqueued
	}
}

// moveDeadlines moves each deadline of a task back by as much as the event from which it was
// counted. For example, an attempt's timeout moves with the attempt's start. A deadline stays if it
// is absolute or its start is unknown.
func (s shift) moveDeadlines(rec *record, extra *extra, journal journal) {
	if s.floor == 0 { // below LevelJumps
		s.moveDeadlinesLevel6(rec, extra, journal)
		return
	}
	for _, entry := range journal.all() {
		if entry.endsAfterDuration() {
			deadline := s.counted(entry.deadline(), entry.started())
			entry.setRef(uint64(deadline))
		}
	}

	// start is the event from which the run time and the time to live were counted, or 0 if they
	// must not move.
	start := rec.enqueued
	hasRunTime := extra.at != 0 && (rec.state == Scheduled || rec.state == Blocked)
	switch {
	case extra.basis == basisAbsolute:
		start = 0
	case hasRunTime && extra.basis == basisNone:
		start = 0
	case hasRunTime && (extra.basis == basisReady || extra.basis == basisBackoff):
		start = extra.ready
	}

	extra.expires = s.counted(extra.expires, start)
	switch {
	case extra.reason.Suspended():
		_, extra.at = journal.waitsFor()
	case hasRunTime:
		extra.at = s.counted(extra.at, start)
	case rec.state == Running: // a timeout
		extra.at = s.counted(extra.at, extra.started)
	case rec.state == Pending: // a reservation
		extra.at = s.deadline(extra.at)
	}
}

// endsAfterDuration reports whether e is a pending sleep or wait whose deadline is not absolute.
func (e entry) endsAfterDuration() bool {
	if e.state() != EntryPending || e.kind() == EntryChild {
		return false
	}
	return e.deadline() != 0 && e.mark() != markAbsolute
}

// visitEvents replaces the time of each recorded event with the result of fn. The journal is
// changed in place.
func (c *cold) visitEvents(fn func(Time) Time) {
	c.progress.At = fn(c.progress.At)
	for i := range c.errors {
		c.errors[i].At = fn(c.errors[i].At)
	}
	for i := range c.interruptions {
		interruption := &c.interruptions[i]
		interruption.StartedAt = fn(interruption.StartedAt)
		interruption.EndedAt = fn(interruption.EndedAt)
	}
	if c.journal == nil {
		return
	}

	for _, offset := range []int{journalWrittenAt, journalWriterStart} {
		at := fn(c.journal.time(offset))
		c.journal.setTime(offset, at)
	}
	for _, entry := range c.journal.all() {
		started := fn(entry.started())
		binary.LittleEndian.PutUint64(entry[entryStarted:], uint64(started))
		if entry.state() != EntryPending {
			ended := fn(entry.ended())
			binary.LittleEndian.PutUint64(entry[entryEnded:], uint64(ended))
		}
	}
}
