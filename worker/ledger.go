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

// ledger has all leases of a worker, from their arrival until their outcome is acknowledged or the servers took them
// away. Handlers take tasks from it and leave outcomes in it; the link carries both.
//
// Invariants: digest is the XOR of leaseDigest over leases. A lease in queue is queued, or gone. A running lease that
// is gone is not in leases, but counts as stray until its handler returns.
type ledger struct {
	logger *slog.Logger
	wake   chan<- struct{} // tells the link that there is something to send; never blocks

	mu     sync.Mutex // guards what follows, and the leases
	leases map[uint64]*lease
	digest uint64

	running map[string]*lease // by task ID, until the handler returns
	confirm confirmations
	replace func() // starts a handler goroutine; called with mu held
	overrun func() // stops the worker because too many handlers are stuck; called with mu held

	queue fifo      // waits for handlers
	work  sync.Cond // there is something in the queue, or closed
	crew  crew
	out   outbox
	stats Stats

	left    int       // tasks that may still be run; negative: any number
	enough  func()    // is called when none is left, with mu held
	watched bool      // somebody waits for change, though it isn't drained
	drained bool      // takes no more tasks
	closed  bool      // handlers return
	cutOff  bool      // there will be no connection any more
	change  sync.Cond // something ended, after drain or while it is watched

	told []func() // lines of the log, which are written when mu is free: who writes them is somebody else's code
}

// maxLoggedError is how many bytes of an error's first line are logged.
const maxLoggedError = 512

// crew counts the handlers.
type crew struct {
	idle  int // wait for a task
	busy  int // run one
	stray int // of these, whose lease is gone
	pace  pace
}

func newLedger(config Config, wake chan<- struct{}) *ledger {
	g := &ledger{
		logger:  config.Logger,
		wake:    wake,
		leases:  make(map[uint64]*lease),
		running: make(map[string]*lease),
		confirm: confirmations{quick: make(map[string]bool)},
		crew:    crew{pace: pace{concurrency: config.Concurrency, fixed: config.Prefetch}},
		out:     outbox{stated: -1},
		left:    -1,
	}
	if config.MaxTasks > 0 {
		g.left = config.MaxTasks
	}
	g.work.L, g.change.L = &g.mu, &g.mu
	return g
}

// tell writes a line of the log when mu is free. The caller holds mu, and frees it by unlock.
func (g *ledger) tell(line func()) { g.told = append(g.told, line) }

// unlock frees mu.
func (g *ledger) unlock() {
	lines := g.told
	g.told = nil
	g.mu.Unlock()
	for _, line := range lines {
		line()
	}
}

// nudge tells the link that there is something to send.
func (g *ledger) nudge() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// receive takes in tasks that the servers sent.
func (g *ledger) receive(tasks []*rowlockv1.LeasedTask, now time.Time) {
	if len(tasks) == 0 {
		return
	}
	fresh := make([]lease, len(tasks))
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, p := range tasks {
		if _, ok := g.leases[p.GetToken()]; ok {
			continue // sent again
		}
		l := &fresh[i]
		l.given, l.ledger, l.received = p, g, now
		l.task.fill(p)
		l.task.sink = l
		g.leases[p.GetToken()] = l
		g.digest ^= leaseDigest(p.GetToken())
		if g.drained || g.queue.len() >= maxHeld {
			g.settle(l, Outcome{Kind: Released})
			continue
		}
		g.queue.push(l)
	}
	for range min(g.crew.idle, g.queue.len()) {
		g.work.Signal()
	}
	if g.drained {
		g.nudge()
	}
}

// take waits for a task to run; nil: the worker is closed. cancel is that of the context that the handler will have.
func (g *ledger) take(cancel context.CancelCauseFunc) *lease {
	g.mu.Lock()
	defer g.mu.Unlock()
	for {
		for g.queue.len() == 0 && !g.closed {
			g.crew.idle++
			g.work.Wait()
			g.crew.idle--
		}
		if g.closed {
			return nil
		}
		l := g.queue.pop()
		if l.state != leaseQueued || g.snoozeIfRunning(l) {
			continue
		}
		g.running[l.given.GetId()] = l
		if l.unconfirmed = g.confirm.needed(l); l.unconfirmed {
			l.confirmed = make(chan struct{})
		}
		l.state, l.cancel = leaseRunning, cancel
		g.crew.busy++
		g.begin()
		g.out.begun = append(g.out.begun, l)
		g.nudge()
		return l
	}
}

