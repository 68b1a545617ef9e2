package client

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"
)

// minAttemptTimeout is the time that a healthy server gets to respond, however small RetryFor is.
const minAttemptTimeout = time.Second

// Small requests overlap when the last slowRequests each took slowRequest or longer. The time is
// then spent on the network, and there is little to gain from batching.
const slowRequest, slowRequests = 4 * time.Millisecond, 4

// producer sends tasks in batches. While one is in flight, new calls fill the next, which is sent
// when the response arrives, or at once if it is large. The servers commit concurrent requests with
// one fsync, so small parallel requests would only wait for each other.
type producer struct {
	config   Config
	pool     *pool
	sessions sessions
	conns    *enqueueConns
	ctx      context.Context // the context of the senders
	cancel   context.CancelFunc
	senders  sync.WaitGroup

	mu          sync.Mutex // guards the fields below, and the batches
	queue       []*batch   // oldest first; the last of each caller may still grow
	work        sync.Cond  // signals a ready batch, or closed
	idle        int        // waiting senders
	sending     int        // senders with a request in flight
	slow        int        // consecutive requests that took slowRequest or longer
	shared      bool       // the last request had tasks of several calls, or others waited for it
	outage      *Error     // the current retryable error, or nil
	outageStart time.Time  // when the first request of the current outage was sent
	failed      int        // consecutive failures
	started     bool
	closed      bool
}

func newProducer(config Config, pool *pool) *producer {
	p := &producer{config: config, pool: pool, sessions: sessions{name: config.Name, pool: pool}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.conns = newEnqueueConns(p.ctx, pool)
	p.work.L = &p.mu
	return p
}

// close fails the queued calls and waits for the senders.
func (p *producer) close() {
	p.mu.Lock()
	p.closed = true
	for _, b := range p.queue {
		b.receipts = make([]Receipt, len(b.tasks))
		failAll(b.receipts, ErrClosed)
		close(b.done)
	}
	p.queue = nil
	p.work.Broadcast()
	p.mu.Unlock()
	p.cancel()
	p.senders.Wait()
	p.conns.close()
}

// place is the position of a task in a batch.
type place struct {
	batch *batch
	index int
}

// add puts tasks into batches, and passes their places to the callback.
func (p *producer) add(by *caller, tasks []encoded, placed func(place)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrClosed
	}
	p.start()
	for i, t := range tasks {
		placed(p.addToOpenBatch(by, t, i == 0))
	}
	return nil
}

// addToOpenBatch puts a task into the last batch of the given caller, or a new one. mu must be held.
func (p *producer) addToOpenBatch(by *caller, t encoded, startsCall bool) place {
	before := p.ready()
	var last *batch
	for _, b := range slices.Backward(p.queue) {
		if b.caller.is(by) {
			last = b
			break
		}
	}
	if last == nil || !last.hasSpace(len(t)) || p.aged(last) {
		last = newBatch(by)
		p.queue = append(p.queue, last)
	}
	index := last.add(t, len(t))
	if startsCall && index > 0 {
		last.calls = append(last.calls, index)
	}
	if !before && p.idle > 0 && p.ready() {
		p.work.Signal()
	}
	return place{last, index}
}

// addNamed puts the tasks of a call with a request ID into separate batches, and passes their
// places to the callback.
func (p *producer) addNamed(ctx context.Context, by *caller, tasks []encoded, placed func(place)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrClosed
	}
	p.start()
	for part := 0; len(tasks) > 0; part++ {
		b := newBatch(by)
		for ; len(tasks) > 0; tasks = tasks[1:] {
			size := dividingSize(ctx, tasks[0])
			if len(b.tasks) > 0 && !b.hasSpace(size) {
				break
			}
			placed(place{b, b.add(tasks[0], size)})
		}
		b.name = requestPart(ctx, part)
		p.queue = append(p.queue, b)
		p.work.Signal()
	}
	return nil
}

// RetryFor bounds a call during an outage, including its time in the queue. It counts from the
// start of the call or of the outage, whichever is later.

