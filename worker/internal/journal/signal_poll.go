package journal

import (
	"slices"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// pollSignals notices signals while work outside steps delays a suspension. It reports whether the
// parked wait w is the next to end.
//
// A replay orders results by the servers' times, so a signal must not overtake an earlier result.
// One request therefore refreshes all waits of the scope, and they return in the order in which
// they ended.
func (s *scope) pollSignals(w *wait) bool {
	j := s.journal
	now := time.Now()
	j.mu.Lock()
	var slots []*slot
	if now.Sub(s.lastSignalPoll) >= maxPollInterval { // every parked wait calls this, but only one per interval collects the slots
		s.lastSignalPoll = now
		slots = s.pollableSlots()
	}
	j.mu.Unlock()
	if len(slots) > 0 {
		j.refresh(&wait{slots: slots, due: now})
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	end, over := w.end()
	if !over {
		return false
	}
	overtakes := slices.ContainsFunc(s.parked, func(other *wait) bool {
		otherEnd, otherOver := other.end()
		return otherOver && otherEnd.Before(end)
	})
	return !overtakes && len(s.pollableSlots()) > 0
}

// noteDelay is called while work outside steps delays a suspension. A signal continues the attempt
// only during its first delay, and for at most a tenth of its remaining timeout. Otherwise, a steady
// flow of messages would make the attempt keep its slot, ignore a pause of its queue, and time out.
func (j *Journal) noteDelay(delay time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.continuesUntil.IsZero() {
		return
	}

	if !j.deadline.IsZero() {
		delay = min(delay, time.Until(j.deadline)/10)
	}
	j.continuesUntil = time.Now().Add(delay)
}

// signalsContinue reports whether a signal that a poll has found continues the attempt. If not, the
// task is suspended at once, and resumes through its queue.
func (j *Journal) signalsContinue() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return time.Now().Before(j.continuesUntil)
}

// pollableSlots returns the slots of the parked waits that a signal can end. It returns none if a
// wait may have ended unseen: a child's entry cannot be refreshed, and only a replay delivers a
// cancellation to other branches. The caller holds mu.
func (s *scope) pollableSlots() (slots []*slot) {
	for _, w := range s.parked {
		if s.journal.cancelDelivered || w.has(pb.JournalEntry_child) {
			return nil
		}
		if w.has(pb.JournalEntry_signal) || w.has(pb.JournalEntry_race) {
			slots = append(slots, w.slots...)
		}
	}
	// A refresh would write a step's backoff again after a cancellation has removed it.
	return slices.DeleteFunc(slots, func(s *slot) bool { return s.entry().GetBackoff() })
}

func (w *wait) has(kind pb.JournalEntry_Kind) bool {
	return slices.ContainsFunc(w.slots, func(s *slot) bool { return s.kind == kind })
}

// end returns when the wait ended on the servers' clock, if it is known to be over.
func (w *wait) end() (at time.Time, over bool) {
	var ends []time.Time
	for _, s := range w.slots {
		if e := s.entry(); e != nil && !pending(e) && !e.GetInterrupted() {
			ends = append(ends, e.GetFinishedAt().AsTime())
		}
	}
	switch {
	case len(ends) == 0:
		return time.Time{}, false
	case w.first:
		return slices.MinFunc(ends, time.Time.Compare), true
	}
	return slices.MaxFunc(ends, time.Time.Compare), len(ends) == len(w.slots)
}
