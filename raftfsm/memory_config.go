package raftfsm

import "cmp"

// MinMemoryLimit is the smallest memory limit, in bytes. Smaller limits are raised to it.
const MinMemoryLimit = 64 << 20

// MemoryConfig bounds the memory of a member. The zero value sets no bound, but the limits of other
// members still apply.
type MemoryConfig struct {
	// Limit is the heap that the process may use, in bytes. New tasks are refused with ErrNoMemory
	// when the state needs about a third of the limit. Setting a limit also lowers the defaults of
	// Config.Checkpoints and Config.Proposals.
	Limit uint64
	// HeapFull reports whether the process's whole live heap, not only the state, is close to
	// Limit. New tasks are refused while HeapFull returns true. The function must not block, and
	// may be nil.
	HeapFull func() bool
}

const (
	// idleMemory is the heap of a member without tasks or events.
	idleMemory = 20 << 20
	// eventMemory is the size of one event in the buffer for watchers.
	eventMemory = 48
)

// memoryBudget returns how large the state's footprint may grow; 0 means unlimited.
//
// The state gets a third of the memory limit. Another third is for the second copy of the state
// that exists while the member installs a snapshot, verifies a backup or runs a check. The rest is
// for requests, proposals, checkpoints, cached payloads and garbage.
func (c Config) memoryBudget() uint64 {
	limit := c.Memory.Limit
	fixed := idleMemory + eventMemory*uint64(max(c.Events, 0))
	return max((limit-min(limit, fixed))/3, limit/8)
}

// transactionBytes returns the memory that one transaction on the state file may use for large
// values. It is enough for an ordinary checkpoint, which holds each change twice.
func (c Config) transactionBytes() int { return max(3*c.Checkpoints.HardBytes, 4<<20) }

// setBufferDefaults derives the default buffer sizes from the memory limit.
func (c *Config) setBufferDefaults() {
	if c.Memory.Limit != 0 {
		c.Memory.Limit = max(c.Memory.Limit, MinMemoryLimit)
	}
	share := func(divisor, limit uint64) int { return int(min(cmp.Or(c.Memory.Limit/divisor, limit), limit)) }
	// A checkpoint needs several times the size of its changes: they are copied into records, and
	// then into pages.
	setDefault(&c.Checkpoints.Bytes, share(128, 32<<20))
	setDefault(&c.Checkpoints.HardBytes, share(48, 256<<20))
	setDefault(&c.Checkpoints.PayloadBudget, share(32, 64<<20))
	setDefault(&c.Proposals.PendingBytes, max(share(16, 64<<20), 8<<20)) // the largest request must fit
	// The log's indexes take 20 bytes of memory per entry, which is up to a quarter of a small entry.
	setDefault(&c.Raft.TrailingBytes, uint64(share(4, 64<<20)))
}
