package client

import (
	"errors"
	"math/bits"
	"testing"
	"time"
)

func TestHoldTargetNeedsExactlyOneField(t *testing.T) {
	for set := range uint(1 << 5) {
		target := HoldTarget{NoFairKey: set&1 != 0, NoKind: set&2 != 0, WholeQueue: set&4 != 0}
		if set&8 != 0 {
			target.FairKey = "acme"
		}
		if set&16 != 0 {
			target.Kind = "sync"
		}
		p, err := target.proto()
		if valid := bits.OnesCount(set) == 1; valid && holdTargetOf(p) != target || !valid && !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: got %v and %v, want it to be valid: %t", target, p, err, valid)
		}
	}
}

// TestHoldWithoutADurationIsRefused covers a computed duration, such as Retry-After: 0, which must not hold a key indefinitely.
func TestHoldWithoutADurationIsRefused(t *testing.T) {
	for _, d := range []time.Duration{0, -time.Second} {
		if _, err := (Queues{}).Hold(t.Context(), "q", HoldTarget{FairKey: "acme"}, d, ""); !errors.Is(err, ErrInvalid) {
			t.Errorf("%v: got %v, want ErrInvalid", d, err)
		}
	}
}

func TestNegativeKeyLimitIsRefused(t *testing.T) {
	if err := (Queues{}).SetKeyLimits(t.Context(), "q", KeyLimits{FairKey: "acme", MaxRunning: -1}); !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
}
