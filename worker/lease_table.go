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

// A lease passes through the table in this order: receive queues it, take gives it to a handler,
// finish stores its outcome for sending, and acknowledge removes it. The servers can interrupt that
// sequence: revoke ends a lease, stop asks its handler to return, and handleRefusals handles a
// rejected outcome.
//
// The link (link.go) is the worker's connection to the servers. The states of a lease are in
// lease.go, and the data that waits to be sent is in outbox.go.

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

	mu     sync.Mutex        // guards what follows, and the leases
	leases map[uint64]*lease // by token
	// digest is sent in heartbeats, so that the servers can compare it with their leases.
	digest uint64

	running        map[string]*lease // by task ID, until the handler returns
	confirm        confirmations     // the starts that the leader must acknowledge first
	startHandler   func()            // starts a handler goroutine; called with mu held
	onTooManyStuck func()            // stops the worker; called with mu held

	queue  fifo      // leases that are waiting for a handler
	work   sync.Cond // signalled when the queue has a lease or the table is closed
	counts handlerCounts
	out    outbox // what the link has yet to send
	stats  Stats
	pause  pause // set while the worker starts no tasks except probes

	pace        pace        // measures the handlers, to decide how many tasks to prefetch
	reviewTimer *time.Timer // fires when prefetched tasks may have waited too long
	reviewAt    time.Time   // when reviewTimer fires; zero if no review is due

	// pendingHolds has, for each fair key, the latest lease whose outcome asks the servers to hold
	// the key and is not acknowledged yet. Tasks of that key that arrive meanwhile are released.
	pendingHolds map[fairKey]*lease

	startsLeft   int       // the number of tasks that may still start; negative means unlimited
	onTaskLimit  func()    // called with mu held when startsLeft reaches 0
	idleAwaited  bool      // awaitIdle waits on change, although the worker is not draining
	draining     bool      // the worker accepts no more tasks
	closed       bool      // the handler goroutines must exit
	disconnected bool      // the worker will not connect again
	change       sync.Cond // signalled by notifyChange when a lease or handler ends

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
	table := &leaseTable{
		logger:       config.Logger,
		wake:         wake,
		leases:       make(map[uint64]*lease),
		running:      make(map[string]*lease),
		pendingHolds: make(map[fairKey]*lease),
		confirm:      confirmations{quick: make(map[string]bool)},
		pace:         pace{slots: config.Concurrency, fixed: config.Prefetch},
		reviewTimer:  time.NewTimer(maxWait),
		out:          outbox{sentCapacity: -1},
		startsLeft:   -1,
	}
	if config.MaxTasks > 0 {
		table.startsLeft = config.MaxTasks
	}
	table.work.L = &table.mu
	table.change.L = &table.mu
	return table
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

	// The leases of one message share an allocation, which is made outside the lock.
	fresh := make([]lease, len(tasks))
	lt.mu.Lock()
	defer lt.mu.Unlock()

	handlerTime := lt.pace.handlerTime(now)
	for i, task := range tasks {
		reissued := lt.dropIfReissued(task)
		lease := &fresh[i]
		lease.given = task
		lease.table = lt
		lease.received = now
		lease.handlerTime = handlerTime
		lease.task.fill(task)
		lease.task.sink = lease
		lt.leases[task.GetToken()] = lease
		lt.digest ^= leaseDigest(task.GetToken())

		if reissued {
			// A refusal names only the token, so it may be meant for the earlier lease's outcome.
			// Setting mustNotReplace keeps such a refusal from failing this task.
			lease.mustNotReplace = true
			lt.queueOutcome(lease, Outcome{Kind: Released})
			lt.wakeSender()
			continue
		}

		if lt.draining || lt.queue.len() >= maxHeld {
			lt.releaseUnstarted(lease)
			continue
		}
		if lt.isHeld(lease) {
			lt.releaseHeld(lease)
			continue
		}
		lt.enqueue(lease, now)
	}

	for range min(lt.counts.idle, lt.queue.len()) {
		lt.work.Signal()
	}
}