// finish takes the outcome of a handler that returned, and logs it if it is a failure.
func (g *ledger) finish(l *lease, o Outcome, took time.Duration) {
	if !g.end(l, o, took) {
		return
	}
	if o.Kind == Snoozed && o.Err != nil {
		g.about(l, o.Err.Error()).Warn("cannot decode a task; leaving it for a worker that can", "wait", o.Delay)
	}
	if o.Kind == Failed || o.Kind == FailedForGood {
		attempt, limit := l.given.GetAttempt(), l.given.GetMaxAttempts()
		if l.journal.Restarted() {
			attempt = 1
		}
		forGood := o.Kind == FailedForGood || (limit > 0 && attempt >= limit)
		g.about(l, o.Err.Error()).Warn("a task failed", "for_good", forGood)
	}
}

// begin counts a task that is about to run: behind the last one the worker takes no more. The caller holds mu.
func (g *ledger) begin() {
	if g.left < 0 {
		return
	}
	if g.left--; g.left == 0 {
		g.drained = true
		g.giveBack()
		g.enough()
	}
}

// changed wakes those who wait for something to end. The caller holds mu.
func (g *ledger) changed() {
	if g.drained || g.watched {
		g.change.Broadcast()
	}
}

// about is a logger for what went wrong with a task.
func (g *ledger) about(l *lease, message string) *slog.Logger {
	first, _, _ := strings.Cut(message, "\n")
	return g.logger.With("task", l.given.GetId(), "kind", l.given.GetKind(), "attempt", l.given.GetAttempt(), "token", l.given.GetToken(),
		"error", clip(first, maxLoggedError))
}

// end takes the outcome of a handler that returned, and reports whether the lease was still held.
func (g *ledger) end(l *lease, o Outcome, took time.Duration) (held bool) {
	g.mu.Lock()
	defer g.unlock()
	delete(g.running, l.given.GetId())
	if l.stuck {
		g.unstick(l)
		return false
	}
	g.crew.busy--
	g.crew.pace.observe(took)
	if o.Kind != Released {
		g.confirm.observe(l.given.GetKind(), took)
	}
	switch l.state {
	case leaseRunning:
		held = true
		g.count(o.Kind)
		g.settle(l, o)
	case leaseGone:
		g.crew.stray--
		if errors.Is(l.cause, ErrLeaseLost) {
			g.stats.Refused++
			g.tell(func() {
				g.logger.Warn("dropping the outcome of a task whose lease was lost",
					"task", l.given.GetId(), "token", l.given.GetToken(), "outcome", o.Kind.String())
			})
		}
	}
	g.nudge()
	g.changed()
	return held
}

// settle gives a lease its outcome. The caller holds mu.
func (g *ledger) settle(l *lease, o Outcome) {
	l.end(o)
	g.out.outcomes = append(g.out.outcomes, l)
}

// count counts an outcome of a handler. The caller holds mu.
func (g *ledger) count(k OutcomeKind) {
	switch k {
	case Completed:
		g.stats.Completed++
	case Failed, FailedForGood:
		g.stats.Failed++
	case Snoozed:
		g.stats.Snoozed++
	case Suspended:
		g.stats.Suspended++
	case Released:
		g.stats.Released++
	}
}

// drop takes a lease out of the ledger. The caller holds mu.
func (g *ledger) drop(l *lease) {
	delete(g.leases, l.given.GetToken())
	g.digest ^= leaseDigest(l.given.GetToken())
	g.changed()
}

// acknowledge takes in which outcomes are durable.
func (g *ledger) acknowledge(tokens []uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, token := range tokens {
		if l, ok := g.leases[token]; ok && l.state == leaseEnded {
			g.drop(l)
		}
	}
	g.changed()
}

