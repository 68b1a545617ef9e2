package task

import (
	"cmp"
	"slices"
)

// tickRange is a closed range of nominal times.
type tickRange struct{ first, last Time }

// tickRanges is a list of ranges, sorted by their start.
type tickRanges []tickRange

// maxTickRanges limits the ranges of a schedule. Beyond it, the last ones are merged.
const maxTickRanges = 16

func (e tickRanges) has(nominal Time) bool {
	return slices.ContainsFunc(e, func(r tickRange) bool { return r.first <= nominal && nominal <= r.last })
}

func (e tickRanges) append(b []byte) []byte {
	b = appendUint(b, uint64(len(e)))
	for _, r := range e {
		b = appendInt(b, r.first)
		b = appendInt(b, r.last)
	}
	return b
}

func (e *tickRanges) read(r *reader) {
	if len(r.b) == 0 {
		return
	}
	for range r.uintMax(maxTickRanges) {
		*e = append(*e, tickRange{
			first: r.int(),
			last:  r.int(),
		})
	}
	if len(*e) == 0 && len(r.b) == 0 { // an empty list is written only if more follows
		r.fail()
	}
}

// rewindSchedules corrects schedules in the order of their names, as far as ticks covers them. The
// cursor is their number.
func (m *Machine) rewindSchedules(ticks []FirstTick) bool {
	w := &m.timeRewind
	all := m.schedules.sorted
	done := keyNumber(w.cursor)
	for _, t := range ticks {
		if done >= uint64(len(all)) || all[done].name != t.Schedule || !isNominalTime(t.Next) || m.budget <= 0 {
			break
		}
		m.rewindSchedule(all[done], t)
		done++
	}
	w.cursor = numberKey(done)
	return done >= uint64(len(all))
}

func (m *Machine) rewindSchedule(s *schedule, t FirstTick) {
	w := &m.timeRewind
	m.budget -= 1 + len(s.ledger.blocks) + s.size()/rewindBytes
	m.noteEarlyTicks(s)
	pausedAhead := slices.ContainsFunc(s.pauseGaps, func(r tickRange) bool { return max(r.first, r.last) > w.to })
	if pausedAhead {
		s.pauseGaps = nil
	}
	if !s.paused && s.progress.ended == NotEnded && (s.next == 0 || s.next > w.to || pausedAhead) {
		m.schedules.setNextTick(s, t.Next, t.Due)
	}
	s.queued.due = w.past(s.queued.due)
	s.notes.rewind(w)
	w.events(&s.runs.lastSuccess.Created, &s.runs.lastSuccess.Ended)
	for i := range s.runs.ended {
		w.events(&s.runs.ended[i].Created, &s.runs.ended[i].Ended)
	}
	m.touchSchedule(s)
	if s.updated > w.to {
		w.events(&s.created, &s.updated)
		m.touchDefinition(s)
	}
}

// noteEarlyTicks adds the ticks after the rewind's target that the ledger shows as handled. Missed
// ticks did not run, and separate the ranges. If the ledger no longer reaches back to the jump, the
// first range starts at timeRewind.wrongSince.
func (m *Machine) noteEarlyTicks(s *schedule) {
	w := &m.timeRewind
	early := slices.DeleteFunc(s.earlyTicks, func(r tickRange) bool { return r.last <= w.to })
	open := false
	trimmed := len(s.ledger.blocks) > 0 && s.ledger.blocks[0].first > 1
	for i := range s.ledger.blocks {
		entries, err := s.ledger.blocks[i].entries()
		if err != nil {
			panic("task: a ledger in memory doesn't decode")
		}
		for _, e := range entries {
			switch last := len(early) - 1; {
			case e.Origin != FromTick:
				continue
			case e.Outcome == TickMissed || e.Nominal <= w.to:
				open = false
			case open && e.Nominal >= early[last].first:
				early[last].last = max(early[last].last, e.Nominal)
			case trimmed:
				early = append(early, tickRange{min(e.Nominal, max(w.wrongSince-w.wrongSince%second, s.created)), e.Nominal})
				open = true
			default:
				early = append(early, tickRange{e.Nominal, e.Nominal})
				open = true
			}
			trimmed = false
		}
	}
	slices.SortFunc(early, func(a, b tickRange) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.last, b.last)) })
	for early = slices.Compact(early); len(early) > maxTickRanges; early = early[:len(early)-1] {
		n := len(early)
		early[n-2].last = max(early[n-2].last, early[n-1].last)
	}
	s.earlyTicks = early
}
