package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The limits of one request. The servers accept 10,000 tasks or 4 MiB, but smaller requests let several be in flight at the same
// time.
const (
	maxBatchTasks = 2_000
	maxBatchBytes = 1 << 20
	// A batch of this size is sent even while others are in flight.
	largeBatchTasks = 256
	largeBatchBytes = 128 << 10
	// maxTaskBytes is the size limit of one task, which must fit in a request.
	maxTaskBytes = 4<<20 - 64<<10
)

// batch holds the tasks of one request, from one call or from several concurrent calls.
type batch struct {
	name  string    // the caller's request ID, if any; the batch then belongs to that call alone
	began time.Time // when the first task was added
	// Guarded by the producer's mutex. The tasks do not change while inFlight is set.
	tasks    []encoded
	calls    []int // the index of the first task of each call but the first
	bytes    int
	inFlight bool // a request with its tasks may have been sent
	tried    bool // a request may have reached a server, so inFlight stays set

	until time.Time // when the sender gives up; zero before the first failure

	// Written by the sender before it closes done.
	done     chan struct{}
	receipts []Receipt // one for each task, in order
}

func newBatch(name string) *batch {
	return &batch{name: name, began: time.Now(), done: make(chan struct{})}
}

// hasSpace reports whether a task of the given size can join the batch.
func (b *batch) hasSpace(size int) bool {
	return b.name == "" && len(b.tasks) < maxBatchTasks && b.bytes+size <= maxBatchBytes // a larger task gets its own batch
}

// large reports whether the batch is sent even while others are in flight.
func (b *batch) large() bool {
	return b.name != "" || len(b.tasks) >= largeBatchTasks || b.bytes >= largeBatchBytes
}

func (b *batch) add(t encoded, size int) int {
	b.tasks = append(b.tasks, t)
	b.bytes += size
	return len(b.tasks) - 1
}

// middleCall returns the index at which tasks[from:to] can be halved without dividing a call. It reports false if they are from one call.
func (b *batch) middleCall(from, to int) (int, bool) {
	first, _ := slices.BinarySearch(b.calls, from+1)
	end, _ := slices.BinarySearch(b.calls, to)
	if first == end {
		return 0, false
	}
	return b.calls[(first+end)/2], true
}

// waiting returns the tasks whose callers still wait.
func waiting(tasks []encoded) []encoded {
	gone := func(t encoded) bool { return t == nil }
	if !slices.ContainsFunc(tasks, gone) {
		return tasks
	}
	return slices.DeleteFunc(slices.Clone(tasks), gone)
}

// deliver sends b.tasks[from:to], with retries, and fills in their receipts. A request that is too large for a proxy or contains a
// malformed task is rejected as a whole, so its halves are then sent separately. So are those of a denied request, but only down to single
// calls. name is the request's ID, if it has one.
func (p *producer) deliver(b *batch, name string, from, to int) {
	tasks, receipts := b.tasks[from:to], b.receipts[from:to]
	results, err := p.deliverWhole(b, name, tasks)
	if err == nil {
		for i, t := range tasks {
			if t != nil {
				receipts[i] = receiptOf(results[0])
				results = results[1:]
			}
		}
		return
	}
	middle, split := (from+to)/2, false
	switch {
	case errors.Is(err, ErrUnknownOutcome):
	case errors.Is(err, ErrInvalid):
		split = len(tasks) > 1
	case b.tried && fromError(err).Reason == reasonDenied: // not an invalid token, nor one that may not open a session
		middle, split = b.middleCall(from, to)
	}
	if !split {
		fill(receipts, inOptions(err))
		return
	}
	p.deliver(b, derivedID(name, "<"), from, middle)
	p.deliver(b, derivedID(name, ">"), middle, to)
}

// fill sets the same error in all receipts.
func fill(receipts []Receipt, err error) {
	for i := range receipts {
		receipts[i].Err = err
	}
}

func receiptOf(r *rowlockv1.EnqueueResult) Receipt {
	if err := fromPart(r.GetError(), r.GetTaskId()); err != nil {
		return Receipt{Err: inOptions(err)}
	}
	return Receipt{ID: r.GetTaskId(), Existing: r.GetExisting()}
}

// deliverWhole sends tasks in one request, with retries. It returns a result for each task whose caller still waits.
func (p *producer) deliverWhole(b *batch, name string, tasks []encoded) ([]*rowlockv1.EnqueueResult, error) {
	if name == "" && p.config.OneShot {
		name = rand.Text()
	}
	d := delivery{
		producer: p, batch: b, tasks: tasks, retry: retrier{bound: p.config.RetryFor}, outcome: outcomeTracker{named: true},
		request: &rowlockv1.EnqueueRequest{RequestId: name},
	}
	defer d.end()
	for {
		resp, e := d.attempt()
		if e == nil {
			if got, want := len(resp.GetResults()), len(d.sent); got != want {
				return nil, unknown(fmt.Errorf("%d results for %d tasks", got, want))
			}
			return resp.GetResults(), nil
		}
		if again, err := d.shouldRetry(e); !again {
			return nil, err
		}
	}
}

// delivery is one request in flight.
type delivery struct {
	producer *producer
	batch    *batch
	tasks    []encoded // all or some of the batch's tasks
	sent     []encoded // the tasks in the request
	size     int       // the total size of sent, in bytes
	request  *rowlockv1.EnqueueRequest
	session  *session // nil if the request has an ID, or no session yet
	sessions int      // the number of sessions that the servers have forgotten
	retry    retrier
	outcome  outcomeTracker
}

