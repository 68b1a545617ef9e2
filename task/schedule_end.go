package task

import "github.com/rowlock/rowlock/task/internal/wire"

// A schedule's policy can end it after a number of runs (MaxRuns) or of consecutive failed runs
// (MaxFailures). This file counts both, as ticks fire and runs end (schedule_fire.go). An ended
// schedule keeps its definition and its ledger, but has no more regular ticks. Resuming it, or
// changing its definition, clears the failures. The count of runs restarts only after the schedule
// has used them all, when it is resumed or gets new times.
//
// A tick is one occurrence of a schedule. A run is the task, workflow or batch that a tick creates.
// The ledger is a schedule's history of recent ticks.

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

// scheduleProgress counts a schedule's progress toward MaxRuns and MaxFailures. A counter is
// maintained only if its limit is set.
//
// Invariant: an ended schedule has no next tick, and no queued tick except a manual trigger.
type scheduleProgress struct {
	runs     uint32 // ticks that created their task
	failures uint32 // dead letters since the last task that completed
	ended    ScheduleEnd
}

func (p *scheduleProgress) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(p.runs))
	b = wire.AppendUint(b, uint64(p.failures))
	return append(b, byte(p.ended))
}

// read decodes the output of append. It is an optional part of a schedule's state, so the input may
// have ended.
func (p *scheduleProgress) read(r *reader) {
	if r.Len() == 0 {
		return
	}
	p.runs = r.Uint32()
	p.failures = r.Uint32()
	p.ended = ScheduleEnd(r.ByteMax(byte(scheduleEnds - 1)))
}

// countRun counts a tick that created its task toward MaxRuns.
func (s *schedule) countRun(m *Machine, tick occurrence) {
	progress := &s.progress
	if s.policy.MaxRuns == 0 || tick.origin != FromTick || progress.ended != NotEnded {
		return
	}

	progress.runs++
	if reachedLimit(progress.runs, s.policy.MaxRuns) {
		s.end(m, EndedByRuns)
	}
}

// countEnd updates the count of consecutive failures when a run of the schedule ends in state to.
func (s *schedule) countEnd(m *Machine, to State) {
	progress := &s.progress
	if s.policy.MaxFailures == 0 || progress.ended != NotEnded {
		return
	}

	switch to {
	case Completed:
		progress.failures = 0
	case DeadLetter:
		progress.failures++
		if reachedLimit(progress.failures, s.policy.MaxFailures) {
			s.end(m, EndedByFailures)
		}
	}
}

// end ends a schedule that has reached a limit. It drops the ticks that have not fired,
// except for a queued manual trigger.
func (s *schedule) end(m *Machine, why ScheduleEnd) {
	s.progress.ended = why
	s.pauseGaps = nil
	m.schedules.setNextTick(s, 0 /* next */, 0 /* due */)

	if queued := s.queued; queued.nominal != 0 && queued.origin == FromTick {
		s.queued = occurrence{}
		s.skip(m, queued, Item{Code: ScheduleEnded})
	}
	s.touch(m)
}

// progressAfterEdit returns the progress of a schedule once c has changed its definition.
func (s *schedule) progressAfterEdit(m *Machine, c *PutSchedule) scheduleProgress {
	was, now := &s.spec, &c.Spec
	newTimes := was.Expression != now.Expression || was.TimeZone != now.TimeZone || was.Start != now.Start
	if m.level < levelKeptRuns || (newTimes && s.progress.ended == EndedByRuns) {
		return scheduleProgress{}
	}

	progress := scheduleProgress{runs: s.progress.runs}
	if reachedLimit(progress.runs, c.Policy.MaxRuns) {
		progress.ended = EndedByRuns
	}
	return progress
}

// progressAfterResume returns the progress of an ended schedule once it is resumed.
func (s *schedule) progressAfterResume(m *Machine) scheduleProgress {
	if m.level < levelKeptRuns || s.progress.ended == EndedByRuns {
		return scheduleProgress{}
	}
	return scheduleProgress{runs: s.progress.runs}
}

// reachedLimit reports whether n has reached bound, where 0 is unlimited.
func reachedLimit(n, bound uint32) bool { return bound != 0 && n >= bound }
