package task

import "encoding/binary"

// runBasis records how a task's run time was specified. A rewind keeps an absolute run time, and
// moves a delay together with the event from which it was counted. The numbers are part of the
// state file's format.
type runBasis uint8

const (
	// basisNone means that no basis was recorded. That applies to every run time below
	// LevelRewindTime, and to a backoff or snooze below LevelJumps.
	basisNone runBasis = iota
	basisAbsolute
	basisEnqueue // a delay from the task's enqueue
	basisLater   // a delay from a request after the enqueue, whose time is unknown; only below LevelJumps
	basisReady   // a delay from the time in extra.ready
	basisBackoff // like basisReady, for the built-in backoff of a schedule's task; see schedule_retry.go
)

// basisShift is the position of the basis in the byte of a task's record that also has holdsUnique
// and holdsSingleton.
const basisShift = 2

// noteBasis records how a task's run time was specified. If delay is positive, the basis is the
// argument delayed. Otherwise it is basisAbsolute.
func (m *Machine) noteBasis(r *record, delay Duration, delayed runBasis) {
	if m.level < LevelRewindTime {
		return
	}
	if delay <= 0 {
		delayed = basisAbsolute
	}
	m.tasks.extend(r).basis = delayed
	if delayed == basisLater {
		m.noteDelayStart(r)
	}
}

// noteDelayStart records that a task's run time is a delay from now.
func (m *Machine) noteDelayStart(r *record) {
	if m.level >= LevelJumps {
		x := m.tasks.extend(r)
		x.basis = basisReady
		x.ready = m.now
	}
}

// rewindBytes makes large records cost more of a rewind's budget: a record costs one unit, plus one
// for each rewindBytes of its data.
const rewindBytes = 1 << 10

// rewindTasks corrects live tasks in ID order within the budget, and reports whether it has reached
// the last one.
func (m *Machine) rewindTasks() bool {
	w := &m.timeRewind
	return m.index.between(ID(keyNumber(w.cursor)), 0, false, func(id ID, s slot) bool {
		if m.budget <= 0 {
			return false
		}
		r := m.tasks.at(s)
		m.budget -= 1 + len(m.coldBytes(r))/rewindBytes
		w.cursor = numberKey(uint64(id))
		m.rewindTask(s, r)
		return true
	})
}

// rewindTask corrects one live task. It moves the deadlines, corrects the times of past events, and
// then sets the task's timer, cancellation alarm and unique window from the new times.
func (m *Machine) rewindTask(s slot, r *record) {
	w := m.timeRewind.shift
	enqueued := w.past(r.enqueued)
	if r.extra != 0 || r.cold != 0 || enqueued != r.enqueued {
		m.touch(s, r)
		x := *m.tasks.extra(r)
		c := m.coldOf(r)
		w.moveDeadlines(r, &x, c.journal) // must run before the events' times are corrected
		before := m.undo.before[r.id]
		if before.basis != basisAbsolute {
			before.expires = w.counted(before.expires, r.enqueued)
		}
		visit := func(fn func(Time) Time) {
			before.started = fn(before.started)
			r.enqueued = fn(r.enqueued)
			x.ready = fn(x.ready)
			x.started = fn(x.started)
			if r.state == DeadLetter {
				x.at = fn(x.at)
			}
			c.visitEvents(fn)
		}
		events := w
		if c.journal != nil { // the floor would make distinct times equal, but a replay depends on their order
			events.floor = 0
		}
		if correction, needed := events.ordered(visit); needed {
			visit(correction.apply)
			if r.cold != 0 {
				m.setCold(r, c)
			}
		}
		if w.floor != 0 { // a parent must stay older than its children
			r.enqueued = enqueued
		}
		m.tasks.setExtra(r, x)
		m.undo.remember(r.id, before)
		m.rewindGiveUp(s, r)
		m.timers.set(s, m.deadline(r))
		if st := m.stepStateOf(r); st.cancel.At != 0 {
			st.cancel.At = w.deadline(st.cancel.At)
			m.setStepState(r, &st)
			m.armCancellation(r.id, st.cancel)
		}
	}
	if r.flags&flagHoldsUnique != 0 { // recompute the unique window, as loading the task does
		c := m.coldOf(r)
		q := m.queueOf(r)
		m.takeKey(q, makeUniqueKey(q.number, c.uniqueKey), r.id, c.windowEnd(r.enqueued)-m.now)
	}
}

// moveDeadlines moves each deadline of a task back by as much as the event from which it was
// counted. For example, an attempt's timeout moves with the attempt's start. A deadline stays if it
// is absolute or its start is unknown.
func (s shift) moveDeadlines(r *record, x *extra, j journal) {
	if s.floor == 0 {
		s.moveDeadlinesLevel6(r, x, j)
		return
	}
	for _, e := range j.all() {
		if e.endsAfterDuration() {
			e.setRef(uint64(s.counted(e.deadline(), e.started())))
		}
	}
	// start is the event from which the run time and the time to live were counted, or 0 if they
	// must not move.
	start := r.enqueued
	waits := x.at != 0 && (r.state == Scheduled || r.state == Blocked)
	if x.basis == basisAbsolute || (waits && x.basis == basisNone) {
		start = 0
	} else if waits && (x.basis == basisReady || x.basis == basisBackoff) {
		start = x.ready
	}
	x.expires = s.counted(x.expires, start)
	switch {
	case x.reason.Suspended():
		_, x.at = j.waitsFor()
	case waits:
		x.at = s.counted(x.at, start)
	case r.state == Running:
		x.at = s.counted(x.at, x.started)
	case r.state == Pending: // a reservation
		x.at = s.deadline(x.at)
	}
}

// endsAfterDuration reports whether e is a pending sleep or wait whose deadline is not absolute.
func (e entry) endsAfterDuration() bool {
	return e.state() == EntryPending && e.kind() != EntryChild && e.deadline() != 0 && e.mark() != markAbsolute
}

// visitEvents replaces the time of each recorded event with the result of fn. The journal is
// changed in place.
func (c *cold) visitEvents(fn func(Time) Time) {
	c.progress.At = fn(c.progress.At)
	for i := range c.errors {
		c.errors[i].At = fn(c.errors[i].At)
	}
	for i := range c.interruptions {
		v := &c.interruptions[i]
		v.StartedAt = fn(v.StartedAt)
		v.EndedAt = fn(v.EndedAt)
	}
	if c.journal == nil {
		return
	}
	for _, offset := range []int{journalWrittenAt, journalWriterStart} {
		c.journal.setTime(offset, fn(c.journal.time(offset)))
	}
	for _, e := range c.journal.all() {
		binary.LittleEndian.PutUint64(e[entryStarted:], uint64(fn(e.started())))
		if e.state() != EntryPending {
			binary.LittleEndian.PutUint64(e[entryEnded:], uint64(fn(e.ended())))
		}
	}
}
