package worker

import "time"

const (
	// maxHeld is the servers' limit on a worker's leases, both running and prefetched.
	maxHeld = 4096
	// There is no prefetch if handlers take longer than quickTask on average. Otherwise the worker prefetches as many tasks as it finishes
	// in prefetchTime, which covers a round trip to the server and a commit.
	quickTask    = 5 * time.Millisecond
	prefetchTime = 20 * time.Millisecond
	// stalled is how long a prefetched task may wait for a handler. The average is then raised to this value, which disables prefetching
	// until several dozen quick tasks have lowered it again.
	stalled = time.Second
	// smoothing is the inverse weight of one task in the moving average.
	smoothing = 16
)

// prefetchTuner chooses the number of tasks to prefetch from the average handler duration.
type prefetchTuner struct {
	concurrency int
	fixed       *int
	average     time.Duration
	current     int // the last result of prefetch
}

// observe adds a handler's duration to the average.
func (p *prefetchTuner) observe(took time.Duration) {
	if p.average == 0 {
		p.average = took
	}
	p.average += (took - p.average) / smoothing
	p.average = max(p.average, 1)
}

// stall disables prefetching, because tasks have been waiting while all handlers were busy.
func (p *prefetchTuner) stall() { p.average = max(p.average, stalled) }

// prefetch returns the number of tasks to prefetch. It ignores small changes, so that the worker does not send a new capacity with every
// message.
func (p *prefetchTuner) prefetch() int {
	if p.fixed != nil {
		return *p.fixed
	}
	target, most := 0, maxHeld-p.concurrency
	if p.average > 0 && p.average < quickTask {
		target = int(min(int64(p.concurrency)*int64(prefetchTime)/int64(p.average), int64(most)))
	}
	if target == 0 || target > p.current+p.current/4 || target < p.current-p.current/4 {
		p.current = target
	}
	return p.current
}
