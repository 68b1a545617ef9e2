package task

// ScheduleEnd is the policy limit that ended a schedule.
type ScheduleEnd uint8

// The reasons. Their numbers are part of the state file's format.
const (
	// NotEnded means that no limit was reached. The schedule's time range may still be over.
	NotEnded ScheduleEnd = iota
	// EndedByRuns means that the schedule reached MaxRuns.
	EndedByRuns
	// EndedByFailures means that the schedule reached MaxFailures.
	EndedByFailures

	scheduleEnds
)

var scheduleEndNames = [scheduleEnds]string{"", "max_runs", "max_failures"}

// String returns the name that users see.
func (e ScheduleEnd) String() string {
	if e < scheduleEnds {
		return scheduleEndNames[e]
	}
	return "invalid"
}

// scheduleProgress counts a schedule's progress toward MaxRuns and MaxFailures. A counter is maintained only if its limit is set.
//
// Invariant: an ended schedule has no next tick, and no queued tick except a manual trigger.
type scheduleProgress struct {
	runs     uint32 // ticks that created their task
	failures uint32 // dead letters since the last task that completed
	ended    ScheduleEnd
}

func (t *scheduleProgress) append(b []byte) []byte {
	if *t == (scheduleProgress{}) {
		return b
	}
	return append(appendUint(appendUint(b, uint64(t.runs)), uint64(t.failures)), byte(t.ended))
}

func (t *scheduleProgress) read(r *reader) {
	if len(r.b) > 0 {
		t.runs, t.failures = uint32(r.uintMax(1<<32-1)), uint32(r.uintMax(1<<32-1))
		t.ended = ScheduleEnd(r.byteMax(byte(scheduleEnds - 1)))
	}
}

// countRun counts a tick that created its task toward MaxRuns.
func (m *Machine) countRun(s *schedule, o occurrence) {
	if s.policy.MaxRuns == 0 || o.origin != FromTick || s.progress.ended != NotEnded {
		return
	}
	if s.progress.runs++; reachedLimit(s.progress.runs, s.policy.MaxRuns) {
		m.endSchedule(s, EndedByRuns)
	}
}

// countEnd updates the count of consecutive failures when a run of the schedule ends in state to.
func (m *Machine) countEnd(s *schedule, to State) {
	if s.policy.MaxFailures == 0 || s.progress.ended != NotEnded {
		return
	}
	switch to {
	case Completed:
		s.progress.failures = 0
	case DeadLetter:
		if s.progress.failures++; reachedLimit(s.progress.failures, s.policy.MaxFailures) {
			m.endSchedule(s, EndedByFailures)
		}
	}
}

func (m *Machine) endSchedule(s *schedule, why ScheduleEnd) {
	s.progress.ended = why
	m.schedules.arm(s, 0, 0)
	if q := s.queued; q.nominal != 0 && q.origin == FromTick {
		s.queued = occurrence{}
		m.skip(s, q, Item{Code: ScheduleEnded})
	}
	m.touchSchedule(s)
}

// resolveDueTick is called before a schedule's next tick is replaced. If that tick's nominal time has passed, so that only jitter or a late
// leader has delayed it, it fires now or the ledger records why it did not. next is the first tick of the new definition. If next is no
// later than the old tick, it takes that tick's place.
func (m *Machine) resolveDueTick(s *schedule, next Time, offset ZoneOffset) {
	if m.level < levelDueTickSurvivesUpdate || s.next == 0 || s.next > m.now || next != 0 && next <= s.next {
		return
	}
	o := occurrence{nominal: s.next, due: min(s.due, m.now), origin: FromTick, offset: offset}
	m.schedules.arm(s, 0, 0)
	switch late := m.now - o.due; {
	case s.paused:
		m.skip(s, o, Item{Code: SchedulePaused})
	case m.suspended() || late > s.policy.Grace && s.policy.Misfire == MisfireSkip:
		m.recordTick(s, LedgerEntry{Nominal: o.nominal, Outcome: TickMissed, Late: late, Missed: 1, Last: o.nominal})
	default:
		m.applyOverlapPolicy(s, o)
	}
}

// reachedLimit reports whether n has reached bound, where 0 is unlimited.
func reachedLimit(n, bound uint32) bool { return bound != 0 && n >= bound }
