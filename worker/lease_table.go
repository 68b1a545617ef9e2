package worker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// leaseTable holds each of a worker's leases from its arrival until its outcome is acknowledged or
// the servers revoke it. Handlers take tasks from the table and store outcomes in it. The link
// receives the tasks and sends the outcomes.
//
// Invariants:
//   - digest is the XOR of leaseDigest over leases.
//   - A lease in queue is in state leaseQueued, unless it has since been released or lost.
//   - A lease that is lost while running is removed from leases, but counts as stray until its
//     handler returns.
type leaseTable struct {
	logger *slog.Logger
	wake   chan<- struct{} // wakes the link's sender; never blocks

	mu     sync.Mutex // guards what follows, and the leases
	leases map[uint64]*lease
	digest uint64

	running        map[string]*lease // by task ID, until the handler returns
	confirm        confirmations
	startHandler   func() // starts a handler goroutine; called with mu held
	onTooManyStuck func() // stops the worker; called with mu held

	queue  fifo      // leases that are waiting for a handler
	work   sync.Cond // signalled when the queue has a lease or the table is closed
	counts handlerCounts
	out    outbox
	stats  Stats
	pause  pause

	pace     pace
	review   *time.Timer // fires when returnOverdue is due
	reviewAt time.Time   // zero if no review is due

	holding map[fairKey]*lease // for each key, the latest lease whose unacknowledged outcome holds it

	remaining    int       // the number of tasks that may still start; negative means unlimited
	onTaskLimit  func()    // called with mu held when remaining reaches 0
	watched      bool      // awaitIdle uses change, even though the worker is not draining
	draining     bool      // the worker accepts no more tasks
	closed       bool      // the handler goroutines must exit
	disconnected bool      // the worker will not connect again
	change       sync.Cond // signalled when a lease or handler ends, if draining or watched is set

	// pendingLogs holds log calls that run after mu is released, because the log handler is the
	// program's code.
	pendingLogs []func()
}

// maxLoggedError is the maximum number of bytes of an error's first line that are logged.
const maxLoggedError = 512

// handlerCounts counts the handler goroutines by state.
type handlerCounts struct {
	idle  int // waiting for a task
	busy  int // running a task
	stray int // busy handlers whose lease is gone
}

func newLeaseTable(config Config, wake chan<- struct{}) *leaseTable {
	lt := &leaseTable{
		logger:    config.Logger,
		wake:      wake,
		leases:    make(map[uint64]*lease),
		running:   make(map[string]*lease),
		holding:   make(map[fairKey]*lease),
		confirm:   confirmations{quick: make(map[string]bool)},
		pace:      pace{slots: config.Concurrency, fixed: config.Prefetch},
		review:    time.NewTimer(maxWait),
		out:       outbox{sentCapacity: -1},
		remaining: -1,
	}
	if config.MaxTasks > 0 {
		lt.remaining = config.MaxTasks
	}
	lt.work.L, lt.change.L = &lt.mu, &lt.mu
	return lt
}

// logLater queues a log call to run after mu is released. The caller must hold mu and release it
// with unlock.
func (lt *leaseTable) logLater(line func()) { lt.pendingLogs = append(lt.pendingLogs, line) }

// unlock releases mu and then runs the queued log calls.
func (lt *leaseTable) unlock() {
	lines := lt.pendingLogs
	lt.pendingLogs = nil
	lt.mu.Unlock()
	for _, line := range lines {
		line()
	}
}

// wakeSender notifies the link that there is something to send.
func (lt *leaseTable) wakeSender() {
	select {
	case lt.wake <- struct{}{}:
	default:
	}
}

// receive adds newly leased tasks to the table.
func (lt *leaseTable) receive(tasks []*rowlockv1.LeasedTask, now time.Time) {
	if len(tasks) == 0 {
		return
	}
	fresh := make([]lease, len(tasks))
	lt.mu.Lock()
	defer lt.mu.Unlock()
	handlerTime := lt.pace.handlerTime(now)
	for i, p := range tasks {
		reissued := lt.reclaim(p)
		l := &fresh[i]
		l.given = p
		l.table = lt
		l.received = now
		l.handlerTime = handlerTime
		l.task.fill(p)
		l.task.sink = l
		lt.leases[p.GetToken()] = l
		lt.digest ^= leaseDigest(p.GetToken())
		if reissued {
			l.replaced = true // a refusal names only the token, so it may be meant for the earlier outcome
			lt.settle(l, Outcome{Kind: Released})
			lt.wakeSender()
			continue
		}
		if lt.draining || lt.queue.len() >= maxHeld {
			lt.releaseUnstarted(l)
			continue
		}
		if lt.isHeld(l) {
			lt.releaseHeld(l)
			continue
		}
		lt.enqueue(l, now)
	}
	for range min(lt.counts.idle, lt.queue.len()) {
		lt.work.Signal()
	}
}

