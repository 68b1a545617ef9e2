package disk

import (
	"runtime"
	"testing"
	"time"
)

// TestWatchdogSeesComputing checks that an operation that uses CPU time is not reported as hung, but one that is blocked is.
func TestWatchdogSeesComputing(t *testing.T) {
	runtime.LockOSThread() // the second operation must run on a thread that has used CPU time
	defer runtime.UnlockOSThread()
	told := make(chan struct{}, 10)
	dog := NewWatchdog(time.Hour, func(string, time.Duration) { told <- struct{}{} }) // the test calls step itself
	run := dog.Watch("commit")
	compute := func() error {
		clock := threadClock()
		for range 2 * watchSteps {
			for begin := clock(); clock()-begin < 2*minCPUPerStep; {
			}
			run.step()
		}
		return nil
	}
	if err := run.Compute(compute); err != nil || len(told) != 0 {
		t.Errorf("%d reports for an operation that uses the CPU, want 0: %v", len(told), err)
	}
	run.Stop()

	run = dog.Watch("commit")
	defer run.Stop()
	err := run.Compute(func() error {
		run.mu.Lock()
		if run.usedCPU() {
			t.Error("CPU time from before the operation was counted")
		}
		run.mu.Unlock()
		for range 1000 { // a step may itself use some CPU time
			if run.step(); len(told) > 0 {
				return nil
			}
		}
		t.Error("a blocked operation was not reported")
		return nil
	})
	if err != nil || len(told) > 1 {
		t.Errorf("%d reports for a blocked operation, want 1: %v", len(told), err)
	}
}
