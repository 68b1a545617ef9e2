package cpuquota

import (
	"time"

	"golang.org/x/sys/unix"
)

// usedTime returns the CPU time of all threads of the process.
func usedTime() time.Duration {
	var used unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &used) // every kernel has this clock
	return time.Duration(used.Nano())
}
