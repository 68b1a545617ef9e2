package worker

import (
	"cmp"
	"time"
)

const (
	// minProbeGap is the least time between a probe that is still running and the next one.
	minProbeGap = time.Second
	// postponeMargin is how long after the end of a postponement the servers are assumed to have
	// made the task pending.
	postponeMargin = 2 * time.Second
)

// PauseWorker stops the worker from leasing tasks, because something that all of them need is
// failing. Running tasks continue, and prefetched tasks are released. After d, the worker runs one
// task as a probe, and another at the same interval, until a handler calls ResumeWorker. Calling
// PauseWorker again restarts the wait. The reason is shown with the worker and in the explanations
// of waiting tasks.
//
// It has no effect on a task that is not run by a Worker.
func (t *RawTask) PauseWorker(reason string, d time.Duration) {
	t.pauseWorker(pauseCause{reason: reason}, d)
}

// ThrottleWorker is like PauseWorker, for a limit that all tasks share, such as an endpoint that
// responds with 429. Nothing is failing, so a schedule whose run waits for the worker stays healthy
// until its deadline.
func (t *RawTask) ThrottleWorker(reason string, d time.Duration) {
	t.pauseWorker(pauseCause{reason: reason, byLimit: true}, d)
}

func (t *RawTask) pauseWorker(cause pauseCause, d time.Duration) {
	if l, ok := t.sink.(*lease); ok {
		cause.reason = clip(cmp.Or(cause.reason, "a handler paused it"), maxProgressBytes)
		l.table.pauseLeasing(cause, d)
	}
}

// ResumeWorker ends the pause that PauseWorker or ThrottleWorker began, if any.
func (t *RawTask) ResumeWorker() {
	if l, ok := t.sink.(*lease); ok {
		l.table.resumeLeasing()
	}
}

// Postpone is like Snooze, but a worker with Config.UntilEmpty waits for the task to return.
func (t *RawTask) Postpone(d time.Duration) error {
	if l, ok := t.sink.(*lease); ok {
		l.table.mu.Lock()
		defer l.table.mu.Unlock()
		if due := time.Now().Add(min(d, maxDelay) + postponeMargin); due.After(l.table.pause.postponedUntil) {
			l.table.pause.postponedUntil = due
		}
	}
	return Snooze(d)
}

// Unreached declares that the task could not be passed on to the code that does its work, such as
// an HTTP endpoint that is down. Call it before you return Snooze or Postpone. The health of a
// schedule then counts the run as not started, and shows the reason, which must contain no secret.
//
// It has no effect on a task that is not run by a Worker.
func (t *RawTask) Unreached(reason string) {
	if l, ok := t.sink.(*lease); ok {
		l.table.mu.Lock()
		defer l.table.mu.Unlock()
		if l.state == leaseRunning {
			l.outcome.Unreached = clip(reason, maxProgressBytes)
		}
	}
}

// pauseCause is what the servers are told about a pause. It is zero if the worker is not paused.
type pauseCause struct {
	reason  string
	byLimit bool
}

// pause is the state of PauseWorker. It is guarded by leaseTable.mu.
type pause struct {
	pauseCause
	since    time.Time
	interval time.Duration
	probeAt  time.Time   // when the next task may start
	timer    *time.Timer // wakes the sender at probeAt, because the capacity changes then

	postponedUntil time.Time // when all postponed tasks have returned
}

// limit lowers the capacity of a paused worker that has the given number of running tasks.
func (p *pause) limit(capacity, running int) int {
	switch {
	case p.reason == "":
		return capacity
	case time.Now().Before(p.probeAt):
		return 0
	}
	return min(capacity, running+1)
}

func (lt *leaseTable) pauseLeasing(cause pauseCause, d time.Duration) {
	lt.mu.Lock()
	defer lt.unlock()
	if lt.pause.reason == "" {
		lt.pause.since = time.Now()
		lt.logLater(func() { lt.logger.Warn("leasing is paused", "why", cause.reason) })
	}
	lt.pause.pauseCause = cause
	lt.pause.interval = d
	lt.probeAfter(d)
	lt.releaseQueued()
}

func (lt *leaseTable) resumeLeasing() {
	lt.mu.Lock()
	defer lt.unlock()
	if lt.pause.reason == "" {
		return
	}
	lt.pause.pauseCause = pauseCause{}
	lt.pause.timer.Stop()
	lasted := time.Since(lt.pause.since).Round(time.Millisecond)
	lt.logLater(func() { lt.logger.Info("leasing has resumed", "after", lasted) })
	lt.wakeSender()
}

// probeAfter schedules the next probe. The caller holds mu.
func (lt *leaseTable) probeAfter(d time.Duration) {
	if lt.pause.timer != nil {
		lt.pause.timer.Stop()
	}
	lt.pause.probeAt = time.Now().Add(d)
	lt.pause.timer = time.AfterFunc(d, lt.wakeSender)
}

// releaseIfPaused releases a task that must not start, and reports whether it did. If the task is a
// probe, the next one is scheduled at once, so that a slow probe does not prolong the pause. The
// caller holds mu.
func (lt *leaseTable) releaseIfPaused(l *lease) bool {
	if lt.pause.reason == "" {
		return false
	}
	if !time.Now().Before(lt.pause.probeAt) {
		lt.probeAfter(max(lt.pause.interval, minProbeGap))
		return false
	}
	lt.countOutcome(Released)
	lt.releaseUnstarted(l)
	return true
}

// awaitsPostponed reports whether a postponed task may not have returned yet.
func (lt *leaseTable) awaitsPostponed() bool {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	return time.Now().Before(lt.pause.postponedUntil)
}
