//go:build !linux

package cpuquota

import "time"

// usedTime returns 0, because only Linux has cgroups.
func usedTime() time.Duration { return 0 }
