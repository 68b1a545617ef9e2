//go:build !linux && !darwin

package clock

import "time"

// suspended returns 0, because this system does not report for how long the machine has been suspended.
func suspended() time.Duration { return 0 }