// reclaim reports whether a new lease could be confused with an earlier one that has the same
// token, and treats the earlier one as lost. A cluster that starts from copied directories issues
// tokens again. The caller holds mu, and must release the new lease, so that its task returns with
// another token.
func (lt *leaseTable) reclaim(p *rowlockv1.LeasedTask) bool {
	earlier := lt.leases[p.GetToken()]
	switch {
	case earlier == nil && lt.counts.stray+lt.stats.Stuck == 0:
		return false
	case earlier == nil: // the servers would accept the writes of a stray handler of the same task
		stray := lt.running[p.GetId()]
		return stray != nil && stray.given.GetToken() == p.GetToken()
	case earlier.state == leaseEnded:
		lt.drop(earlier)
	default:
		lt.lose(earlier, ErrLeaseLost)
	}
	return true
}

// take waits for a task to run. It returns nil if the table is closed. cancel must cancel the
// context that the handler will use.
func (lt *leaseTable) take(cancel context.CancelCauseFunc) *lease {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	for {
		for lt.queue.len() == 0 && !lt.closed {
			lt.counts.idle++
			lt.work.Wait()
			lt.counts.idle--
		}
		if lt.closed {
			return nil
		}
		l := lt.queue.pop()
		if l.state != leaseQueued || lt.snoozeIfRunning(l) || lt.releaseIfPaused(l) {
			continue
		}
		lt.running[l.given.GetId()] = l
		l.unconfirmed = lt.confirm.needed(l)
		if l.unconfirmed {
			l.confirmed = make(chan struct{})
		} else {
			lt.startTiming(l)
		}
		l.state, l.cancel = leaseRunning, cancel
		lt.counts.busy++
		lt.begin()
		lt.out.started = append(lt.out.started, l)
		lt.wakeSender()
		return l
	}
}

// finish records the outcome of a handler that returned, and logs it if it is a failure.
func (lt *leaseTable) finish(l *lease, o Outcome, took time.Duration) {
	if !lt.end(l, o, took) {
		return
	}
	if o.Kind == Snoozed && o.Err != nil {
		lt.taskLogger(l, o.Err.Error()).Warn("cannot decode a task; leaving it for a worker that can", "wait", o.Delay)
	}
	if o.Kind == Failed || o.Kind == FailedForGood {
		permanent := o.Kind == FailedForGood || l.journal.IsLastAttempt(l.given)
		lt.taskLogger(l, o.Err.Error()).Warn("a task failed", "for_good", permanent)
	}
}

// begin counts a starting task towards Config.MaxTasks, and drains the worker when the limit is
// reached. The caller holds mu.
func (lt *leaseTable) begin() {
	if lt.remaining < 0 {
		return
	}
	lt.remaining--
	if lt.remaining == 0 {
		lt.draining = true
		lt.releaseQueued()
		lt.onTaskLimit()
	}
}

// changed wakes the goroutines that wait for leases or handlers to end. The caller holds mu.
func (lt *leaseTable) changed() {
	if lt.draining || lt.watched {
		lt.change.Broadcast()
	}
}

// taskLogger returns a logger with the task's attributes and the first line of an error message.
func (lt *leaseTable) taskLogger(l *lease, message string) *slog.Logger {
	first, _, _ := strings.Cut(message, "\n")
	return lt.logger.With("task", l.given.GetId(), "kind", l.given.GetKind(), "attempt", l.given.GetAttempt(), "token", l.given.GetToken(),
		"error", clip(first, maxLoggedError))
}

