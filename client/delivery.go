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

// The producer collects the tasks of concurrent calls into batches. This file sends one batch, and
// retries until each task has a receipt.
//
// A request must be applied at most once, however often it is sent. It therefore carries either a
// request ID, or the ID of a producer session and a sequence number in that session. If the
// servers have forgotten the session of a request that may have been applied, its callers get
// ErrUnknownOutcome.

// The limits of one request.
const (
	// maxBatchTasks and maxBatchBytes are a fifth of the 10,000 tasks and a quarter of the 4
	// MiB that the servers accept. Smaller requests let several be in flight at the same time.
	maxBatchTasks = 2_000
	maxBatchBytes = 1 << 20

	// A batch that is about an eighth full is sent even while others are in flight. A smaller one
	// usually waits and grows, because small requests only delay each other (ADR 6).
	largeBatchTasks = 256
	largeBatchBytes = 128 << 10

	// maxTaskBytes is the size limit of one task: a request of 4 MiB, less room for its other
	// fields.
	maxTaskBytes = 4<<20 - 64<<10
)

// batch holds the tasks of one request, from one call or from several concurrent calls. A
// caller that stops waiting withdraws its task by setting it to nil, which keeps the other
// indexes valid.
//
// Invariant: tasks does not change while inFlight is set, and tried implies inFlight. A task
// that a server may have seen is therefore never withdrawn.
type batch struct {
	name  string    // the caller's request ID, if any; the batch then belongs to that call alone
	began time.Time // when the first task was added

	// Guarded by producer.mu.
	tasks    []encoded
	calls    []int     // the index of the first task of each call but the first
	bytes    int       // the total size of the tasks that were added
	inFlight bool      // a request with its tasks may have been sent
	tried    bool      // a request may have reached a server
	until    time.Time // when the sender gives up; zero before the first failure

	// Written by the sender before it closes done.
	done     chan struct{}
	receipts []Receipt // one for each task, in order
}

func newBatch(name string) *batch {
	return &batch{name: name, began: time.Now(), done: make(chan struct{})}
}

// hasSpace reports whether a task of the given size can join the batch. A task above
// maxBatchBytes gets a batch of its own.
func (b *batch) hasSpace(size int) bool {
	return b.name == "" && len(b.tasks) < maxBatchTasks && b.bytes+size <= maxBatchBytes
}

// large reports whether the batch is sent even while others are in flight.
func (b *batch) large() bool {
	return b.name != "" || len(b.tasks) >= largeBatchTasks || b.bytes >= largeBatchBytes
}

// add appends a task and returns its index.
func (b *batch) add(t encoded, size int) int {
	b.tasks = append(b.tasks, t)
	b.bytes += size
	return len(b.tasks) - 1
}

// middleCall returns the index at which tasks[from:to] can be halved without dividing a call.
// It reports false if they are from one call.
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

// deliver sends b.tasks[from:to], with retries, and fills in their receipts. name is the
// request's ID, if it has one.
//
// If the request is rejected as a whole because of some of its tasks, deliver sends its halves
// separately, so that one caller's mistake does not fail the others.
func (p *producer) deliver(b *batch, name string, from, to int) {
	tasks := b.tasks[from:to]
	receipts := b.receipts[from:to]

	results, err := p.deliverWhole(b, name, tasks)
	if err == nil {
		for i, t := range tasks {
			if t != nil { // a withdrawn task has no result
				receipts[i] = receiptOf(results[0])
				results = results[1:]
			}
		}
		return
	}

	middle, ok := b.splitPoint(from, to, err)
	if !ok {
		fill(receipts, inOptions(err))
		return
	}
	p.deliver(b, derivedID(name, "<"), from, middle)
	p.deliver(b, derivedID(name, ">"), middle, to)
}

// splitPoint returns the index at which to halve tasks[from:to] after their request has failed
// with err. It reports false if they must not be sent again.
func (b *batch) splitPoint(from, to int, err error) (middle int, ok bool) {
	switch {
	case errors.Is(err, ErrUnknownOutcome):
		// The request may have been applied, so its halves could enqueue the tasks twice.
		return 0, false
	case errors.Is(err, ErrInvalid):
		// The request is too large for a proxy, or contains a malformed task.
		return (from + to) / 2, to-from > 1
	case b.tried && fromError(err).Reason == reasonDenied:
		// The token is valid and may open a session, so a task was denied. That fails the
		// task's whole call, but no other.
		return b.middleCall(from, to)
	}
	return 0, false
}

