package clock

import "golang.org/x/sys/unix"

// The system's monotonic clocks that include and exclude the time for which the machine is suspended.
const withSleep, withoutSleep = unix.CLOCK_MONOTONIC_RAW, unix.CLOCK_UPTIME_RAW
