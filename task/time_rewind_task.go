package task

import "encoding/binary"

// runBasis records how a task's run time was specified, which decides whether a rewind moves it. The numbers are part of the state file's
// format.
type runBasis uint8

const (
	// basisNone is the basis of a backoff or snooze, and of any run time that was set below LevelRewindTime.
	basisNone runBasis = iota
	basisAbsolute
	basisEnqueue // a delay from the task's enqueue
	basisLater   // a delay from a later request
)

// basisShift is the position of the basis in the byte of a task's record that also has holdsUnique and holdsSingleton.
const basisShift = 2

// noteBasis records that a task's run time is absolute, or has the basis delayed if delay is positive.
func (m *Machine) noteBasis(r *record, delay Duration, delayed runBasis) {
	if m.level < LevelRewindTime {
		return
	}
	if delay <= 0 {
		delayed = basisAbsolute
	}
	m.tasks.extend(r).basis = delayed
}

// rewindBytes is how many bytes of a task's cold fields cost as much of the budget as the task itself.
const rewindBytes = 1 << 10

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

func (m *Machine) rewindTask(s slot, r *record) {
	w := m.timeRewind.shift
	if r.extra != 0 || r.cold != 0 || r.enqueued > w.to {
		m.touch(s, r)
		x, c := *m.tasks.extra(r), m.coldOf(r)
		w.moveDeadlines(r, &x, c.journal) // first, because it depends on the uncorrected events
		visit := func(fn func(Time) Time) {
			r.enqueued, x.ready, x.started = fn(r.enqueued), fn(x.ready), fn(x.started)
			if r.state == DeadLetter {
				x.at = fn(x.at)
			}
			c.visitEvents(fn)
		}
		if correction, needed := w.ordered(visit); needed {
			if visit(correction.apply); r.cold != 0 {
				m.setCold(r, c)
			}
		}
		m.tasks.setExtra(r, x)
		m.timers.set(s, m.tasks.deadline(r))
		if st := m.stepStateOf(r); st.cancel.At != 0 {
			st.cancel.At = w.deadline(st.cancel.At)
			m.setStepState(r, &st)
			m.armCancellation(r.id, st.cancel)
		}
	}
	if r.flags&flagUnique != 0 { // as when the task is loaded
		c, q := m.coldOf(r), m.queueOf(r)
		m.takeKey(q, makeUniqueKey(q.number, c.uniqueKey), r.id, c.windowEnd(r.enqueued)-m.now)
	}
}

// moveDeadlines moves the deadlines of a task that were computed from the wrong time.
func (s shift) moveDeadlines(r *record, x *extra, j journal) {
	for _, e := range j.all() {
		switch {
		case e.state() != EntryPending || e.deadline() == 0 || e.mark() == markAbsolute:
		case e.kind() == EntryChild:
			e.expectUntil(s.deadline(e.deadline()))
		case e.started() > s.to && roundness(e.deadline()) <= roundness(e.deadline()-e.started()): // otherwise it is an absolute time
			e.setRef(uint64(s.deadline(e.deadline())))
		}
	}
	expiryMoves := r.enqueued > s.to
	switch {
	case x.reason.Suspended():
		_, x.at = j.waitsFor()
	case r.state == Running, r.state == Pending: // a timeout or a reservation
		x.at = s.deadline(x.at)
	case r.state == DeadLetter, x.at == 0:
	case s.movesRunTime(r, x):
		x.at, expiryMoves = s.deadline(x.at), true
	case x.at > r.enqueued: // the time to live counts from the run time
		expiryMoves = false
	}
	if expiryMoves {
		x.expires = s.deadline(x.expires)
	}
}

// movesRunTime reports whether the run time of a waiting task is a delay from the wrong time.
//
// Without a recorded basis, it relies on precision. The state time has microseconds, and people and programs mostly choose round values.
// A delay therefore gives a round distance from the enqueue, and an absolute time is round itself.
func (s shift) movesRunTime(r *record, x *extra) bool {
	switch {
	case x.basis != basisNone:
		return x.basis == basisLater || x.basis == basisEnqueue && r.enqueued > s.to
	case x.token != 0: // a backoff or snooze, unless the task was rescheduled
		return x.at%second != 0 || x.started%second == 0
	}
	return r.enqueued > s.to && x.at > r.enqueued && roundness(x.at-r.enqueued) > roundness(x.at)
}

// roundness is 2 for whole seconds, 1 for whole milliseconds and otherwise 0.
func roundness(t Duration) int { return b2i(t%second == 0) + b2i(t%1000 == 0) }

// visitEvents replaces the time of each recorded event with the result of fn. The journal is changed in place.
func (c *cold) visitEvents(fn func(Time) Time) {
	c.progress.At = fn(c.progress.At)
	for i := range c.errors {
		c.errors[i].At = fn(c.errors[i].At)
	}
	for i := range c.interruptions {
		v := &c.interruptions[i]
		v.StartedAt, v.EndedAt = fn(v.StartedAt), fn(v.EndedAt)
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