// retryDeadline returns the deadline of a failed batch and the number of consecutive failures.
func (p *producer) retryDeadline(b *batch) (until time.Time, failed int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b.until.IsZero() {
		b.until = p.initialDeadline(b)
	}
	return b.until, p.failed
}

// initialDeadline returns the deadline of a batch that has not been tried. The caller holds mu.
func (p *producer) initialDeadline(b *batch) time.Time {
	from := b.began
	if p.outage != nil && p.outageStart.After(from) {
		from = p.outageStart
	}
	return from.Add(p.config.RetryFor)
}

// attemptTimeout returns the timeout of an attempt that starts now, or the outage's error if the
// batch has expired.
func (p *producer) attemptTimeout(b *batch, now time.Time) (time.Duration, *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.config.RetryFor < 0 || p.outage == nil {
		return p.firstLimit(), nil
	}
	until := b.until
	if until.IsZero() {
		until = p.initialDeadline(b)
		if until.Before(now) {
			return 0, p.outage
		}
	}
	return min(p.config.AttemptTimeout, max(until.Sub(now), p.config.RetryFor/10)), nil
}

// firstLimit returns the timeout of an attempt when there is no outage.
func (p *producer) firstLimit() time.Duration {
	if p.config.RetryFor < 0 {
		return p.config.AttemptTimeout
	}
	return min(p.config.AttemptTimeout, max(p.config.RetryFor, minAttemptTimeout))
}

// aged reports whether a batch has waited so long that new calls need a separate one, with a later
// deadline. The caller holds mu.
func (p *producer) aged(b *batch) bool {
	return p.outage != nil && p.config.RetryFor > 0 && time.Since(b.began) > p.config.RetryFor/10
}

// ready reports whether a batch should be sent now. The caller holds mu.
func (p *producer) ready() bool {
	switch len(p.queue) {
	case 0:
		return false
	case 1:
		return p.sending == 0 || p.queue[0].large() || (p.slow >= slowRequests && p.outage == nil)
	}
	return true // all but the last are full, or have other callers
}

// start starts the senders with the first task, so that a client that enqueues nothing has none.
// The caller holds mu.
func (p *producer) start() {
	if p.started {
		return
	}
	p.started = true
	for range p.config.InFlight {
		p.senders.Go(p.send)
	}
}

// withdraw removes a task whose caller has stopped waiting, and returns the error of any current
// outage. It reports false if the task may have been sent.
func (p *producer) withdraw(at place) (outage *Error, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.batch.inFlight {
		return nil, false
	}
	at.batch.tasks[at.index] = nil
	return p.outage, true
}

// send delivers batches until the producer is closed.
func (p *producer) send() {
	for {
		b := p.take()
		if b == nil {
			return
		}
		b.receipts = make([]Receipt, len(b.tasks))
		start := time.Now()
		p.deliver(b, b.name, 0, len(b.tasks))
		p.mu.Lock()
		p.finished(b, time.Since(start))
		p.mu.Unlock()
		close(b.done)
	}
}

// finished records that a batch is no longer in flight. The caller holds mu.
func (p *producer) finished(b *batch, took time.Duration) {
	p.sending--
	p.shared = len(b.calls) > 0 || len(p.queue) > 0
	p.slow++
	if took < slowRequest {
		p.slow = 0
	}
}

// take waits for a batch to send. It returns nil if the producer is closed.
func (p *producer) take() *batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	for yielded := false; ; {
		switch {
		case p.closed:
			return nil
		case !p.ready():
			p.idle++
			p.work.Wait()
			p.idle--
		case !yielded && p.shared:
			// The callers that the last response woke are about to call again: let them join this
			// batch. Yielding wakes another thread, which a lone caller would only pay for.
			yielded = true
			p.mu.Unlock()
			runtime.Gosched()
			p.mu.Lock()
		default:
			b := p.queue[0]
			p.queue[0] = nil
			p.queue = p.queue[1:]
			p.sending++
			if p.idle > 0 && p.ready() {
				p.work.Signal()
			}
			return b
		}
	}
}
