package disk

import (
	"runtime"
	"sync"
	"time"
)

// DefaultHungAfter is how long an I/O operation may take before the disk counts as hung. A leader
// with a hung disk keeps sending heartbeats and so blocks the cluster, which must not last 10 s.
const DefaultHungAfter = 8 * time.Second

// watchSteps is the number of consecutive timers into which the limit is divided. If the process is
// suspended, only one timer expires however long the pause is, so the pause is not mistaken for a
// hung disk.
const watchSteps = 8

// Watchdog detects I/O operations that hang. One Watchdog serves all files of a data directory. It
// must time only I/O, so callers start it after they have acquired their locks.
type Watchdog struct {
	limit  time.Duration
	onHung func(op string, d time.Duration)
}

// NewWatchdog returns a Watchdog that calls onHung when an operation has run for limit, or for
// DefaultHungAfter if limit is 0. It calls onHung on a separate goroutine, once per operation.
func NewWatchdog(limit time.Duration, onHung func(op string, d time.Duration)) *Watchdog {
	if limit <= 0 {
		limit = DefaultHungAfter
	}
	return &Watchdog{limit: limit, onHung: onHung}
}

// Start begins timing an operation; the returned function ends it. A nil Watchdog times nothing.
func (w *Watchdog) Start(op string) (stop func()) {
	return w.Watch(op).Stop
}

// Watch is like Start, for a long operation that does more than I/O and reports its progress.
func (w *Watchdog) Watch(op string) *Watched {
	if w == nil || w.onHung == nil {
		return nil
	}
	run := &Watched{watchdog: w, op: op}
	run.mu.Lock()
	run.timer = time.AfterFunc(w.limit/watchSteps, run.step)
	run.mu.Unlock()
	return run
}

// Watched is an operation that a Watchdog is timing. The methods of a nil Watched time nothing. mu
// guards the fields after it.
type Watched struct {
	watchdog *Watchdog
	op       string

	mu      sync.Mutex
	timer   *time.Timer
	steps   int
	stopped bool
	clock   func() time.Duration // CPU time of the thread in Compute; nil if there is none
	used    time.Duration        // value of clock at the last step
}

// minCPUPerStep is the CPU time per timer step that shows that a thread is not blocked on the disk.
const minCPUPerStep = time.Millisecond

// Compute runs fn, which does long computations between its I/O and cannot call Progress. While the
// thread of fn uses CPU time, the operation counts as making progress. This is detected only on
// Linux.
func (r *Watched) Compute(fn func() error) error {
	if r == nil {
		return fn()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r.setClock(threadClock())
	defer r.setClock(nil)
	return fn()
}

func (r *Watched) setClock(clock func() time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clock = clock
	if clock != nil { // ignore CPU time used earlier
		r.used = clock()
	}
}

// usedCPU reports whether the thread has used CPU time since the last step. The caller must hold
// r.mu.
func (r *Watched) usedCPU() bool {
	if r.clock == nil {
		return false
	}
	before := r.used
	r.used = r.clock()
	return r.used-before >= minCPUPerStep
}

func (r *Watched) step() {
	r.mu.Lock()
	if r.stopped {
		r.mu.Unlock()
		return
	}
	r.steps++
	if r.usedCPU() {
		r.steps = 0
	}
	hung := r.steps == watchSteps
	if !hung {
		r.timer.Reset(r.watchdog.limit / watchSteps)
	}
	r.mu.Unlock()
	if hung {
		r.watchdog.onHung(r.op, r.watchdog.limit)
	}
}

// Progress restarts the operation's time limit.
func (r *Watched) Progress() {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.steps = 0
	r.mu.Unlock()
}

// Stop stops timing the operation. It may be called more than once.
func (r *Watched) Stop() {
	if r == nil {
		return
	}
	r.mu.Lock()
	r.stopped = true
	r.timer.Stop()
	r.mu.Unlock()
}
