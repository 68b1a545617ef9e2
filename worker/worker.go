package worker

import (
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
	config       Config
	service      rowlockv1.WorkerServiceClient
	handlers     handlers
	middleware   []Middleware
	coder        coder
	journals     *journal.Remote
	outputSender *outputSender // nil: handlers write to nobody

	ran      atomic.Bool
	ledger   *ledger
	heart    heart
	wake     chan struct{} // there is something to send
	welcomed chan struct{} // the session's time to live has changed
	ready    chan struct{} // closed with the first session
	greeted  sync.Once     // for ready
	leave    chan struct{} // closed to say goodbye
	drained  chan struct{} // closed when an operator drains the worker
	told     sync.Once     // for drained
	done     chan string   // says why the worker ends by itself; has room for each reason
	session  atomic.Uint64
	pool     sync.WaitGroup
}

// New returns a Worker. Register handlers, then call Run.
func New(c *client.Client, config Config) (*Worker, error) {
	config, err := config.withDefaults()
	if err != nil {
		return nil, err
	}
	w := &Worker{
		config:   config,
		service:  rowlockv1.NewWorkerServiceClient(c.Conn()),
		handlers: make(handlers),
		coder:    coder{c.Codec(), config.RefusePlain},
		journals: journal.NewRemote(c.Conn()),
		wake:     make(chan struct{}, 1),
		welcomed: make(chan struct{}, 1),
		ready:    make(chan struct{}),
		leave:    make(chan struct{}),
		drained:  make(chan struct{}),
		done:     make(chan string, 2),
	}
	w.outputSender = newOutputSender(config, rowlockv1.NewOutputServiceClient(c.Conn()))
	w.ledger = newLedger(config, w.wake)
	w.ledger.enough = func() { w.done <- "it has reached its task limit" }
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

// Run leases and runs tasks until ctx is done, then shuts down gracefully. It stops leasing, releases prefetched tasks, and lets running
// handlers continue for the grace period. It then cancels them with ErrShutdown and releases their tasks without counting attempts. It
// returns nil once every outcome is durable.
//
// Run returns an error immediately if the servers refuse the Worker. It can be called only once.
//
// With Config.UntilEmpty or Config.MaxTasks, Run also returns when the condition is met and all started tasks are done.
//
// If an operator drains the Worker, Run shuts down in the same way, but lets running handlers continue until ctx is done, and returns
// ErrDrained. If too many handlers ignore their timeout, Run stops and returns ErrStuck.
func (w *Worker) Run(ctx context.Context) error {
	if err := w.handlers.check(); err != nil {
		return err
	}
	if w.ran.Swap(true) {
		return errors.New("worker: Run was already called")
	}
	base := context.WithoutCancel(ctx)
	handlers := w.handlers.wrap(w.middleware).wrap([]Middleware{w.coder.wrap})
	stopping, stopFor := context.WithCancelCause(ctx)
	stop := func() { stopFor(nil) }
	defer stop()
	w.ledger.overrun = func() { stopFor(ErrStuck) }
	w.ledger.replace = func() { w.pool.Go(func() { w.work(base, handlers) }) }
	for range w.config.Concurrency {
		w.ledger.replace()
	}
	linked, unlink := context.WithCancel(base)
	var background sync.WaitGroup
	background.Go(func() { w.pulse(linked) })
	if w.outputSender != nil {
		background.Go(func() { w.outputSender.run(linked) })
	}
	refused := make(chan error, 1)
	background.Go(func() {
		refused <- w.link().run(linked)
		w.ledger.cut()
	})

	background.Go(func() { w.finishWhenDrained(stopping, stop) })
	if w.config.UntilEmpty {
		background.Go(func() { w.finishWhenEmpty(stopping) })
	}

	var err error
	select {
	case <-stopping.Done():
		err = w.drain()
		close(w.leave)
		if !w.isReady() {
			unlink() // there is nobody to say goodbye to
		}
		select {
		case end := <-refused:
			err = errors.Join(err, end)
		case <-time.After(w.config.patient(leaveTime)):
		}
	case err = <-refused:
		w.ledger.drain()
		w.ledger.cancelAll(ErrShutdown)
		w.ledger.await(w.config.patient(stopTime), func() bool { return w.ledger.crew.busy == 0 })
	}
	stop()
	unlink()
	background.Wait()
	if w.ledger.close() {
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

// link makes what keeps the worker connected.
func (w *Worker) link() *link {
	return &link{
		config:  w.config,
		service: w.service,
		info:    w.config.info(w.handlers.kinds()),
		ledger:  w.ledger,
		heart:   &w.heart,
		wake:    w.wake,
		leave:   w.leave,
		welcome: w.welcome,
		drain:   w.dismiss,
	}
}

// welcome is called after the servers have welcomed the worker, each time.
func (w *Worker) welcome(session uint64) {
	w.session.Store(session)
	w.greeted.Do(func() { close(w.ready) })
	select {
	case w.welcomed <- struct{}{}:
	default:
	}
}

// work is a handler goroutine: it runs one task after the other until the ledger is closed.
func (w *Worker) work(base context.Context, handlers handlers) {
	var l *lease
	defer func() {
		if l != nil && !l.stuck { // a handler ended the goroutine
			w.pool.Go(func() { w.work(base, handlers) })
		}
	}()
	for l == nil || !l.stuck { // stuck no longer changes once the attempt has ended
		ctx, cancel := context.WithCancelCause(base)
		if l = w.ledger.take(cancel); l == nil {
			cancel(nil)
			return
		}
		w.attempt(ctx, cancel, handlers.of(l.task.Kind), l)
	}
}

// attempt runs a task.
func (w *Worker) attempt(ctx context.Context, cancel context.CancelCauseFunc, handler HandlerFunc, l *lease) {
	l.awaitConfirmation(ctx)
	begin := time.Now()
	outcome := Outcome{Kind: Failed, Err: errExited} // unless the handler returns
	defer func() {
		cancel(nil)
		w.ledger.finish(l, outcome, time.Since(begin))
	}()
	w.checkLeases() // the machine may have slept since the task came
	if ctx.Err() != nil {
		outcome = Outcome{Kind: Released}
		return
	}
	if l.task.Timeout > 0 {
		defer w.enforceTimeout(l, cancel)()
	}
	defer w.logged(l)()
	outcome = try(w.handlerContext(ctx, cancel, l), handler, &l.task).settled()
	l.shortResult = l.task.shortResult
}

func sortedKeys(m map[string]int) []string { return slices.Sorted(maps.Keys(m)) }

// Stats holds a Worker's counters since it was created.
type Stats struct {
	Completed uint64
	Failed    uint64
	Snoozed   uint64
	// Suspended counts attempts that ended to wait for a sleep, signal or child.
	Suspended uint64
	// Released counts tasks that were released without counting an attempt.
	Released uint64
	// Refused counts outcomes that were rejected because the lease was already lost.
	Refused uint64
	// Lost counts leases that were revoked while the task was running or prefetched, or abandoned because the servers did not respond.
	Lost uint64
	// Connects counts the streams opened.
	Connects uint64
	// Running and Waiting are the current numbers of running and prefetched tasks. Unacknowledged is the number of finished tasks whose
	// outcome is not yet known to be durable.
	Running, Waiting, Unacknowledged int
	// Stuck is the number of handlers that are ignoring their timeout. They do not count as Running.
	Stuck int
}

// Stats returns the current counters.
func (w *Worker) Stats() Stats { return w.ledger.snapshot() }

func (g *ledger) snapshot() Stats {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.stats
	s.Running, s.Waiting = g.crew.busy, g.queue.len()
	s.Unacknowledged = max(0, len(g.leases)-(g.crew.busy-g.crew.stray)-g.queue.len())
	return s
}

// connected counts a stream that was opened.
func (g *ledger) connected() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stats.Connects++
}
