package webhook

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// pauseAfter is the number of different tasks that must fail in a row to pause the worker.
	pauseAfter = 5
	// failingPause is the time between probes of an endpoint that receives them. Each probe may use
	// an attempt.
	failingPause = time.Second
	// The time between probes of an unreachable endpoint is the outage's duration divided by
	// backoffDivisor, within these bounds.
	backoffDivisor      = 10
	minUnreachablePause = 50 * time.Millisecond
	maxUnreachablePause = 10 * time.Second
)

// pauser pauses and resumes a worker. *worker.RawTask implements it.
type pauser interface {
	PauseWorker(reason string, d time.Duration)
	ThrottleWorker(reason string, d time.Duration)
	ResumeWorker()
}

// breaker pauses the worker during an outage, which is a series of failures without a working
// response between them.
type breaker struct {
	name      string        // the endpoint, without secrets
	maxOutage time.Duration // unlimited if 0

	mu     sync.Mutex // guards the rest, and orders the calls to the pauser
	since  time.Time  // the start of the outage, or zero
	failed []string   // the IDs of the first pauseAfter tasks that failed in the outage
	paused bool
}

// observe records the result of a task's request, and reports whether to return the task to its
// queue without using an attempt. That is safe only if the handler cannot have received the
// request.
func (b *breaker) observe(w pauser, id string, seen observation, began, now time.Time) (postpone bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch seen.kind {
	case inconclusive:
		return false
	case working:
		if began.After(b.since) { // a slow request that began before the outage does not show that the outage is over
			b.since = time.Time{}
			b.failed = nil
			b.resume(w)
		}
		return false
	}
	if b.since.IsZero() {
		b.since = now
	}
	if len(b.failed) < pauseAfter && !slices.Contains(b.failed, id) {
		b.failed = append(b.failed, id)
	}
	switch lasted := now.Sub(b.since); {
	case b.maxOutage > 0 && lasted >= b.maxOutage:
		b.resume(w)
	case seen.kind == unreachable:
		b.pause(w, seen, min(max(lasted/backoffDivisor, minUnreachablePause), maxUnreachablePause))
		return true
	case b.paused || len(b.failed) == pauseAfter:
		b.pause(w, seen, failingPause)
	}
	return false
}

// isPaused reports whether the worker is paused. b may be nil.
func (b *breaker) isPaused() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.paused
}

func (b *breaker) pause(w pauser, seen observation, d time.Duration) {
	b.paused = true
	if seen.kind == limited {
		w.ThrottleWorker(fmt.Sprintf("the endpoint %s is limiting requests: %s", b.name, seen.text), d)
		return
	}
	w.PauseWorker(fmt.Sprintf("the endpoint %s is failing: %s", b.name, seen.text), d)
}

func (b *breaker) resume(w pauser) {
	if b.paused {
		b.paused = false
		w.ResumeWorker()
	}
}
