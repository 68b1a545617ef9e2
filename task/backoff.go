package task

import (
	"cmp"
	"math/bits"

	"github.com/rowlock/rowlock/task/internal/statehash"
)

// This file computes how long a failed task waits before its next attempt. The policy is the task's
// own Backoff or, if it has none, that of its queue.
//
// Every member must arrive at the same delay, so the computation uses neither floating point nor a
// random number generator. The jitter is a hash of the log entry's seed and the task's ID. Tasks
// that fail in the same entry are therefore still spread out.

// backoff returns how long a task waits after the given number of failures. A list of delays is
// followed exactly, and its last delay repeats. Otherwise the delay grows exponentially, with
// jitter.
func (m *Machine) backoff(rec *record, cold *cold, failures uint16) Duration {
	policy := cold.backoff
	if policy.IsZero() {
		policy = m.queueOf(rec).settings.Backoff
	}
	if len(policy.Delays) > 0 {
		// Below levelSaturatingCounters, failures may have wrapped to 0. Subtracting before the
		// conversion then selects the last delay.
		i := min(int(failures-1), len(policy.Delays)-1)
		return policy.Delays[i]
	}

	initial := cmp.Or(policy.Initial, defaultBackoffInitial)
	limit := cmp.Or(policy.Maximum, defaultBackoffMaximum)
	if policy.Maximum == 0 && m.level >= levelLongBackoff {
		limit = max(limit, initial)
	}
	factor := Duration(cmp.Or(policy.Multiplier, defaultBackoffFactor))

	delay := min(initial, limit)
	for i := uint16(1); i < failures && delay < limit; i++ {
		delay = grow(delay, factor, limit)
	}
	return Jitter(m.seed, rec.id, delay)
}

// grow multiplies delay by thousandths/1000, capped at limit and without overflow. A factor below 1
// is treated as 1. It uses only integers, so that every platform computes the same result.
func grow(delay, thousandths, limit Duration) Duration {
	const one = 1000 // in thousandths
	if delay <= 0 {
		return delay
	}
	hi, lo := bits.Mul64(uint64(delay), uint64(max(thousandths, one)))
	if hi >= one { // the quotient would not fit in 64 bits
		return limit
	}
	quotient, _ := bits.Div64(hi, lo, one)
	return Duration(min(quotient, uint64(limit)))
}

// Jitter spreads a delay evenly over its upper half ("equal jitter", Brooker, "Exponential Backoff
// And Jitter", 2015). It depends on nothing but its arguments.
func Jitter(seed uint64, id ID, d Duration) Duration {
	if d <= 1 {
		return d
	}
	half := d / 2
	random := statehash.Mix(seed ^ statehash.Mix(uint64(id)))
	return half + Duration(random%uint64(d-half+1))
}
