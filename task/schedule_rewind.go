package task

import (
	"cmp"
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A rewind corrects the stored times after the state time was set back (time_rewind.go). This file
// corrects the schedules. A tick is one occurrence of a schedule, and its nominal time is the time
// for which it is planned, without jitter.
//
// While the state time was ahead, a schedule may have handled ticks whose nominal times are still in
// the future. They must not run again when those times come, so the rewind records them in
// schedule.earlyTicks. It finds them in the ledger, the schedule's history of recent ticks.
//
// The rewind's target, timeRewind.to, is the real time when the rewind began. The jump is the step
// by which the state time got ahead. A rewind spans several commands, each limited by m.budget.

// tickRange is a closed range of nominal times.
type tickRange struct{ first, last Time }

// tickRanges is a list of ranges, sorted by their start.
type tickRanges []tickRange

// maxTickRanges limits the ranges of a schedule. Beyond it, the last ones are merged.
const maxTickRanges = 16

// has reports whether one of the ranges includes a nominal time.
func (ranges tickRanges) has(nominal Time) bool {
	return slices.ContainsFunc(ranges, func(r tickRange) bool {
		return r.first <= nominal && nominal <= r.last
	})
}

func (ranges tickRanges) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(ranges)))
	for _, r := range ranges {
		b = wire.AppendInt(b, r.first)
		b = wire.AppendInt(b, r.last)
	}
	return b
}

// read decodes the output of append. The list is optional at the end of a record.
func (ranges *tickRanges) read(r *reader) {
	if r.Len() == 0 {
		return
	}
	for range r.UintMax(maxTickRanges) {
		*ranges = append(*ranges, tickRange{
			first: r.Int(),
			last:  r.Int(),
		})
	}
	if len(*ranges) == 0 && r.Len() == 0 { // an empty list is written only if more follows
		r.Fail()
	}
}

// rewind corrects schedules in the order of their names, and reports whether it has
// corrected the last one. ticks has the first tick after the rewind's target for each of the next
// schedules, and the work stops where that list ends. The cursor is the number of corrected
// schedules.
func (t *scheduleTable) rewind(m *Machine, ticks []FirstTick) bool {
	schedules := t.sorted
	total := uint64(len(schedules))
	done := keyNumber(m.timeRewind.cursor)
	for _, tick := range ticks {
		if done >= total || m.budget <= 0 {
			break
		}
		if tick.Schedule != schedules[done].name || !isNominalTime(tick.Next) {
			break
		}
		schedules[done].rewind(m, tick)
		done++
	}

	m.timeRewind.cursor = numberKey(done)
	return done >= total
}

// rewind corrects one schedule, given its first tick after the rewind's target.
func (s *schedule) rewind(m *Machine, tick FirstTick) {
	rewind := &m.timeRewind
	m.budget -= 1 + len(s.ledger.blocks) + s.size()/rewindBytes
	s.noteEarlyTicks(m)

	// A next tick that is already due stays, unless a pause reached beyond the target.
	pausedAhead := slices.ContainsFunc(s.pauseGaps, func(gap tickRange) bool {
		return max(gap.first, gap.last) > rewind.to
	})
	if pausedAhead {
		s.pauseGaps = nil
	}
	active := !s.paused && s.progress.ended == NotEnded
	nextIsDue := s.next != 0 && s.next <= rewind.to
	if active && (!nextIsDue || pausedAhead) {
		m.schedules.setNextTick(s, tick.Next, tick.Due)
	}

	s.queued.due = rewind.past(s.queued.due)
	s.notes.rewind(rewind)
	runs := &s.runs
	rewind.events(&runs.lastSuccess.Created, &runs.lastSuccess.Ended)
	for i := range runs.ended {
		rewind.events(&runs.ended[i].Created, &runs.ended[i].Ended)
	}
	s.touch(m)

	if s.updated > rewind.to {
		rewind.events(&s.created, &s.updated)
		s.touchDefinition(m)
	}
}

// noteEarlyTicks adds the ticks after the rewind's target that the ledger shows as handled. Missed
// ticks did not run, and separate the ranges. If the ledger no longer reaches back to the jump, the
// first range starts at timeRewind.wrongSince.
func (s *schedule) noteEarlyTicks(m *Machine) {
	rewind := &m.timeRewind
	blocks := s.ledger.blocks
	early := slices.DeleteFunc(s.earlyTicks, func(r tickRange) bool {
		return r.last <= rewind.to
	})

	inRange := false                                   // the previous tick is in the last range
	afterGap := len(blocks) > 0 && blocks[0].first > 1 // the preceding entries have been dropped
	for i := range blocks {
		entries, err := blocks[i].entries()
		if err != nil {
			panic("task: a ledger in memory doesn't decode")
		}
		for _, entry := range entries {
			if entry.Origin != FromTick {
				continue
			}
			nominal := entry.Nominal
			switch last := len(early) - 1; {
			case entry.Outcome == TickMissed || nominal <= rewind.to:
				inRange = false
			case inRange && nominal >= early[last].first:
				early[last].last = max(early[last].last, nominal)
			case afterGap:
				wrongSecond := rewind.wrongSince - rewind.wrongSince%second
				start := max(wrongSecond, s.created)
				early = append(early, tickRange{first: min(nominal, start), last: nominal})
				inRange = true
			default:
				early = append(early, tickRange{first: nominal, last: nominal})
				inRange = true
			}
			afterGap = false
		}
	}
	s.earlyTicks = early.normalize()
}

// normalize sorts the ranges in place, removes duplicates, and merges the last ones until at most
// maxTickRanges remain.
func (ranges tickRanges) normalize() tickRanges {
	slices.SortFunc(ranges, func(a, b tickRange) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.last, b.last))
	})
	ranges = slices.Compact(ranges)

	for len(ranges) > maxTickRanges {
		end := len(ranges) - 1
		ranges[end-1].last = max(ranges[end-1].last, ranges[end].last)
		ranges = ranges[:end]
	}
	return ranges
}