// dropIfReissued reports whether a new lease has the same token as an earlier one that the worker
// still has or is still running. That happens when a cluster starts from copied data directories,
// and so issues tokens again. The earlier lease is treated as lost.
//
// If dropIfReissued returns true, the caller must release the new lease, so that its task returns
// with another token. The caller holds mu.
func (lt *leaseTable) dropIfReissued(task *rowlockv1.LeasedTask) bool {
	earlier := lt.leases[task.GetToken()]
	hasOrphanedHandlers := lt.counts.stray+lt.stats.Stuck != 0
	switch {
	case earlier == nil && !hasOrphanedHandlers:
		return false
	case earlier == nil:
		// The earlier lease is gone, but its handler may still be running. If it runs the same task
		// under the same token, the servers would accept its writes as those of the new lease.
		stray := lt.running[task.GetId()]
		return stray != nil && stray.given.GetToken() == task.GetToken()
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

		// A lease that was released or lost while it waited is still in the queue.
		lease := lt.queue.pop()
		if lease.state != leaseQueued {
			continue
		}

		// The task goes back to the servers if its previous attempt is still running here, or if the
		// worker is paused.
		returned := lt.snoozeIfRunning(lease) || lt.releaseIfPaused(lease)
		if returned {
			continue
		}

		// A handler that must wait for the leader to confirm its start is not timed yet.
		lt.running[lease.given.GetId()] = lease
		lease.unconfirmed = lt.confirm.needed(lease)
		if lease.unconfirmed {
			lease.confirmed = make(chan struct{})
		} else {
			lt.startTiming(lease)
		}
		lease.state = leaseRunning
		lease.cancel = cancel
		lt.counts.busy++
		lt.countTowardsTaskLimit()

		lt.out.started = append(lt.out.started, lease)
		lt.wakeSender()
		return lease
	}
}

// finish records the outcome of a handler that returned, and logs it if it is a failure.
func (lt *leaseTable) finish(lease *lease, outcome Outcome, took time.Duration) {
	held := lt.recordReturn(lease, outcome, took)
	if !held {
		return
	}

	if outcome.Kind == Snoozed && outcome.Err != nil {
		logger := lt.taskLogger(lease, outcome.Err.Error())
		logger.Warn("cannot decode a task; leaving it for a worker that can", "wait", outcome.Delay)
	}
	if outcome.Kind == Failed || outcome.Kind == FailedForGood {
		permanent := outcome.Kind == FailedForGood || lease.journal.IsLastAttempt(lease.given)
		lt.taskLogger(lease, outcome.Err.Error()).Warn("a task failed", "for_good", permanent)
	}
}

// countTowardsTaskLimit counts a starting task towards Config.MaxTasks, and drains the worker when
// the limit is reached. The caller holds mu.
func (lt *leaseTable) countTowardsTaskLimit() {
	if lt.startsLeft < 0 {
		return
	}
	lt.startsLeft--
	if lt.startsLeft == 0 {
		lt.draining = true
		lt.releaseQueued()
		lt.onTaskLimit()
	}
}

// notifyChange wakes the goroutines that wait for leases or handlers to end. The caller holds mu.
func (lt *leaseTable) notifyChange() {
	if lt.draining || lt.idleAwaited {
		lt.change.Broadcast()
	}
}

// taskLogger returns a logger with the task's attributes and the first line of an error message.
func (lt *leaseTable) taskLogger(lease *lease, message string) *slog.Logger {
	firstLine, _, _ := strings.Cut(message, "\n")
	return lt.logger.With(
		"task", lease.given.GetId(),
		"kind", lease.given.GetKind(),
		"attempt", lease.given.GetAttempt(),
		"token", lease.given.GetToken(),
		"error", clip(firstLine, maxLoggedError),
	)
}

// recordReturn records the outcome of a handler that returned, and reports whether the lease was
// still held.
func (lt *leaseTable) recordReturn(lease *lease, outcome Outcome, took time.Duration) (held bool) {
	lt.mu.Lock()
	defer lt.unlock()

	delete(lt.running, lease.given.GetId())
	if lease.stuck {
		lt.unstick(lease)
		return false
	}

	lt.counts.busy--
	lt.stopTiming(lease, took)
	if outcome.Kind != Released {
		lt.confirm.observe(lease.given.GetKind(), took)
	}

	switch lease.state {
	case leaseRunning:
		held = true
		if !lease.diesWith(outcome) {
			lt.countOutcome(outcome.Kind)
		}
		if outcome.Kind == Released && !lease.ran.Load() {
			lt.releaseUnstarted(lease)
		} else {
			lt.queueOutcome(lease, outcome)
		}
		if lease.outcome.GetHoldKey() != nil {
			lt.holdKey(lease)
		}
	case leaseGone:
		lt.counts.stray--
		if errors.Is(lease.cause, ErrLeaseLost) {
			lt.stats.Refused++
			lt.logLater(func() {
				lt.logger.Warn("dropping the outcome of a task whose lease was lost",
					"task", lease.given.GetId(),
					"token", lease.given.GetToken(),
					"outcome", outcome.Kind.String())
			})
		}
	}

	lt.wakeSender()
	lt.notifyChange()
	return held
}