// refuse takes in which outcomes were not accepted.
func (g *ledger) refuse(refusals []*rowlockv1.Refusal) {
	g.mu.Lock()
	defer g.unlock()
	for _, r := range refusals {
		l, ok := g.leases[r.GetToken()]
		if !ok || l.state != leaseEnded {
			continue
		}
		switch codes.Code(r.GetStatus().GetCode()) {
		case codes.Unavailable, codes.ResourceExhausted, codes.Aborted, codes.DeadlineExceeded:
			g.out.outcomes = append(g.out.outcomes, l) // goes with the next message, after a glance at the latest
			continue
		case codes.InvalidArgument:
			if len(l.outcome.GetCompleted()) > MaxResultBytes && l.shortResult != nil {
				g.settle(l, Outcome{Kind: Completed, Result: l.shortResult})
				l.shortResult = nil
				g.nudge()
				continue
			}
			if !l.reworded {
				l.reworded = true
				g.tell(func() {
					g.about(l, r.GetStatus().GetMessage()).Warn("an outcome was refused: the task fails permanently")
				})
				g.settle(l, Outcome{Kind: FailedForGood, Err: statusError(r.GetStatus().GetMessage())})
				g.nudge()
				continue
			}
		}
		g.drop(l)
		g.stats.Refused++
		g.tell(func() { g.about(l, r.GetStatus().GetMessage()).Warn("an outcome was refused") })
	}
	g.changed()
}

// statusError is an error with a server's message.
type statusError string

func (e statusError) Error() string { return string(e) }

// revoke takes in leases that ended before their outcome. An outcome that is on its way gets an answer of its own.
func (g *ledger) revoke(revocations []*rowlockv1.Revocation) {
	g.mu.Lock()
	defer g.unlock()
	for _, r := range revocations {
		l, ok := g.leases[r.GetToken()]
		if !ok || l.state == leaseEnded {
			continue
		}
		g.tell(func() {
			g.logger.Info("a lease ended", "task", l.given.GetId(), "token", l.given.GetToken(), "reason", r.GetReason())
		})
		g.lose(l, causeOf(r.GetReason()))
	}
}

// causeOf is the cause for which a handler's context is cancelled.
func causeOf(reason string) error {
	switch reason {
	case "cancelled":
		return ErrCancelled
	case "timeout":
		return ErrTimeout
	}
	return ErrLeaseLost
}

// lose takes a lease away that hasn't ended. The caller holds mu.
func (g *ledger) lose(l *lease, cause error) {
	g.drop(l)
	if errors.Is(cause, ErrLeaseLost) {
		g.stats.Lost++
	}
	running := l.state == leaseRunning
	l.state, l.cause = leaseGone, cause
	if !running {
		return
	}
	g.crew.stray++
	l.cancel(cause)
	g.nudge() // one handler less for others
}

// sorted returns the leases in the order of their tokens. The caller holds mu.
func (g *ledger) sorted() []*lease {
	all := make([]*lease, 0, len(g.leases))
	for _, l := range g.leases {
		all = append(all, l)
	}
	slices.SortFunc(all, func(a, b *lease) int { return cmp.Compare(a.given.GetToken(), b.given.GetToken()) })
	return all
}

// stop asks handlers to return. Their leases go on until they have, so that nobody starts what waits for them before. What hasn't been
// begun is given back.
func (g *ledger) stop(requests []*rowlockv1.StopRequest) {
	if len(requests) == 0 {
		return
	}
	g.mu.Lock()
	defer g.unlock()
	for _, r := range requests {
		l, ok := g.leases[r.GetToken()]
		switch {
		case !ok || l.stopping: // they are told again and again
		case l.state == leaseQueued:
			g.settle(l, Outcome{Kind: Released})
			g.nudge()
		case l.state == leaseRunning:
			l.stopping = true
			g.tell(func() {
				g.logger.Info("a task was asked to stop for the next "+
					"tick of its schedule", "task", l.given.GetId(), "token", l.given.GetToken())
			})
			l.cancel(ErrSuperseded)
		}
	}
}

// fifo is a queue of leases in the order of their arrival, in a ring that grows by doubling.
type fifo struct {
	ring  []*lease // its length is a power of two
	first int
	count int
}

func (q *fifo) len() int { return q.count }

// push adds at the end.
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

// pop takes from the front of a queue that isn't empty.
func (q *fifo) pop() *lease {
	l := q.ring[q.first]
	q.ring[q.first] = nil
	q.first = (q.first + 1) & (len(q.ring) - 1)
	q.count--
	return l
}

// front is what pop would return; nil: the queue is empty.
func (q *fifo) front() *lease {
	if q.count == 0 {
		return nil
	}
	return q.ring[q.first]
}
