package task

// ScheduleEnd is why a schedule has no further ticks, besides its last time.
type ScheduleEnd uint8

// The reasons. Their numbers are part of the state file's format.
const (
	// NotEnded is that of a schedule that goes on, or whose times are over.
	NotEnded ScheduleEnd = iota
	// EndedByRuns has fired as often as it may.
	EndedByRuns
	// EndedByFailures has made as many dead letters in a row as it may.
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

// tally is how far a schedule has come towards its end. It counts only what the policy bounds.
//
// Invariant: a schedule that has ended has no next tick, and none that waits but one that was asked for by hand.
type tally struct {
	runs     uint32 // ticks that made their task
	failures uint32 // dead letters since the last task that completed
	ended    ScheduleEnd
}

func (t *tally) append(b []byte) []byte {
	if *t == (tally{}) {
		return b
	}
	return append(appendUint(appendUint(b, uint64(t.runs)), uint64(t.failures)), byte(t.ended))
}

func (t *tally) read(r *reader) {
	if len(r.b) > 0 {
		t.runs, t.failures = uint32(r.uintMax(1<<32-1)), uint32(r.uintMax(1<<32-1))
		t.ended = ScheduleEnd(r.byteMax(byte(scheduleEnds - 1)))
	}
}

// countRun follows a tick that made its task.
func (m *Machine) countRun(s *schedule, o occurrence) {
	if s.policy.MaxRuns == 0 || o.origin != FromTick || s.tally.ended != NotEnded {
		return
	}
	if s.tally.runs++; past(s.tally.runs, s.policy.MaxRuns) {
		m.endSchedule(s, EndedByRuns)
	}
}

// countEnd follows a task of a schedule that has come to a state in which it has ended.
func (m *Machine) countEnd(s *schedule, to State) {
	if s.policy.MaxFailures == 0 || s.tally.ended != NotEnded {
		return
	}
	switch to {
	case Completed:
		s.tally.failures = 0
	case DeadLetter:
		if s.tally.failures++; past(s.tally.failures, s.policy.MaxFailures) {
			m.endSchedule(s, EndedByFailures)
		}
	}
}

func (m *Machine) endSchedule(s *schedule, why ScheduleEnd) {
	s.tally.ended = why
	m.schedules.arm(s, 0, 0)
	if q := s.queued; q.nominal != 0 && q.origin == FromTick {
		s.queued = occurrence{}
		m.skip(s, q, Item{Code: ScheduleEnded})
	}
	m.touchSchedule(s)
}

// leaveTick decides on a tick whose nominal time has come, and which hasn't fired only because of its jitter or of a leader who is late, before
// the schedule's next tick becomes another one: it fires now, or the ledger says why not. next is the first tick under the new terms; one that is
// no later than the old tick stands for it.
func (m *Machine) leaveTick(s *schedule, next Time, offset ZoneOffset) {
	if m.level < levelDueTickSurvivesUpdate || s.next == 0 || s.next > m.now || next != 0 && next <= s.next {
		return
	}
	o := occurrence{nominal: s.next, due: min(s.due, m.now), origin: FromTick, offset: offset}
	m.schedules.arm(s, 0, 0)
	switch late := m.now - o.due; {
	case s.paused:
		m.skip(s, o, Item{Code: SchedulePaused})
	case m.suspended() || late > s.policy.Grace && s.policy.Misfire == MisfireSkip:
		m.noteTick(s, LedgerEntry{Nominal: o.nominal, Outcome: TickMissed, Late: late, Missed: 1, Last: o.nominal})
	default:
		m.occur(s, o)
	}
}

// past reports whether a count has come to its bound, if it has one.
func past(n, bound uint32) bool { return bound != 0 && n >= bound }
