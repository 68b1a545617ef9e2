package server

import (
	"math"

	"github.com/rowlock/rowlock/raftfsm"
)

// effectiveLimit returns the memory limit in bytes, given the runtime's limit and the memory of the
// cgroup or machine. It returns 0 if none of them is known.
func (c MemoryConfig) effectiveLimit(runtimeLimit, available int64) int64 {
	limit := c.Limit
	if c.KeepLimit && runtimeLimit != math.MaxInt64 {
		limit = runtimeLimit
	}
	if limit == 0 || (available > 0 && limit > available) {
		limit = available / 4 * 3 // the rest is for the program, the kernel and the page cache
	}
	if limit == 0 {
		return 0
	}
	return max(limit, raftfsm.MinMemoryLimit)
}
