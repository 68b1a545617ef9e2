//go:build !linux

package exec

import "time"

// ReapOrphans reaps the processes that this process adopts as process 1 of a container. It has an
// effect only on Linux.
func ReapOrphans(time.Duration) (stop func()) { return func() {} }

// KillPrograms kills the running programs of all handlers, for a process that is about to exit. It
// has an effect only on Linux.
func KillPrograms() {}

func blockIfKilled() {}