// queueOutcome sets a lease's outcome and queues it for sending. The caller holds mu.
func (lt *leaseTable) queueOutcome(lease *lease, outcome Outcome) {
	lease.setOutcome(outcome)
	lt.out.outcomes = append(lt.out.outcomes, lease)
}

// releaseUnstarted releases a lease whose handler has not been called, and never will be. The
// caller holds mu.
func (lt *leaseTable) releaseUnstarted(lease *lease) {
	lt.queueOutcome(lease, Outcome{Kind: Released})
	lease.outcome.Unstarted = true
	lt.wakeSender()
}

// countOutcome adds a handler's outcome to the statistics. The caller holds mu.
func (lt *leaseTable) countOutcome(kind OutcomeKind) {
	switch kind {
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
func (lt *leaseTable) drop(lease *lease) {
	delete(lt.leases, lease.given.GetToken())
	lt.forgetHold(lease)
	lt.digest ^= leaseDigest(lease.given.GetToken())
	lt.notifyChange()
}

// acknowledge removes the leases whose outcomes are durable.
func (lt *leaseTable) acknowledge(tokens []uint64) {
	lt.mu.Lock()
	defer lt.mu.Unlock()

	for _, token := range tokens {
		if lease, ok := lt.leases[token]; ok && lease.state == leaseEnded {
			lt.drop(lease)
		}
	}
	lt.notifyChange()
}

// handleRefusals handles outcomes that the servers rejected. It resends an outcome after a
// transient error, replaces an invalid outcome, and otherwise drops the lease.
func (lt *leaseTable) handleRefusals(refusals []*rowlockv1.Refusal) {
	lt.mu.Lock()
	defer lt.unlock()

	for _, refusal := range refusals {
		lease, ok := lt.leases[refusal.GetToken()]
		if !ok || lease.state != leaseEnded {
			continue
		}

		status := refusal.GetStatus()
		switch codes.Code(status.GetCode()) {
		case codes.Unavailable, codes.ResourceExhausted, codes.Aborted, codes.DeadlineExceeded:
			// The outcome is sent again with the next message, within checkInterval.
			lt.out.outcomes = append(lt.out.outcomes, lease)
			continue
		case codes.InvalidArgument:
			replaced := lt.replaceOutcome(lease, status.GetMessage())
			if replaced {
				continue
			}
		}

		lt.drop(lease)
		lt.stats.Refused++
		lt.logLater(func() {
			lt.taskLogger(lease, status.GetMessage()).Warn("an outcome was refused")
		})
	}
	lt.notifyChange()
}

// replaceOutcome queues another outcome in place of one that the servers rejected as invalid, and
// reports whether it did. The task fails permanently with the servers' message, unless
// lease.mustNotReplace is set. The caller holds mu, and releases it with unlock.
func (lt *leaseTable) replaceOutcome(lease *lease, message string) bool {
	if lease.mustNotReplace {
		return false
	}

	lease.mustNotReplace = true
	lt.logLater(func() {
		lt.taskLogger(lease, message).Warn("an outcome was refused: the task fails permanently")
	})
	lt.queueOutcome(lease, Outcome{Kind: FailedForGood, Err: statusError(message)})
	lt.wakeSender()
	return true
}

// statusError is an error with a server's message.
type statusError string

func (e statusError) Error() string { return string(e) }

// revoke handles leases that the servers have ended. It ignores a lease that already has an
// outcome, because the outcome gets its own response.
func (lt *leaseTable) revoke(revocations []*rowlockv1.Revocation) {
	lt.mu.Lock()
	defer lt.unlock()

	for _, revocation := range revocations {
		lease, ok := lt.leases[revocation.GetToken()]
		if !ok || lease.state == leaseEnded {
			continue
		}
		if id := revocation.GetTaskId(); id != "" && id != lease.given.GetId() {
			continue // meant for an earlier lease with this token
		}

		lt.logLater(func() {
			lt.logger.Info("a lease ended",
				"task", lease.given.GetId(),
				"token", lease.given.GetToken(),
				"reason", revocation.GetReason())
		})
		lt.lose(lease, causeOf(revocation.GetReason()))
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
func (lt *leaseTable) lose(lease *lease, cause error) {
	if lease.state == leaseRunning {
		lease.cancel(cause)
	}
	lt.markGone(lease, cause)
}

// markGone is like lose, but lets the handler continue.
func (lt *leaseTable) markGone(lease *lease, cause error) {
	lt.drop(lease)
	if errors.Is(cause, ErrLeaseLost) {
		lt.countLost(lease)
	}

	wasRunning := lease.state == leaseRunning
	lease.state = leaseGone
	lease.cause = cause
	if !wasRunning {
		return
	}

	lt.counts.stray++
	lt.wakeSender() // a stray handler occupies a goroutine, so the worker's capacity has dropped
}

// countLost counts the loss of a lease in the statistics. A lease that the worker gave up, because
// the servers did not respond for the session's TTL, was already counted then. The caller holds mu.
func (lt *leaseTable) countLost(lease *lease) {
	if !lease.givenUp {
		lt.stats.Lost++
	}
}

// sortedLeases returns the leases in the order of their tokens. The caller holds mu.
func (lt *leaseTable) sortedLeases() []*lease {
	all := make([]*lease, 0, len(lt.leases))
	for _, lease := range lt.leases {
		all = append(all, lease)
	}
	slices.SortFunc(all, func(a, b *lease) int {
		return cmp.Compare(a.given.GetToken(), b.given.GetToken())
	})
	return all
}

// stop asks handlers to return, because the next tick of their schedule replaces their tasks. Each
// lease lasts until its handler returns, so that the next task cannot start while the old one is
// running. Tasks that have not started are released.
func (lt *leaseTable) stop(requests []*rowlockv1.StopRequest) {
	if len(requests) == 0 {
		return
	}
	lt.mu.Lock()
	defer lt.unlock()

	for _, request := range requests {
		lease, ok := lt.leases[request.GetToken()]
		switch {
		case !ok || lease.stopping: // the servers repeat the request
		case lease.state == leaseQueued:
			lt.releaseUnstarted(lease)
		case lease.state == leaseRunning:
			lease.stopping = true
			lt.logLater(func() {
				lt.logger.Info("a task was asked to stop for the next tick of its schedule",
					"task", lease.given.GetId(), "token", lease.given.GetToken())
			})
			lease.cancel(ErrSuperseded)
		}
	}
}

// requestCancellations tells the journals of the given leases that their tasks are being cancelled
// gracefully. Each journal delivers the cancellation to its handler as the error of a step or wait.
func (lt *leaseTable) requestCancellations(leases []*rowlockv1.HeldLease) {
	for _, held := range leases {
		lt.mu.Lock()
		lease := lt.leases[held.GetToken()]
		lt.mu.Unlock()
		if lease != nil {
			lease.journal.RequestCancellation()
		}
	}
}

// fifo is a queue of leases in arrival order. It is a ring buffer that grows by doubling. With a
// ring of four, first = 3 and count = 2, the oldest lease A is followed by B:
//
//	index  0  1  2  3
//	ring   B  -  -  A
type fifo struct {
	ring  []*lease // its length is a power of two
	first int      // the index of the oldest lease
	count int
}

func (q *fifo) len() int { return q.count }

// wrap returns the index in the ring for a position that may be past its end.
func (q *fifo) wrap(position int) int { return position & (len(q.ring) - 1) }

// push appends a lease.
func (q *fifo) push(newest *lease) {
	if q.count == len(q.ring) {
		bigger := make([]*lease, max(64, 2*len(q.ring)))
		n := copy(bigger, q.ring[q.first:])
		copy(bigger[n:], q.ring[:q.first])
		q.ring = bigger
		q.first = 0
	}

	q.ring[q.wrap(q.first+q.count)] = newest
	q.count++
}

// pop removes and returns the first lease. The queue must not be empty.
func (q *fifo) pop() *lease {
	oldest := q.ring[q.first]
	q.ring[q.first] = nil
	q.first = q.wrap(q.first + 1)
	q.count--
	return oldest
}
