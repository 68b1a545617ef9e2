package raftfsm

import (
	"context"
	"testing"
	"time"
)

// TestBoundedCallsInQuickSuccession checks that a call that returns in time is neither reported as timed out nor counted as pending,
// however its goroutines are scheduled.
func TestBoundedCallsInQuickSuccession(t *testing.T) {
	o := newBoundedCall()
	for i := range 200_000 {
		got, err := call(t.Context(), o, time.Hour, func(context.Context) (int, error) { return i, nil })
		if got != i || err != nil {
			t.Fatalf("call %d returned %d, %v", i, got, err)
		}
	}
}
