//go:build linux || darwin

package worker

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// clock is a monotonic clock that keeps running while the machine is suspended. The servers' time
// also keeps running, so a lease that expired during the suspension must be treated as expired on
// wake-up. Its times are meaningful only relative to each other.
type clock struct{}

// now reads the clock. On these systems, Go's own monotonic clock stops while the machine is
// suspended (golang/go#24595).
func (*clock) now() time.Time {
	id := int32(unix.CLOCK_MONOTONIC) // on Darwin, this clock includes suspended time
	if runtime.GOOS == "linux" {
		id = bootTime
	}
	var t unix.Timespec
	if unix.ClockGettime(id, &t) != nil {
		return time.Now() // this system has no clock that includes suspended time
	}
	return time.Unix(t.Unix())
}

// bootTime is CLOCK_BOOTTIME on Linux.
const bootTime = 7
