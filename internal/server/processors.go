package server

import "runtime"

// enoughProcessors is the number of Go processors with which requests rarely wait for one.
// Checkpoints, searches and backups each hold a processor for 10 to 20 ms, and the log's fsync
// holds another. With spare processors, the kernel preempts that work instead.
const enoughProcessors = 4

// processorsFor returns GOMAXPROCS for a machine with the given cores, where the runtime has chosen
// current. A lower value than the cores comes from a CPU quota. It is kept, because more threads
// would use up the quota early in each period, and then all would be throttled.
func processorsFor(cores, current int) int {
	if current != cores {
		return current
	}
	return max(cores, min(2*cores, enoughProcessors))
}

func addProcessors() {
	// Setting the same value would stop the runtime from following changes of the quota.
	current := runtime.GOMAXPROCS(0)
	if wanted := processorsFor(runtime.NumCPU(), current); wanted != current {
		runtime.GOMAXPROCS(wanted)
	}
}
