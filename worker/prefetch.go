package worker

import (
	"math"
	"time"
)

const (
	// maxHeld is the servers' limit on a worker's leases, both running and prefetched.
	maxHeld = 4096
	// A worker prefetches as many tasks as finished in the last prefetchWindow of handler time per
	// slot, which covers a round trip and a commit. It prefetches none if they averaged quickTask
	// or more.
	prefetchWindow = 20 * time.Millisecond
	quickTask      = 5 * time.Millisecond
	// A prefetched task is returned once it has waited behind maxBehind of handler time per slot,
	// or for maxWait on the clock.
	maxBehind = 50 * time.Millisecond
	maxWait   = time.Second
	// minReview is the least time until the prefetched tasks are checked again.
	minReview = 2 * time.Millisecond
)

// pace measures handlers to decide how many tasks to prefetch, and how long they may wait.
// sdk/conformance/prefetch.json tests the rule in all SDKs. The rule counts handler time, because a
// slow network is no reason to return tasks.
type pace struct {
	slots int
	fixed *int // Config.Prefetch

	recent   float64 // the number of finished tasks, which decays with handler time
	declared int     // the last result of steadyPrefetch

	running int           // handlers
	spent   time.Duration // by all handlers until spentAt; it may overflow, because only differences are used
	spentAt time.Time
}

// handlerTime returns the total time that handlers have run, including those that still do.
func (p *pace) handlerTime(now time.Time) time.Duration {
	return p.spent + time.Duration(p.running)*now.Sub(p.spentAt)
}

// start records that a handler starts.
func (p *pace) start(now time.Time) {
	p.spent = p.handlerTime(now)
	p.spentAt = now
	p.running++
}

// finish records that a handler no longer occupies its slot.
func (p *pace) finish(began time.Time, took time.Duration) {
	p.spent += took - p.spentAt.Sub(began)
	p.running--
	windows := float64(took) / float64(prefetchWindow) / float64(p.slots)
	p.recent = (p.recent + 1) * math.Exp(-windows)
}

// reset stops prefetching until enough quick tasks have finished again.
func (p *pace) reset() { p.recent = 0 }

// prefetch returns the number of tasks to lease beyond the slots.
func (p *pace) prefetch() int {
	if p.fixed != nil {
		return *p.fixed
	}
	if p.recent < float64(p.slots)*float64(prefetchWindow/quickTask) {
		return 0
	}
	return int(min(p.recent, float64(maxHeld-p.slots)))
}

// steadyPrefetch is like prefetch, but ignores small changes, so that the worker does not send a
// new capacity with every message.
func (p *pace) steadyPrefetch() int {
	target := p.prefetch()
	margin := p.declared / 4
	if target < p.declared-margin || target > p.declared+margin {
		p.declared = target
	}
	return p.declared
}

// patience returns how much longer a task may wait if handlers occupy all slots.
func (p *pace) patience(l *lease, now time.Time) time.Duration {
	limit := maxWait
	if l.task.Timeout > 0 { // it runs from the lease, not from the start
		limit = min(limit, l.task.Timeout/10)
	}
	left := limit - now.Sub(l.received)
	if p.fixed != nil { // the task would come straight back
		return left
	}
	behind := (p.handlerTime(now) - l.handlerTime) / time.Duration(p.slots)
	return min(left, maxBehind-behind)
}

// startTiming counts the time of a lease's handler from now on. The caller holds mu.
func (lt *leaseTable) startTiming(l *lease) {
	l.began = time.Now()
	lt.pace.start(l.began)
}

// stopTiming is called when a lease gives up its slot, even if its start was never confirmed. The
// caller holds mu.
func (lt *leaseTable) stopTiming(l *lease, took time.Duration) {
	if !l.began.IsZero() {
		lt.pace.finish(l.began, took)
	}
}

// hasFreeSlot reports whether one more task could start beside the running and queued ones. The
// caller holds mu.
func (lt *leaseTable) hasFreeSlot() bool { return lt.counts.busy+lt.queue.len() < lt.pace.slots }

// enqueue makes a lease wait for a handler, and schedules its review if none is free. The caller
// holds mu.
func (lt *leaseTable) enqueue(l *lease, now time.Time) {
	if !lt.hasFreeSlot() {
		wait := max(lt.pace.patience(l, now), minReview)
		if at := now.Add(wait); lt.reviewAt.IsZero() || at.Before(lt.reviewAt) {
			lt.reviewAt = at
			lt.reviewTimer.Reset(wait)
		}
	}
	lt.queue.push(l)
}

// returnOverdue returns the prefetched tasks that have waited too long, so that they can run
// elsewhere. Later tasks go with them if that keeps their order. The message that returns them also
// lowers the capacity.
func (lt *leaseTable) returnOverdue(now time.Time) {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	waiting := lt.queue
	lt.queue = fifo{}
	lt.reviewAt = time.Time{}
	returned := false
	for waiting.len() > 0 {
		l := waiting.pop()
		if l.state != leaseQueued {
			continue
		}
		overdue := !lt.hasFreeSlot() && lt.pace.patience(l, now) <= 0
		if overdue || returned {
			returned = true
			lt.pace.reset()
			lt.countOutcome(Released)
			lt.releaseUnstarted(l)
		} else {
			lt.enqueue(l, now)
		}
	}
}
