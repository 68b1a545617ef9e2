package worker

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// Worker leases tasks from the servers and runs their handlers.
type Worker struct {
	// Set before Run, and not replaced afterwards.
	config       Config
	service      rowlockv1.WorkerServiceClient
	handlers     handlers
	middleware   []Middleware
	coder        coder
	journals     *journal.Remote
	journalCache *journal.Cache
	outputSender *outputSender // nil if Config.NoOutput is set
	streamSender *streamSender

	// The session. The link adds leases to the table, and the handler goroutines take them from
	// it and put their outcomes back.
	session  atomic.Uint64 // 0 until the first Welcome
	deadline sessionDeadline
	table    *leaseTable
	pool     sync.WaitGroup // the handler goroutines
	wake     chan struct{}  // signalled when there is something to send
	welcomed chan struct{}  // signalled when a Welcome has changed the session deadline

	// The life cycle. Invariant: each step happens at most once, so a Worker cannot be restarted.
	ran       atomic.Bool   // Run has been called
	ready     chan struct{} // closed when the first session opens
	readyOnce sync.Once     // closes ready
	drained   chan struct{} // closed when an operator drains the worker
	drainOnce sync.Once     // closes drained
	done      chan string   // receives the reason that the worker stops itself; never blocks
	leave     chan struct{} // closed to make the link say goodbye
}

// New returns a Worker. Register handlers, then call Run.
func New(c *client.Client, config Config) (*Worker, error) {
	config, err := config.withDefaults()
	if err != nil {
		return nil, err
	}

	w := &Worker{
		config:   config,
		deadline: sessionDeadline{now: config.Clock},
		service:  rowlockv1.NewWorkerServiceClient(c.Conn()),
		handlers: make(handlers),
		coder:    coder{c.Codec(), config.RefusePlain, map[string]bool{}},
		journals: journal.NewRemote(c.Conn()),
		wake:     make(chan struct{}, 1),
		welcomed: make(chan struct{}, 1),
		ready:    make(chan struct{}),
		leave:    make(chan struct{}),
		drained:  make(chan struct{}),
		done:     make(chan string, 2), // one for MaxTasks and one for UntilEmpty
	}
	w.journalCache = journal.NewCache(journal.CacheBytes)
	w.outputSender = newOutputSender(config, rowlockv1.NewOutputServiceClient(c.Conn()))
	w.streamSender = newStreamSender(config, rowlockv1.NewStepServiceClient(c.Conn()))
	w.table = newLeaseTable(config, w.wake)
	w.table.onTaskLimit = func() { w.done <- "it has reached its task limit" }
	return w, nil
}

// Ready returns a channel that is closed once the Worker has registered with the servers.
func (w *Worker) Ready() <-chan struct{} { return w.ready }

func (w *Worker) isReady() bool {
	select {
	case <-w.ready:
		return true
	default:
		return false
	}
}

// Name returns the worker_id shown to operators.
func (w *Worker) Name() string { return w.config.Name }

