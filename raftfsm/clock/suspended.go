//go:build linux || darwin

package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspended returns for how long the machine has been suspended since it booted. Go's monotonic clock omits that time. A pause between the
// two readings can only make the result smaller.
func suspended() time.Duration {
	var with, without unix.Timespec
	if unix.ClockGettime(withSleep, &with) != nil || unix.ClockGettime(withoutSleep, &without) != nil {
		return 0
	}
	return time.Duration(with.Nano() - without.Nano())
}
