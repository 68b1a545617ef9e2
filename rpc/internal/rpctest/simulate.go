package rpctest

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Simulate runs a parallel test in fake time, in which computation takes no time. The test must not
// call t.Run.
func Simulate(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	SimulateAlone(t, test)
}

// SimulateAlone is Simulate for a test that measures the allocations of the process.
func SimulateAlone(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // goroutines that outlive their server, such as those of Raft, end on timers
		test(t)
	})
}

// Since returns the time since t, rounded to hide the delay of the network.
func Since(t time.Time) time.Duration { return time.Since(t).Round(10 * time.Millisecond) }

// SkewedClock is a clock that a test moves, to make it wrong or to skip more time than it is worth
// simulating.
type SkewedClock struct{ Ahead atomic.Int64 }

// Now returns the clock's time.
func (c *SkewedClock) Now() time.Time { return time.Now().Add(time.Duration(c.Ahead.Load())) }