// end records the outcome of a handler that returned, and reports whether the lease was still held.
func (lt *leaseTable) end(l *lease, o Outcome, took time.Duration) (held bool) {
	lt.mu.Lock()
	defer lt.unlock()
	delete(lt.running, l.given.GetId())
	if l.stuck {
		lt.unstick(l)
		return false
	}
	lt.counts.busy--
	lt.stopTiming(l, took)
	if o.Kind != Released {
		lt.confirm.observe(l.given.GetKind(), took)
	}
	switch l.state {
	case leaseRunning:
		held = true
		if !l.diesWith(o) {
			lt.count(o.Kind)
		}
		if o.Kind == Released && !l.ran.Load() {
			lt.releaseUnstarted(l)
		} else {
			lt.settle(l, o)
		}
		if l.outcome.GetHoldKey() != nil {
			lt.holdKey(l)
		}
	case leaseGone:
		lt.counts.stray--
		if errors.Is(l.cause, ErrLeaseLost) {
			lt.stats.Refused++
			lt.logLater(func() {
				lt.logger.Warn("dropping the outcome of a task whose lease was lost",
					"task", l.given.GetId(), "token", l.given.GetToken(), "outcome", o.Kind.String())
			})
		}
	}
	lt.wakeSender()
	lt.changed()
	return held
}

// settle sets a lease's outcome and queues it for sending. The caller holds mu.
func (lt *leaseTable) settle(l *lease, o Outcome) {
	l.end(o)
	lt.out.outcomes = append(lt.out.outcomes, l)
}

// releaseUnstarted releases a lease whose handler has not been called, and never will be. The
// caller holds mu.
func (lt *leaseTable) releaseUnstarted(l *lease) {
	lt.settle(l, Outcome{Kind: Released})
	l.outcome.Unstarted = l.canUndo()
	lt.wakeSender()
}

// count adds a handler's outcome to the statistics. The caller holds mu.
func (lt *leaseTable) count(k OutcomeKind) {
	switch k {
	case Completed:
		lt.stats.Completed++
	case Failed, FailedForGood:
		lt.stats.Failed++
	case Snoozed:
		lt.stats.Snoozed++
	case Suspended:
		lt.stats.Suspended++
	case Released:
		lt.stats.Released++
	}
}

// drop removes a lease from the table. The caller holds mu.
func (lt *leaseTable) drop(l *lease) {
	delete(lt.leases, l.given.GetToken())
	lt.forgetHold(l)
	lt.digest ^= leaseDigest(l.given.GetToken())
	lt.changed()
}

// acknowledge removes the leases whose outcomes are durable.
func (lt *leaseTable) acknowledge(tokens []uint64) {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	for _, token := range tokens {
		if l, ok := lt.leases[token]; ok && l.state == leaseEnded {
			lt.drop(l)
		}
	}
	lt.changed()
}

// refuse handles outcomes that the servers rejected. It resends an outcome after a transient error,
// replaces an invalid outcome, and otherwise drops the lease.
func (lt *leaseTable) refuse(refusals []*rowlockv1.Refusal) {
	lt.mu.Lock()
	defer lt.unlock()
	for _, r := range refusals {
		l, ok := lt.leases[r.GetToken()]
		if !ok || l.state != leaseEnded {
			continue
		}
		switch codes.Code(r.GetStatus().GetCode()) {
		case codes.Unavailable, codes.ResourceExhausted, codes.Aborted, codes.DeadlineExceeded:
			lt.out.outcomes = append(lt.out.outcomes, l) // sent with the next message, within checkInterval
			continue
		case codes.InvalidArgument:
			if len(l.outcome.GetCompleted()) > MaxResultBytes && l.shortResult != nil {
				lt.settle(l, Outcome{Kind: Completed, Result: l.shortResult})
				l.shortResult = nil
				lt.wakeSender()
				continue
			}
			if !l.replaced {
				l.replaced = true
				lt.logLater(func() {
					lt.taskLogger(l, r.GetStatus().GetMessage()).Warn("an outcome was refused: the task fails permanently")
				})
				lt.settle(l, Outcome{Kind: FailedForGood, Err: statusError(r.GetStatus().GetMessage())})
				lt.wakeSender()
				continue
			}
		}
		lt.drop(l)
		lt.stats.Refused++
		lt.logLater(func() { lt.taskLogger(l, r.GetStatus().GetMessage()).Warn("an outcome was refused") })
	}
	lt.changed()
}

// statusError is an error with a server's message.
type statusError string

func (e statusError) Error() string { return string(e) }