// fill sets the same error in all receipts.
func fill(receipts []Receipt, err error) {
	for i := range receipts {
		receipts[i].Err = err
	}
}

// receiptOf converts the server's result for one task.
func receiptOf(r *rowlockv1.EnqueueResult) Receipt {
	if err := fromPart(r.GetError(), r.GetTaskId()); err != nil {
		return Receipt{Err: inOptions(err)}
	}
	return Receipt{ID: r.GetTaskId(), Existing: r.GetExisting()}
}

// deliverWhole sends tasks in one request, with retries. It returns a result for each task
// whose caller still waits.
func (p *producer) deliverWhole(
	b *batch, name string, tasks []encoded,
) ([]*rowlockv1.EnqueueResult, error) {
	if name == "" && p.config.OneShot {
		name = rand.Text() // a request ID makes retries safe without a session
	}
	d := delivery{
		producer: p,
		batch:    b,
		tasks:    tasks,
		request:  &rowlockv1.EnqueueRequest{RequestId: name},
		retry:    retrier{bound: p.config.RetryFor},
		outcome:  outcomeTracker{named: true},
	}
	defer d.end()

	for {
		resp, failure := d.attempt()
		if failure == nil {
			results := resp.GetResults()
			if len(results) != len(d.sent) {
				err := fmt.Errorf("%d results for %d tasks", len(results), len(d.sent))
				return nil, unknown(err)
			}
			return results, nil
		}

		again, err := d.shouldRetry(failure)
		if !again {
			return nil, err
		}
	}
}

// delivery is one request and its retries. It belongs to one sender goroutine.
//
// Invariant: once the request may have been applied (outcome.tried), its tasks, session and
// sequence do not change, so the servers recognize every retry.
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

// maxForgotten is how often one request opens a new session after the servers have forgotten
// the previous one. These retries have no backoff, so they need a bound of their own.
const maxForgotten = 5

// attempt sends the request once. The first attempt assigns its sequence, which retries keep.
func (d *delivery) attempt() (*rowlockv1.EnqueueResponse, *Error) {
	begin := time.Now()
	timeout, failure := d.producer.limit(d.batch, begin)
	if failure != nil {
		return nil, failure
	}
	deadline := begin.Add(timeout)

	server, failure := d.prepare(deadline)
	if failure != nil {
		d.recordAttempt(begin, false /* maybeSent */, failure)
		return nil, failure
	}
	if d.session != nil {
		d.request.AckedBelow = d.session.ackedBelow()
	}
	hasTasks := d.freezeTasks()
	if !hasTasks {
		return &rowlockv1.EnqueueResponse{}, nil
	}

	resp, maybeSent, failure := d.send(server, deadline)
	d.outcome.record(server, maybeSent, failure)
	d.recordAttempt(begin, maybeSent, failure)
	return resp, failure
}

// send sends the request on the enqueue connection, or with gRPC if that connection is
// unavailable or fails.
func (d *delivery) send(
	server *endpoint, deadline time.Time,
) (resp *rowlockv1.EnqueueResponse, maybeSent bool, failure *Error) {
	failure = errConnEnded // having no connection is like having one that has ended
	conn := d.producer.conns.take(server, d.size)
	if conn != nil {
		resp, failure = conn.roundTrip(d.request, deadline)
		d.producer.conns.put(conn, failure)
	}
	if failure != errConnEnded && failure != errConnBroken {
		return resp, true, failure
	}

	// The request is idempotent, and gRPC shows whether more than that connection is at fault.
	sentOnConn := failure == errConnBroken
	d.outcome.record(server, sentOnConn, failure)
	resp, sentUnary, failure := d.sendUnary(server, deadline)
	return resp, sentOnConn || sentUnary, failure
}

