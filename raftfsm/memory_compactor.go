package raftfsm

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/internal/base/aligned"
)

const (
	// memoryCompactionInterval is the time between two rounds of compaction. It is longer than the
	// interval of checkpoints, so that the tables that each checkpoint empties keep their memory.
	memoryCompactionInterval = 2 * time.Second

	// memoryCompactionStep is the number of tasks that are examined per acquisition of the state
	// machine's write lock.
	memoryCompactionStep = 1024
)

// compactMemory frees the memory that removed records have left in the state machine, until ctx is
// done. The state does not change, so every member does this by itself.
func (r *replica) compactMemory(ctx context.Context) {
	tick := aligned.NewTicker(memoryCompactionInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			repeatUntilDone(func() bool { return ctx.Err() != nil || r.compactMemoryStep() })
		}
	}
}

// compactMemoryStep reports whether the round has ended.
func (r *replica) compactMemoryStep() (done bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	done = r.machine.Compact(memoryCompactionStep)
	if done {
		r.storeFootprint(r.machine.View()) // it counts the pages of the quotas' meter
	}
	return done
}
