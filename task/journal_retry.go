package task

import (
	"cmp"
	"math"
	"slices"

	"github.com/rowlock/rowlock/internal/base/protocol"
)

// unmarkedFailures returns the sorted numbers of the failed steps that an operator's retry repeats
// although their worker did not say so: those that are not waiting for a retry, and after which the
// handler has not continued.
func (j journal) unmarkedFailures() (numbers []uint32) {
	retrying := j.stepNamesWithBackoff()
	for _, e := range j.all() {
		if e.kind() == EntryStep && e.state() == EntryFailed && e.mark() == unmarked && !retrying[string(e.name())] &&
			e.number() >= j.get(journalFurthest) {
			numbers = append(numbers, e.number())
		}
	}
	return numbers
}

// reopenFailures resets the provisional failures in the journal of a dead letter that is being
// retried. Failed steps will run again, and the task will wait again for signals that timed out and
// for failed children. Children that are dead letters are retried too.
func (m *Machine) reopenFailures(s slot, r *record) {
	j := m.journalOf(r)
	if j == nil {
		return
	}
	var dead []ID
	for offset := journalHeader; offset < len(j); offset += len(j.at(offset)) {
		e := j.at(offset)
		if e.state() != EntryFailed || !j.unhandled(e) {
			continue
		}
		if child := m.liveChild(r, e); child != nil {
			if child.state == DeadLetter {
				dead = append(dead, child.id)
			}
			j = m.setEntry(r, j, offset, EntryPending, 0, nil)
		}
	}
	failed := j.unmarkedFailures()
	m.removeEntries(r, func(e entry) bool { // j stays valid during the callbacks
		unspawned := e.kind() == EntryChild && e.child() == 0 && m.level >= LevelStepRules // its unique key was taken
		return containsSorted(failed, e.number()) || ((e.state() == EntryTimedOut || (unspawned && e.failed())) && j.unhandled(e))
	})
	m.reopenSteps(s, r, markByOperator)
	for _, id := range dead {
		s := m.index.get(id)
		_ = m.retry(s, m.tasks.at(s)) // a dead letter is never refused
	}
}

func (*Rewind) opcode() opcode      { return opRewind }
func (c *Rewind) level() uint32     { return stepLevel(c.Only) }
func (*Rewind) creates() creation   { return creation{} }
func (c *Rewind) needs(w *needWalk) { w.yieldChange(&Correct{ID: c.ID, Retry: true}) }

func (c *Rewind) apply(m *Machine) Result {
	return m.applyToTasks([]ID{c.ID}, None, func(s slot, r *record) Code {
		j := m.journalOf(r)
		removed, from := j.repeated(c)
		failure := j.failedChild(c)
		switch {
		case c.Only && m.level < LevelStepRules:
			return Invalid
		case r.state == Running:
			return WrongState
		case len(removed) == 0:
			return NoSuchStep
		case failure != nil && m.liveChild(r, failure) == nil && c.Child.ID != failure.child():
			return ResolveAgain
		case m.sweep(s, r):
			return NotLive
		}
		if m.isSuspended(r) {
			m.toPending(s, r)
		}
		m.touch(s, r)
		if kept := m.repeatChild(s, r, c); kept != 0 {
			removed = slices.DeleteFunc(removed, func(n uint32) bool { return n == kept })
		}
		m.removeForRepair(r, removed, from)
		switch {
		case r.state == Blocked:
			return OK
		case c.Only:
			return m.retryWith(s, r, func(slot, *record) {})
		}
		return m.retry(s, r)
	})
}

// removeForRepair removes the entries with the sorted numbers and cancels their children. The
// handler will reach the other signals from a position on again.
func (m *Machine) removeForRepair(r *record, removed []uint32, from uint32) {
	if m.level >= LevelStepRules {
		st := m.stepStateOf(r)
		entries := m.journalOf(r).views(removed)
		st.replace(entries)
		if slices.ContainsFunc(entries, func(e JournalEntry) bool { return e.Interrupted }) {
			st.cancel.Delivered = 0 // the handler would not see the cancellation otherwise
		}
		m.setStepState(r, &st)
	}
	m.removeEntries(r, func(e entry) bool {
		if !containsSorted(removed, e.number()) {
			if e.position() >= from {
				e.setPosition(0)
			}
			return false
		}
		m.abandon(r, e)
		return true
	})
}

// failedChild returns the entry of the spawned child that c repeats alone, if that has failed.
func (j journal) failedChild(c *Rewind) entry {
	if _, e := j.findByName(EntryChild, c.Name); c.Only && e != nil && e.state() == EntryFailed && e.child() != 0 {
		return e
	}
	return nil
}

// FailedChild returns the child whose outcome a Rewind of a live task needs, or 0.
func (m *Machine) FailedChild(c *Rewind) ID {
	if s := m.index.get(c.ID); s != 0 {
		if e := m.journalOf(m.tasks.at(s)).failedChild(c); e != nil {
			return e.child()
		}
	}
	return 0
}