// sendUnary sends the request with gRPC.
func (d *delivery) sendUnary(
	server *endpoint, deadline time.Time,
) (resp *rowlockv1.EnqueueResponse, maybeSent bool, failure *Error) {
	ctx, cancel := context.WithDeadlineCause(d.producer.ctx, deadline, ErrUnavailable)
	defer cancel()

	const method = rowlockv1.TaskService_Enqueue_FullMethodName
	resp = &rowlockv1.EnqueueResponse{}
	maybeSent, failure = d.producer.pool.once(ctx, server, method, d.request, resp)
	if failure == nil {
		d.producer.conns.consider(server, d.size)
	}
	return resp, maybeSent, failure
}

// prepare opens a session if the request needs one, and waits for the connection. Until then,
// callers can still withdraw their tasks.
func (d *delivery) prepare(deadline time.Time) (*endpoint, *Error) {
	producer := d.producer
	needsSession := d.request.GetRequestId() == "" && d.session == nil
	if needsSession {
		d.join(producer.sessions.peek())
		needsSession = d.session == nil
	}

	// Usually there is nothing to wait for, which saves a context and its timer.
	server := producer.pool.current.Load()
	if !needsSession && server.conn.GetState() == connectivity.Ready {
		return server, nil
	}

	ctx, cancel := context.WithDeadlineCause(producer.ctx, deadline, ErrUnavailable)
	defer cancel()
	if needsSession {
		session, failure := producer.sessions.get(ctx)
		if failure != nil {
			return nil, failure
		}
		d.join(session)
	}
	server = producer.pool.current.Load() // it may have changed in the meantime
	server.connect(ctx)
	return server, nil
}

// join assigns the request a sequence of the session, unless that is nil.
func (d *delivery) join(s *session) {
	if s == nil {
		return
	}
	d.session = s
	d.request.ProducerId = s.id
	d.request.Sequence = s.begin()
}

// freezeTasks fills the request with the tasks whose callers are still waiting. Those tasks can
// then no longer be withdrawn. It returns false if there are none.
func (d *delivery) freezeTasks() bool {
	if d.outcome.tried { // a retry must be identical
		return true
	}

	d.producer.mu.Lock()
	d.sent = waiting(d.tasks)
	if len(d.sent) > 0 {
		d.batch.inFlight = true
	}
	d.producer.mu.Unlock()

	mayBeIntercepted := len(d.producer.config.DialOptions) > 0
	d.size = put(d.request, d.sent, mayBeIntercepted)
	return len(d.sent) > 0
}

// recordAttempt records the result of an attempt. If no request can have been sent, callers may
// withdraw their tasks again.
func (d *delivery) recordAttempt(begin time.Time, maybeSent bool, failure *Error) {
	producer := d.producer
	producer.mu.Lock()
	defer producer.mu.Unlock()

	// An outage is a run of retryable failures. Any other result ends it.
	if producer.outage == nil {
		producer.since = begin
		producer.failed = 0
	}
	producer.failed++
	if failure != nil && failure.retryable() {
		producer.outage = failure
	} else {
		producer.outage = nil
	}

	if maybeSent {
		d.batch.tried = true
	}
	d.batch.inFlight = d.batch.tried
}

// shouldRetry decides whether to retry after an error, and waits for the backoff. If it does
// not retry, it returns the error for the callers.
func (d *delivery) shouldRetry(failure *Error) (again bool, err error) {
	endedByRestore := failure.Reason == reasonRestored && d.session != nil
	if failure.Reason == reasonUnknownProducer || endedByRestore {
		d.producer.sessions.forget(d.session)
		if d.outcome.tried || d.session == nil || d.sessions >= maxForgotten {
			return false, unknown(failure)
		}
		// The request was never applied, so it can be retried under a new session.
		d.end()
		d.session = nil
		d.sessions++
		return true, nil
	}
	if failure.Reason == reasonSequenceForgotten {
		return false, unknown(failure)
	}

	// The backoff continues from the producer's earlier requests in the same outage.
	until, failures := d.producer.retryDeadline(d.batch)
	d.retry.until = until
	d.retry.attempt = max(d.retry.attempt, failures-1)
	err = d.retry.wait(d.producer.ctx, failure)
	if err == nil {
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
