package webhook

import (
	"fmt"
	"maps"
	"sync"
	"time"
)

const (
	// pauseAfter is the number of different tasks that must fail in a row to pause the worker.
	pauseAfter = 5
	// An ambiguous failure counts once the task has had it for gracePerTask times the number of tasks that are failing in a row, or for
	// maxGrace. The more tasks fail alike, the less likely it is that they are the cause.
	gracePerTask = 10 * time.Second
	maxGrace     = 10 * time.Minute
	// The time between probes is the outage's duration divided by backoffDivisor, within these bounds. The maximum is lower for an
	// endpoint that responds, and lowest while probes find new tasks, because good tasks may be waiting behind bad ones.
	backoffDivisor      = 10
	minPause            = 50 * time.Millisecond
	maxNewTaskPause     = 200 * time.Millisecond
	maxAmbiguousPause   = 2 * time.Second
	maxUnreachablePause = 10 * time.Second
	// A suspect is postponed for half of the time that it has been failing, within these bounds, so that other tasks get a turn.
	minPostpone = time.Second
	maxPostpone = time.Minute
	// maxSuspects bounds memory. Beyond it, the failures of further tasks count.
	maxSuspects = 100_000
	// forgetAfter is how long a suspect is remembered after its last failure. It may have been cancelled or run elsewhere.
	forgetAfter = 24 * time.Hour
)

// pauser pauses and resumes a worker. *worker.RawTask implements it.
type pauser interface {
	PauseWorker(reason string, d time.Duration)
	ResumeWorker()
}

// breaker decides whether a failure is the endpoint's or the task's, and pauses the worker while the endpoint is failing.
type breaker struct {
	name      string        // the endpoint, without secrets
	maxOutage time.Duration // unlimited if 0

	mu        sync.Mutex // guards the rest, and orders the calls to the pauser
	lastGood  time.Time  // when the newest request began that found the endpoint working
	outage    outage
	suspects  map[string]suspect // by task ID
	lastSweep time.Time
}

// outage is a series of failures that no working response has interrupted.
type outage struct {
	since, last time.Time           // zero if there is no outage
	tasks       map[string]struct{} // the tasks that were postponed in it and have not failed since
	peak        int                 // the largest size of tasks
	paused      bool
}

// suspect is a task that was postponed after an ambiguous failure.
type suspect struct {
	first, last time.Time
	isolated    bool // the endpoint worked between two of its failures
}

func newBreaker(name string, maxOutage time.Duration) *breaker {
	return &breaker{name: name, maxOutage: maxOutage, suspects: map[string]suspect{}}
}

// observe records the result of a task's request, and reports whether to postpone the task instead of using its outcome.
func (b *breaker) observe(w pauser, id string, seen observation, began, now time.Time) (delay time.Duration, postpone bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch seen.kind {
	case inconclusive:
		return 0, false
	case working:
		b.worked(w, id, began)
		return 0, false
	}
	b.forget(w, now)
	s, known := b.suspects[id]
	if !known {
		s.first = now
	}
	if known && !s.isolated && b.lastGood.After(s.last) {
		s.isolated, s.first = true, now // its earlier failures may belong to an outage that is just ending
	}
	s.last = now
	if s.isolated && seen.kind == ambiguous {
		return b.judge(id, s, gracePerTask, gracePerTask)
	}
	if !b.extendOutage(w, id, seen, longestPause(seen.kind, known), now) {
		delete(b.suspects, id)
		return 0, false
	}
	switch {
	case seen.kind == unreachable:
		return 0, true
	case seen.kind == busy, seen.kind == busyTooLong && !b.outage.paused:
		return 0, false
	}
	grace := min(time.Duration(b.outage.peak)*gracePerTask, maxGrace)
	if delay, postpone = b.judge(id, s, grace, min(max(now.Sub(s.first)/2, minPostpone), maxPostpone)); !postpone {
		if delete(b.outage.tasks, id); len(b.outage.tasks) == 0 {
			b.endOutage(w)
		}
	}
	return delay, postpone
}

// worked records a working response. A slow request that began before the outage does not show that the outage is over.
func (b *breaker) worked(w pauser, id string, began time.Time) {
	delete(b.suspects, id)
	if began.After(b.lastGood) {
		b.lastGood = began
	}
	if began.After(b.outage.since) {
		b.endOutage(w)
	}
}

// judge postpones a suspect by up to delay, unless it has been failing for grace.
func (b *breaker) judge(id string, s suspect, grace, delay time.Duration) (time.Duration, bool) {
	delete(b.suspects, id)
	left := grace - s.last.Sub(s.first)
	if left <= 0 || len(b.suspects) >= maxSuspects {
		return 0, false
	}
	b.suspects[id] = s
	return min(delay, left), true
}

// extendOutage records a failure, and pauses the worker if there is enough evidence. It returns false after maxOutage.
func (b *breaker) extendOutage(w pauser, id string, seen observation, longest time.Duration, now time.Time) bool {
	o := &b.outage
	if o.since.IsZero() {
		o.since, o.tasks = now, map[string]struct{}{}
	}
	o.last = now
	lasted := now.Sub(o.since)
	if b.maxOutage > 0 && lasted >= b.maxOutage {
		o.paused = false
		w.ResumeWorker()
		return false
	}
	if len(o.tasks) < maxSuspects {
		o.tasks[id] = struct{}{}
	}
	o.peak = max(o.peak, len(o.tasks))
	if o.paused = o.paused || seen.kind == unreachable || o.peak >= pauseAfter; o.paused {
		w.PauseWorker(fmt.Sprintf("the endpoint %s is failing: %s", b.name, seen.text), min(max(lasted/backoffDivisor, minPause), longest))
	}
	return true
}

// longestPause limits the pause after a failure. known is set if the task is a suspect.
func longestPause(kind observationKind, known bool) time.Duration {
	switch {
	case kind == unreachable:
		return maxUnreachablePause
	case kind == ambiguous && !known:
		return maxNewTaskPause
	}
	return maxAmbiguousPause
}

func (b *breaker) endOutage(w pauser) {
	if b.outage.paused {
		w.ResumeWorker()
	}
	b.outage = outage{}
}

// forget drops an outage and suspects for which there has been no recent evidence.
func (b *breaker) forget(w pauser, now time.Time) {
	if now.Sub(b.outage.last) > maxGrace {
		b.endOutage(w)
	}
	if now.Sub(b.lastSweep) > maxGrace {
		b.lastSweep = now
		maps.DeleteFunc(b.suspects, func(_ string, s suspect) bool { return now.Sub(s.last) > forgetAfter })
	}
}
