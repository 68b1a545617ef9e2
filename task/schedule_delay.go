package task

// A quota delays a tick by giving it a later due time. The ticks behind it are not stored: they
// follow from the schedule's expression. If the schedule is paused meanwhile, a gap records the
// period whose ticks must not fire. Its field first is the time of the pause, and last is the first
// tick after the resume, or 0 if there is none. During the pause, last holds the delayed tick
// instead.

// pauseTicks clears a schedule's next tick. It keeps the ticks that a quota has delayed for
// resumeTicks.
func (s *schedule) pauseTicks(m *Machine) {
	delayed := (s.next <= m.now && s.due > s.next+s.spec.Jitter) || len(s.pauseGaps) > 0
	switch {
	case s.next == 0 || !delayed || m.level < LevelQuotaDelays:
		s.resolveDueTick(m, 0, 0)
	case len(s.pauseGaps) == maxTickRanges:
		s.pauseGaps[maxTickRanges-1].last = s.next
	default:
		s.pauseGaps = append(s.pauseGaps, tickRange{m.now, s.next})
	}
	m.schedules.setNextTick(s, 0, 0)
}

// resumeTicks continues a schedule with its delayed ticks, and then with next.
func (s *schedule) resumeTicks(m *Machine, next, due Time) {
	if n := len(s.pauseGaps); n > 0 {
		next, s.pauseGaps[n-1].last = s.pauseGaps[n-1].last, next
		due = m.now + 1
	}
	m.schedules.setNextTick(s, next, due)
}

// skipGaps moves a schedule's next tick past the pauses that it has reached. It makes the new tick
// due slightly late, so that the leader treats it as delayed too.
func (s *schedule) skipGaps(m *Machine) {
	for ; len(s.pauseGaps) > 0 && (s.next == 0 || s.next > s.pauseGaps[0].first); s.pauseGaps = s.pauseGaps[1:] {
		if end := s.pauseGaps[0].last; end == 0 {
			m.schedules.setNextTick(s, 0, 0)
		} else if s.next != 0 && s.next < end {
			m.schedules.setNextTick(s, end, max(end, m.now)+1)
		}
	}
}
