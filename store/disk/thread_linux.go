package disk

import (
	"time"

	"golang.org/x/sys/unix"
)

// threadClock returns a function that reports the CPU time used by the calling thread, or nil if
// that is not available.
func threadClock() func() time.Duration {
	// Build the clock ID as pthread_getcpuclockid does: the inverted thread ID, followed by three
	// bits that select per-thread CPU time.
	const ofThread = 6
	id := int32(^unix.Gettid()<<3 | ofThread)
	clock := func() time.Duration {
		var t unix.Timespec
		if unix.ClockGettime(id, &t) != nil {
			return 0
		}
		return time.Duration(t.Nano())
	}
	if clock() == 0 {
		return nil
	}
	return clock
}
