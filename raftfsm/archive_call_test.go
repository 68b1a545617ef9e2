package raftfsm

import (
	"context"
	"testing"
	"time"
)

// A call that has returned in time is neither reported as timed out nor counted as pending, however its goroutines are scheduled.
func TestOutcallsInQuickSuccession(t *testing.T) {
	o := newOutcall()
	for i := range 200_000 {
		got, err := call(t.Context(), o, time.Hour, func(context.Context) (int, error) { return i, nil })
		if got != i || err != nil {
			t.Fatalf("call %d returned %d, %v", i, got, err)
		}
	}
}
