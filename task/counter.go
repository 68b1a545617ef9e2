package task

import "math"

// levelSaturatingCounters is the level from which a task's attempt, failure and worker death counters stop at their maximum. Below it they
// wrap to zero, which lets an imported task bypass its limits.
const levelSaturatingCounters = level5

// counterLevel is the level that an import of the task needs. Older versions panic when its failure counter wraps.
func (t *ImportedTask) counterLevel() uint32 {
	if t.Failures == math.MaxUint16 {
		return levelSaturatingCounters
	}
	return BaseLevel
}

// increment returns the next value of a narrow counter whose initial value a request can choose.
//
// The other counters narrower than 64 bits cannot wrap:
//
//   - fairKey.used is reset when it reaches the key's weight, which has the same width.
//   - A schedule's runs and failures stop at its MaxRuns and MaxFailures, which have the same width.
//   - callback.tries stops growing after CallbackTTL, and Operation.Stage after the last canary stage.
//   - A session's counts are bounded by maxSessionLeases, and an event's ordinal restarts with every entry.
//   - Reference counts, list lengths, slots and queue numbers have 32 bits and count objects in memory, which runs out first.
func increment[T uint8 | uint16](n T, level uint32) T {
	if n+1 == 0 && level >= levelSaturatingCounters {
		return n
	}
	return n + 1
}