// maxForgotten is how often one request opens a new session after the servers have forgotten the previous one.
const maxForgotten = 5

// attempt sends the request once. The first attempt assigns its sequence, which retries keep.
func (d *delivery) attempt() (*rowlockv1.EnqueueResponse, *Error) {
	p := d.producer
	begin := time.Now()
	limit, e := p.limit(d.batch, begin)
	if e != nil {
		return nil, e
	}
	ep, e := d.prepare(begin.Add(limit))
	if e != nil {
		d.recordAttempt(begin, false, e)
		return nil, e
	}
	if d.session != nil {
		d.request.AckedBelow = d.session.ackedBelow()
	}
	if !d.freezeTasks() {
		return &rowlockv1.EnqueueResponse{}, nil
	}
	var resp *rowlockv1.EnqueueResponse
	e = errConnEnded
	if c := p.conns.take(ep, d.size); c != nil {
		resp, e = c.roundTrip(d.request, begin.Add(limit))
		p.conns.put(c, e)
	}
	maybeSent := e != errConnEnded
	if e == errConnEnded || e == errConnBroken { // the request is idempotent, and gRPC shows whether more than that connection is at fault
		d.outcome.record(ep, maybeSent, e)
		var sent bool
		resp, sent, e = d.sendUnary(ep, begin.Add(limit))
		maybeSent = maybeSent || sent
	}
	d.outcome.record(ep, maybeSent, e)
	d.recordAttempt(begin, maybeSent, e)
	return resp, e
}

// sendUnary sends the request with gRPC, and reports whether it may have been sent.
func (d *delivery) sendUnary(ep *endpoint, deadline time.Time) (_ *rowlockv1.EnqueueResponse, sent bool, _ *Error) {
	p := d.producer
	ctx, cancel := context.WithDeadlineCause(p.ctx, deadline, ErrUnavailable)
	defer cancel()
	var resp rowlockv1.EnqueueResponse
	sent, e := p.pool.once(ctx, ep, rowlockv1.TaskService_Enqueue_FullMethodName, d.request, &resp)
	if e == nil {
		p.conns.consider(ep, d.size)
	}
	return &resp, sent, e
}

// prepare opens a session if the request needs one, and waits for the connection. Until then, callers can still withdraw their tasks.
func (d *delivery) prepare(deadline time.Time) (*endpoint, *Error) {
	p := d.producer
	needsSession := d.request.GetRequestId() == "" && d.session == nil
	if needsSession {
		d.join(p.sessions.peek())
		needsSession = d.session == nil
	}
	if ep := p.pool.current.Load(); !needsSession && ep.conn.GetState() == connectivity.Ready {
		return ep, nil
	}
	ctx, cancel := context.WithDeadlineCause(p.ctx, deadline, ErrUnavailable)
	defer cancel()
	if needsSession {
		s, e := p.sessions.get(ctx)
		if e != nil {
			return nil, e
		}
		d.join(s)
	}
	ep := p.pool.current.Load()
	ep.connect(ctx)
	return ep, nil
}

// join assigns the request a sequence of the session, unless that is nil.
func (d *delivery) join(s *session) {
	if s != nil {
		d.session = s
		d.request.ProducerId, d.request.Sequence = s.id, s.begin()
	}
}

// freezeTasks fills the request with the tasks whose callers are still waiting. Those tasks can then no longer be withdrawn. It returns
// false if there are none.
func (d *delivery) freezeTasks() bool {
	if d.outcome.tried { // a retry must be identical
		return true
	}
	d.producer.mu.Lock()
	d.sent = waiting(d.tasks)
	d.batch.inFlight = d.batch.inFlight || len(d.sent) > 0
	d.producer.mu.Unlock()
	d.size = put(d.request, d.sent, len(d.producer.config.DialOptions) > 0)
	return len(d.sent) > 0
}

// recordAttempt records the result of an attempt. If no request can have been sent, callers may withdraw their tasks again.
func (d *delivery) recordAttempt(begin time.Time, maybeSent bool, e *Error) {
	p := d.producer
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outage == nil {
		p.since, p.failed = begin, 0
	}
	if p.outage, p.failed = e, p.failed+1; e != nil && !e.retryable() {
		p.outage = nil
	}
	d.batch.tried = d.batch.tried || maybeSent
	d.batch.inFlight = d.batch.tried
}

// shouldRetry decides whether to retry after an error, and waits for the backoff. If it does not retry, it returns the error for the
// callers.
func (d *delivery) shouldRetry(e *Error) (again bool, err error) {
	forgotten := e.Reason == reasonUnknownProducer || e.Reason == reasonRestored && d.session != nil // a restore ends the session
	if forgotten {
		d.producer.sessions.forget(d.session)
	}
	switch {
	case forgotten && !d.outcome.tried && d.session != nil && d.sessions < maxForgotten:
		d.end() // it was never applied, so it can be retried under a new session
		d.session = nil
		d.sessions++
		return true, nil
	case forgotten || e.Reason == reasonSequenceForgotten:
		return false, unknown(e)
	}
	until, failed := d.producer.retryDeadline(d.batch)
	d.retry.until, d.retry.attempt = until, max(d.retry.attempt, failed-1)
	if err = d.retry.wait(d.producer.ctx, e); err == nil {
		return true, nil
	}
	if d.producer.ctx.Err() != nil {
		err = ErrClosed
	}
	return false, d.outcome.wrap(err)
}

// end releases the sequence.
func (d *delivery) end() {
	if d.session != nil {
		d.session.end(d.request.Sequence)
	}
}