// Run leases and runs tasks until ctx is done, then shuts down gracefully. It stops leasing,
// releases prefetched tasks, and lets running handlers continue for the grace period. It then
// cancels them with ErrShutdown and releases their tasks without counting attempts. It returns
// nil once every outcome is durable.
//
// Run returns an error immediately if the servers refuse the Worker. It can be called only once.
//
// With Config.UntilEmpty or Config.MaxTasks, Run also returns when the condition is met and all
// started tasks are done.
//
// If an operator drains the Worker, Run shuts down in the same way, but lets running handlers
// continue until ctx is done, and returns ErrDrained. If too many handlers ignore their
// timeout, Run stops and returns ErrStuck.
func (w *Worker) Run(ctx context.Context) error {
	if err := cmp.Or(w.handlers.check(), w.checkFailureHandlers()); err != nil {
		return err
	}
	alreadyRan := w.ran.Swap(true)
	if alreadyRan {
		return errors.New("worker: Run was already called")
	}

	// The shutdown begins when stopping is done. The handlers and the link must continue
	// through the grace period, so they derive from base instead.
	base := context.WithoutCancel(ctx)
	stopping, stopFor := context.WithCancelCause(ctx)
	stop := func() { stopFor(nil) }
	defer stop()

	w.table.overrun = func() { stopFor(ErrStuck) }
	w.startHandlers(base)

	var background sync.WaitGroup
	linked, unlink := context.WithCancel(base)
	linkEnded := w.startLink(linked, &background)
	background.Go(func() { w.finishWhenDrained(stopping, stop) })
	if w.config.UntilEmpty {
		background.Go(func() { w.finishWhenEmpty(stopping) })
	}

	var err error
	select {
	case <-stopping.Done():
		err = w.stopGracefully(unlink, linkEnded)
	case err = <-linkEnded:
		w.stopAtOnce()
	}

	stop()
	unlink()
	background.Wait()
	handlersReturned := w.table.close()
	if handlersReturned {
		w.pool.Wait()
	}
	w.journals.Close()

	if errors.Is(context.Cause(stopping), ErrStuck) {
		err = errors.Join(ErrStuck, err)
	}
	if w.isDrained() {
		err = errors.Join(ErrDrained, err)
	}
	return err
}

// startHandlers starts the handler goroutines, and lets the table replace one that is stuck.
func (w *Worker) startHandlers(base context.Context) {
	handlers := w.handlers.wrap(w.middleware)
	handlers = handlers.wrap([]Middleware{w.fetchParents, w.coder.wrap})

	startOne := func() {
		w.pool.Go(func() { w.work(base, handlers) })
	}
	w.table.replace = startOne
	for range w.config.Concurrency {
		startOne()
	}
}

// startLink starts the goroutines that keep the session and talk to the servers until ctx is
// done. The returned channel receives the result of link.run.
func (w *Worker) startLink(ctx context.Context, background *sync.WaitGroup) <-chan error {
	background.Go(func() { w.monitorSession(ctx) })
	background.Go(func() { w.streamSender.run(ctx) })
	if w.outputSender != nil {
		background.Go(func() { w.outputSender.run(ctx) })
	}

	ended := make(chan error, 1)
	background.Go(func() {
		ended <- w.link().run(ctx)
		w.table.markDisconnected()
	})
	return ended
}

// stopGracefully drains the worker, and then gives the link leaveTime to close the session.
func (w *Worker) stopGracefully(unlink context.CancelFunc, linkEnded <-chan error) error {
	drainErr := w.drain()

	close(w.leave)
	if !w.isReady() {
		unlink() // there is no session to close
	}
	select {
	case linkErr := <-linkEnded:
		return errors.Join(drainErr, linkErr)
	case <-time.After(leaveTime):
		return drainErr
	}
}

// stopAtOnce cancels the handlers after the link has ended. There is no grace period, because
// their outcomes can no longer be sent.
func (w *Worker) stopAtOnce() {
	w.table.drain()
	w.table.cancelAll(ErrShutdown)
	w.table.await(stopTime, func() bool { return w.table.counts.busy == 0 })
}

// link creates the link that keeps the worker connected.
func (w *Worker) link() *link {
	return &link{
		config:   w.config,
		service:  w.service,
		info:     w.config.info(w.handlers.kinds()),
		table:    w.table,
		deadline: &w.deadline,
		wake:     w.wake,
		leave:    w.leave,
		welcome:  w.welcome,
		drain:    w.onDrain,
	}
}

// welcome is called each time the servers open or resume the worker's session.
func (w *Worker) welcome(session uint64) {
	w.session.Store(session)
	w.readyOnce.Do(func() { close(w.ready) })
	select {
	case w.welcomed <- struct{}{}:
	default:
	}
}

