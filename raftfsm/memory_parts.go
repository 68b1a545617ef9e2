package raftfsm

import "github.com/rowlock/rowlock/task"

// memoryParts names the parts of the state's memory, for metrics and for nodeerror.MemoryRemedy.
var memoryParts = [...]string{"tasks", "unique_keys", "groups", "schedules", "queues", "finished"}

// partSizes returns the bytes of each of memoryParts.
func partSizes(f task.Footprint) [len(memoryParts)]uint64 {
	return [...]uint64{f.Tasks, f.UniqueKeys, f.Groups, f.Schedules, f.Queues + f.Weights + f.Controls + f.Sessions, f.Finished}
}

// storeFootprint copies what admission needs of a machine's memory footprint.
func (r *replica) storeFootprint(state task.View) {
	f := state.MemoryFootprint()
	sizes := partSizes(f)
	largest := 0
	for i, size := range sizes {
		if size > sizes[largest] {
			largest = i
		}
	}
	r.largestPart.Store(uint32(largest))
	r.footprint.Store(f.Total())
}