// repeatChild makes the failure that c repeats alone follow its child, and returns the entry's
// number. It returns 0 if there is no such failure, or if the child must be spawned again.
func (m *Machine) repeatChild(s slot, r *record, c *Rewind) (kept uint32) {
	j := m.journalOf(r)
	e := j.failedChild(c)
	if e == nil {
		return 0
	}
	offset, _ := j.findByName(EntryChild, c.Name)
	kept = e.number()
	switch child := m.liveChild(r, e); {
	case child != nil:
		m.undoChildFailure(s, r, j, offset)
		if child.state == DeadLetter {
			_ = m.retry(m.index.get(child.id), child) // a dead letter is never refused
		}
	case c.Child.State == Completed:
		m.setEntry(r, j, offset, EntryDone, m.now, []byte(c.Child.Result))
	default:
		return 0
	}
	return kept
}

// repeated returns the sorted numbers of the entries that c repeats, or nil if no entry has its
// name. from is the position from which the handler starts again. A race that is repeated takes its
// cancelled losers along, and a candidate takes its pending races along.
func (j journal) repeated(c *Rewind) (removed []uint32, from uint32) {
	removed, from = j.rewound(c.Name, c.Only)
	var losers, races []uint32
	for _, e := range j.all() {
		if e.kind() == EntryRace && containsSorted(removed, e.number()) {
			losers = append(losers, e.candidates()...)
		}
	}
	slices.Sort(losers)
	losers = slices.DeleteFunc(j.numbers(func(e entry) bool { return e.state() == EntryCancelled }), func(n uint32) bool {
		return !containsSorted(losers, n)
	})
	removed = union(removed, losers)
	races = j.numbers(func(e entry) bool {
		return e.isOpenRace() && slices.ContainsFunc(e.candidates(), func(n uint32) bool { return containsSorted(removed, n) })
	})
	return union(removed, races), from
}

// numbers returns the sorted numbers of the entries that selects accepts.
func (j journal) numbers(selects func(entry) bool) (numbers []uint32) {
	for _, e := range j.all() {
		if selects(e) {
			numbers = append(numbers, e.number())
		}
	}
	return numbers
}

func union(a, b []uint32) []uint32 {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// lastReached returns the entry's position or, for a checkpoint, the position at which its value
// was last saved.
func (e entry) lastReached() uint32 {
	if e.kind() == EntryCheckpoint {
		return e.number()
	}
	return e.position()
}

// rewound returns the sorted numbers of the entries that a rewind to name removes, or nil if no
// entry has that name. from is the position at which the rewind starts. With only, or for a signal
// that the handler has not reached, no later entry is removed.
//
// A later signal that has arrived is kept, because its sender received an acknowledgement and will
// not resend it. If the step that recorded the winner of a race (steps.First) is removed, so are
// the entries that the race cancelled. A cancelled entry counts as ready, and would otherwise win
// the repeated race. No step has cancelled the candidates of race entries or interrupted entries,
// which need LevelStepRules.
func (j journal) rewound(name string, only bool) (removed []uint32, from uint32) {
	found := false
	from = math.MaxUint32
	for _, e := range j.all() {
		if string(e.name()) == name && e.kind() != EntryMessage {
			found = true
			from = min(from, cmp.Or(e.position(), from))
		}
	}
	if !found {
		return nil, from
	}
	if only {
		from = math.MaxUint32
	}
	losers := map[Time][]uint32{} // cancelled entries, by cancellation time, which is when the step that records the winner ended
	backoff := name + protocol.RetrySuffix
	raced := j.raced()
	for _, e := range j.all() {
		named := (string(e.name()) == name && e.kind() != EntryMessage) || (e.isBackoff() && string(e.name()) == backoff)
		remove := named || (e.lastReached() >= from && (e.kind() != EntrySignal || e.state() != EntryDone))
		if remove {
			removed = append(removed, e.number())
		} else if e.state() == EntryCancelled && e.mark() != markInterrupted && !containsSorted(raced, e.number()) {
			losers[e.ended()] = append(losers[e.ended()], e.number())
		}
		if e.kind() == EntryStep {
			if remove {
				removed = append(removed, losers[e.ended()]...)
			}
			delete(losers, e.ended())
		}
	}
	slices.Sort(removed)
	return removed, from
}

// raced returns the sorted numbers of the candidates of all race entries.
func (j journal) raced() (numbers []uint32) {
	for _, e := range j.all() {
		numbers = append(numbers, e.candidates()...)
	}
	slices.Sort(numbers)
	return numbers
}

// views returns the entries with the sorted numbers, by position and without values.
func (j journal) views(numbers []uint32) (entries []JournalEntry) {
	for _, e := range j.all() {
		if containsSorted(numbers, e.number()) {
			entries = append(entries, j.view(e))
		}
	}
	slices.SortStableFunc(entries, func(a, b JournalEntry) int { return cmp.Compare(a.Position, b.Position) })
	return entries
}

// RepeatedBy returns the entries of a live task that a Rewind would repeat, by position and without
// values.
func (m *Machine) RepeatedBy(c *Rewind) []JournalEntry {
	s := m.index.get(c.ID)
	if s == 0 {
		return nil
	}
	j := m.journalOf(m.tasks.at(s))
	removed, _ := j.repeated(c)
	return j.views(removed)
}