// work is the loop of a handler goroutine. It runs one task at a time until the lease table is
// closed.
func (w *Worker) work(base context.Context, handlers handlers) {
	goroutine := journal.CurrentGoroutine()

	var current *lease
	defer func() {
		// If neither return below was reached, a handler has called runtime.Goexit. Start a
		// replacement.
		if current != nil && !current.stuck {
			w.pool.Go(func() { w.work(base, handlers) })
		}
	}()

	for {
		ctx, cancel := context.WithCancelCause(base)
		current = w.table.take(cancel)
		if current == nil {
			cancel(nil)
			return
		}

		current.goroutine = goroutine
		w.attempt(ctx, cancel, handlers.of(current.task.Kind), current)

		// A stuck handler has lost its slot. The field needs no lock here, because it no longer
		// changes once the attempt has ended.
		if current.stuck {
			return
		}
	}
}

// attempt runs a task and records its outcome.
func (w *Worker) attempt(
	ctx context.Context, cancel context.CancelCauseFunc, handler HandlerFunc, l *lease,
) {
	l.awaitConfirmation(ctx)

	begin := time.Now()
	outcome := Outcome{Kind: Failed, Err: errExited} // the outcome if the handler does not return
	defer func() {
		cancel(nil)
		w.table.finish(l, outcome, time.Since(begin))
	}()

	w.checkLeases() // the machine may have been suspended since the task arrived
	if ctx.Err() != nil {
		outcome = Outcome{Kind: Released}
		return
	}

	if l.task.Timeout > 0 {
		var stop func()
		ctx, stop = w.enforceTimeout(ctx, l)
		defer stop()
	}
	detachOutput := w.attachOutput(l)
	defer detachOutput()

	l.ran.Store(true)
	handlerCtx := w.handlerContext(ctx, cancel, l)
	outcome = try(handlerCtx, handler, &l.task).detached()
	if outcome.Kind == Completed || outcome.Kind == FailedForGood {
		l.journal.Uncache()
	}
	l.shortResult = l.task.shortResult
}

func sortedKeys(m map[string]int) []string { return slices.Sorted(maps.Keys(m)) }

// Stats holds a Worker's counters since it was created.
type Stats struct {
	// Completed, Failed and Snoozed count the attempts with those outcomes.
	Completed uint64
	Failed    uint64
	Snoozed   uint64
	// Suspended counts attempts that ended to wait for a sleep, signal or child.
	Suspended uint64
	// Released counts tasks that were released without counting an attempt.
	Released uint64
	// Refused counts outcomes that were rejected because the lease was already lost.
	Refused uint64
	// Lost counts leases that were revoked while the task was running or prefetched, or
	// abandoned because the servers did not respond.
	Lost uint64
	// Connects counts the streams opened.
	Connects uint64

	// Running is the current number of running tasks.
	Running int
	// Waiting is the current number of prefetched tasks.
	Waiting int
	// Unacknowledged is the number of finished tasks whose outcome is not yet known to be durable.
	Unacknowledged int
	// Stuck is the number of handlers that are ignoring their timeout. They do not count as
	// Running.
	Stuck int
	// Paused reports whether a handler has paused leasing with RawTask.PauseWorker.
	Paused bool
}

// Stats returns the current counters.
func (w *Worker) Stats() Stats { return w.table.snapshot() }

// snapshot returns the counters, with the current numbers of tasks.
func (lt *leaseTable) snapshot() Stats {
	lt.mu.Lock()
	defer lt.mu.Unlock()

	stats := lt.stats
	stats.Paused = lt.pause.reason != ""
	stats.Running = lt.counts.busy
	stats.Waiting = lt.queue.len()

	// Every lease that is neither running nor prefetched waits for an acknowledgement.
	runningWithLease := lt.counts.busy - lt.counts.stray
	stats.Unacknowledged = max(0, len(lt.leases)-runningWithLease-stats.Waiting)
	return stats
}

// connected counts an opened stream.
func (lt *leaseTable) connected() {
	lt.mu.Lock()
	defer lt.mu.Unlock()
	lt.stats.Connects++
}
