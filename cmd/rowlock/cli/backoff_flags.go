package cli

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// BackoffFlags configure how long a failed task waits for its next attempt.
type BackoffFlags struct {
	initial    time.Duration
	maximum    time.Duration
	multiplier float64
	delays     []time.Duration
}

var backoffNames = [...]string{"backoff-initial", "backoff-maximum", "backoff-multiplier", "retry-delays"}

// Add registers the flags.
func (b *BackoffFlags) Add(flags *pflag.FlagSet) {
	flags.DurationVar(&b.initial, "backoff-initial", 0, "retry delay after the first failure; half of it is jitter")
	flags.DurationVar(&b.maximum, "backoff-maximum", 0, "maximum retry delay; if unset, the larger of 1h and the first delay")
	flags.Float64Var(&b.multiplier, "backoff-multiplier", 0, "growth factor of the retry delay, at least 1")
	flags.DurationSliceVar(&b.delays, "retry-delays", nil, "fixed retry delays instead of backoff, such as 1s,10s,1m; the last repeats")
}

// Changed reports whether any of the backoff flags was set.
func (b *BackoffFlags) Changed(flags *pflag.FlagSet) bool {
	for _, name := range backoffNames {
		if flags.Changed(name) {
			return true
		}
	}
	return false
}

// Value returns the backoff that the flags describe, or nil if none of them was set.
func (b *BackoffFlags) Value(flags *pflag.FlagSet) (*rowlockv1.Backoff, error) {
	if !b.Changed(flags) {
		return nil, nil
	}
	for _, name := range backoffNames[:3] {
		if err := AtMostOne(flags, "retry-delays", name); err != nil {
			return nil, err
		}
	}
	if b.multiplier != 0 && b.multiplier < 1 {
		return nil, Usagef("--backoff-multiplier %g: want at least 1", b.multiplier)
	}
	for _, d := range b.delays {
		if d < 0 {
			return nil, Usagef("--retry-delays: a wait of %s: want 0s or more", d)
		}
	}
	for i, d := range []time.Duration{b.initial, b.maximum} {
		if d < 0 {
			return nil, Usagef("--%s %s: want 0s or more", backoffNames[i], d)
		}
	}
	backoff := &rowlockv1.Backoff{InitialSeconds: b.initial.Seconds(), MaximumSeconds: b.maximum.Seconds(), Multiplier: b.multiplier}
	for _, d := range b.delays {
		backoff.DelaysSeconds = append(backoff.DelaysSeconds, d.Seconds())
	}
	return backoff, nil
}