// revoke handles leases that the servers have ended. It ignores a lease that already has an
// outcome, because the outcome gets its own response.
func (lt *leaseTable) revoke(revocations []*rowlockv1.Revocation) {
	lt.mu.Lock()
	defer lt.unlock()
	for _, r := range revocations {
		l, ok := lt.leases[r.GetToken()]
		if !ok || l.state == leaseEnded {
			continue
		}
		if id := r.GetTaskId(); id != "" && id != l.given.GetId() {
			continue // meant for an earlier lease with this token
		}
		lt.logLater(func() {
			lt.logger.Info("a lease ended", "task", l.given.GetId(), "token", l.given.GetToken(), "reason", r.GetReason())
		})
		lt.lose(l, causeOf(r.GetReason()))
	}
}

// causeOf converts a revocation reason to the cause with which the handler's context is cancelled.
func causeOf(reason string) error {
	switch reason {
	case "cancelled":
		return ErrCancelled
	case "timeout":
		return ErrTimeout
	}
	return ErrLeaseLost
}

// lose removes a lease that has no outcome, and cancels its handler. The caller holds mu.
func (lt *leaseTable) lose(l *lease, cause error) {
	if l.state == leaseRunning {
		l.cancel(cause)
	}
	lt.forget(l, cause)
}

// forget is like lose, but lets the handler continue.
func (lt *leaseTable) forget(l *lease, cause error) {
	lt.drop(l)
	if errors.Is(cause, ErrLeaseLost) {
		lt.countLost(l)
	}
	running := l.state == leaseRunning
	l.state, l.cause = leaseGone, cause
	if !running {
		return
	}
	lt.counts.stray++
	lt.wakeSender() // the capacity has dropped by one
}

// countLost counts the loss of a lease, unless it was counted when the worker gave the lease up.
// The caller holds mu.
func (lt *leaseTable) countLost(l *lease) {
	if !l.givenUp {
		lt.stats.Lost++
	}
}

// sorted returns the leases in the order of their tokens. The caller holds mu.
func (lt *leaseTable) sorted() []*lease {
	all := make([]*lease, 0, len(lt.leases))
	for _, l := range lt.leases {
		all = append(all, l)
	}
	slices.SortFunc(all, func(a, b *lease) int { return cmp.Compare(a.given.GetToken(), b.given.GetToken()) })
	return all
}

// stop asks handlers to return. Their leases last until they do, so that a task that is waiting for
// them cannot start early. Tasks that have not started are released.
func (lt *leaseTable) stop(requests []*rowlockv1.StopRequest) {
	if len(requests) == 0 {
		return
	}
	lt.mu.Lock()
	defer lt.unlock()
	for _, r := range requests {
		l, ok := lt.leases[r.GetToken()]
		switch {
		case !ok || l.stopping: // the servers repeat the request
		case l.state == leaseQueued:
			lt.releaseUnstarted(l)
		case l.state == leaseRunning:
			l.stopping = true
			lt.logLater(func() {
				lt.logger.Info("a task was asked to stop for the next "+
					"tick of its schedule", "task", l.given.GetId(), "token", l.given.GetToken())
			})
			l.cancel(ErrSuperseded)
		}
	}
}

// requestCancellations passes graceful cancellations to the steps of their attempts.
func (lt *leaseTable) requestCancellations(leases []*rowlockv1.HeldLease) {
	for _, held := range leases {
		lt.mu.Lock()
		l := lt.leases[held.GetToken()]
		lt.mu.Unlock()
		if l != nil {
			l.journal.RequestCancellation()
		}
	}
}

// fifo is a queue of leases in arrival order. It is a ring buffer that grows by doubling.
type fifo struct {
	ring  []*lease // its length is a power of two
	first int
	count int
}

func (q *fifo) len() int { return q.count }

// push appends a lease.
func (q *fifo) push(l *lease) {
	if q.count == len(q.ring) {
		bigger := make([]*lease, max(64, 2*len(q.ring)))
		n := copy(bigger, q.ring[q.first:])
		copy(bigger[n:], q.ring[:q.first])
		q.ring, q.first = bigger, 0
	}
	q.ring[(q.first+q.count)&(len(q.ring)-1)] = l
	q.count++
}

// pop removes and returns the first lease. The queue must not be empty.
func (q *fifo) pop() *lease {
	l := q.ring[q.first]
	q.ring[q.first] = nil
	q.first = (q.first + 1) & (len(q.ring) - 1)
	q.count--
	return l
}
