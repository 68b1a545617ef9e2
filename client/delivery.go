package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The producer (producer.go) collects the tasks of concurrent Enqueue calls into batches
// (producer_batch.go). This file sends one batch, and retries until each task has a Receipt. It
// has three layers, which all run on one of the producer's sender goroutines:
//
//   - deliver halves a request that was rejected because of some of its tasks.
//   - deliverWhole retries one request, and keeps the state of its retries in a delivery.
//   - delivery.attempt sends the request once.
//
// A response can be lost after its request was applied, so the servers must recognize a retry. A
// request therefore carries either a request ID, or the ID of a producer session (session.go) and
// a sequence number in that session. If the servers have forgotten the session of a request that
// may have been applied, a retry could enqueue its tasks twice. Its callers get ErrUnknownOutcome
// instead.
//
// A caller whose context is done can withdraw its task from the batch, as long as no request can
// have reached a server. The tasks are therefore put into the request as late as possible.

// deliver sends b.tasks[from:to], with retries, and fills in their receipts. id is the request
// ID, which is empty unless the caller has set one with WithRequestID.
//
// If the request is rejected as a whole because of some of its tasks, deliver sends its halves
// separately, so that one caller's mistake does not fail the others.
func (p *producer) deliver(b *batch, id string, from, to int) {
	tasks := b.tasks[from:to]
	receipts := b.receipts[from:to]

	results, err := p.deliverWhole(b, id, tasks)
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
		failAll(receipts, withOptionNames(err))
		return
	}

	// Each half needs its own ID. Deriving it lets a repeated call produce the same IDs.
	p.deliver(b, derivedID(id, "<"), from, middle)
	p.deliver(b, derivedID(id, ">"), middle, to)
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
	case b.maybeSent && fromError(err).Reason == reasonDenied:
		// The enqueue request was denied, rather than the opening of a session, so the cause
		// may be a single task. That must fail the task's whole call, but no other call.
		return b.middleCall(from, to)
	}
	return 0, false
}

// failAll sets the same error in all receipts.
func failAll(receipts []Receipt, err error) {
	for i := range receipts {
		receipts[i].Err = err
	}
}

// receiptOf converts the server's result for one task.
func receiptOf(r *rowlockv1.EnqueueResult) Receipt {
	if err := fromPart(r.GetError(), r.GetTaskId()); err != nil {
		return Receipt{Err: withOptionNames(err)}
	}
	return Receipt{ID: r.GetTaskId(), Existing: r.GetExisting()}
}

// deliverWhole sends tasks in one request, with retries. It returns a result for each task
// that was not withdrawn.
func (p *producer) deliverWhole(
	b *batch, id string, tasks []encoded,
) ([]*rowlockv1.EnqueueResult, error) {
	// A session belongs to the credentials that have opened it, which are the client's own.
	if id == "" && (p.config.OneShot || b.caller != nil) {
		id = rand.Text() // a request ID makes retries safe without a session
	}
	d := delivery{
		producer: p,
		batch:    b,
		tasks:    tasks,
		request:  &rowlockv1.EnqueueRequest{RequestId: id},
		retry:    retrier{bound: p.config.RetryFor},
		outcome:  outcomeTracker{named: true}, // it has an ID or a sequence number
	}
	defer d.releaseSequence()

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

		again, err := d.awaitRetry(failure)
		if !again {
			return nil, err
		}
	}
}

// delivery is one request and its retries. It belongs to one sender goroutine.
//
// Invariant: once the request may have been applied (outcome.maybeApplied), its tasks, session
// and sequence do not change, so the servers recognize every retry.
type delivery struct {
	producer *producer
	batch    *batch
	tasks    []encoded // all or some of the batch's tasks

	request *rowlockv1.EnqueueRequest // reused by every attempt
	sent    []encoded                 // the tasks in the request: those that were not withdrawn
	size    int                       // the total size of sent, in bytes
	session *session                  // nil if the request has an ID, or no session yet

	retry        retrier        // the backoff and the deadline of the retries
	outcome      outcomeTracker // whether any attempt may have been applied
	sessionsLost int            // the number of sessions that the servers have forgotten
}

// maxSessionsLost limits how many times one request opens a new session after the servers have
// forgotten the previous one. These retries have no backoff, so they need a bound of their own.
const maxSessionsLost = 5

// attempt sends the request once. The first attempt assigns its sequence, which retries keep.
func (d *delivery) attempt() (*rowlockv1.EnqueueResponse, *Error) {
	begin := time.Now()
	timeout, failure := d.producer.attemptTimeout(d.batch, begin)
	if failure != nil {
		return nil, failure // Config.RetryFor ran out while the batch was queued
	}
	deadline := begin.Add(timeout)

	server, failure := d.prepare(deadline)
	if failure != nil {
		d.recordAttempt(begin, false /* maybeSent */, failure)
		return nil, failure
	}
	if d.session != nil {
		// The servers keep responses for retries. Tell them which are no longer needed.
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

// send sends the request on the enqueue connection, a cheaper transport for small requests
// (enqueue_conns.go). It falls back to gRPC if that connection is unavailable or fails. maybeSent
// is false only if the request cannot have reached the server.
func (d *delivery) send(
	server *endpoint, deadline time.Time,
) (resp *rowlockv1.EnqueueResponse, maybeSent bool, failure *Error) {
	if d.batch.caller != nil { // an enqueue connection has the client's own credentials
		return d.sendUnary(server, deadline)
	}

	failure = errConnEnded // having no connection is like having one that has ended
	conn := d.producer.conns.take(server, d.size)
	if conn != nil {
		resp, failure = conn.roundTrip(d.request, deadline)
		d.producer.conns.put(conn, failure)
	}
	connFailed := failure == errConnEnded || failure == errConnBroken
	if !connFailed {
		return resp, true, failure
	}

	// The server may be healthy even though that connection failed, so use gRPC without a backoff.
	// A broken connection may have delivered the request, but the server recognizes the duplicate.
	sentOnConn := failure == errConnBroken
	d.outcome.record(server, sentOnConn, failure)
	resp, sentUnary, failure := d.sendUnary(server, deadline)
	return resp, sentOnConn || sentUnary, failure
}

// sendUnary sends the request with gRPC. Its results are those of send.
func (d *delivery) sendUnary(
	server *endpoint, deadline time.Time,
) (resp *rowlockv1.EnqueueResponse, maybeSent bool, failure *Error) {
	ctx, cancel := context.WithDeadlineCause(d.producer.ctx, deadline, ErrUnavailable)
	defer cancel()
	if by := d.batch.caller; by != nil {
		ctx = by.context(ctx)
	}

	const method = rowlockv1.TaskService_Enqueue_FullMethodName
	resp = &rowlockv1.EnqueueResponse{}
	maybeSent, failure = d.producer.pool.once(ctx, server, method, d.request, resp)
	if failure == nil {
		d.producer.conns.recordUnary(server, d.size)
	}
	return resp, maybeSent, failure
}

// prepare opens a session if the request needs one, waits for the gRPC connection, and returns the
// server to send to. It runs before freezeTasks, so that callers can withdraw during these waits.
func (d *delivery) prepare(deadline time.Time) (*endpoint, *Error) {
	producer := d.producer
	needsSession := d.request.GetRequestId() == "" && d.session == nil
	if needsSession {
		d.assignSequence(producer.sessions.peek())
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
		d.assignSequence(session)
	}
	server = producer.pool.current.Load() // it may have changed in the meantime
	server.connect(ctx)
	return server, nil
}

// assignSequence gives the request the next sequence number of s. It does nothing if s is nil.
func (d *delivery) assignSequence(s *session) {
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
	if d.outcome.maybeApplied { // a retry must be identical
		return true
	}

	d.producer.mu.Lock()
	d.sent = withoutWithdrawn(d.tasks)
	if len(d.sent) > 0 {
		d.batch.inFlight = true
	}
	d.producer.mu.Unlock()

	// The tasks are already encoded. setTasks decodes them only if an interceptor may read them.
	mayBeIntercepted := len(d.producer.config.DialOptions) > 0
	d.size = setTasks(d.request, d.sent, mayBeIntercepted)
	return len(d.sent) > 0
}

// recordAttempt updates the producer and the batch after an attempt that started at begin. failure
// is nil if it succeeded. If neither this attempt (maybeSent) nor an earlier one can have reached
// a server, callers may withdraw their tasks again.
func (d *delivery) recordAttempt(begin time.Time, maybeSent bool, failure *Error) {
	producer := d.producer
	producer.mu.Lock()
	defer producer.mu.Unlock()

	// An outage is a run of retryable failures. Any other result ends it.
	if producer.outage == nil {
		producer.outageStart = begin
		producer.failed = 0
	}
	producer.failed++
	if failure != nil && failure.retryable() {
		producer.outage = failure
	} else {
		producer.outage = nil
	}

	if maybeSent {
		d.batch.maybeSent = true
	}
	d.batch.inFlight = d.batch.maybeSent
}

// awaitRetry decides whether to retry after an error, and waits for the backoff. If the
// request must not be retried, it returns the error for the callers.
func (d *delivery) awaitRetry(failure *Error) (again bool, err error) {
	// The servers may no longer know the session, for example after the restore of a backup.
	endedByRestore := failure.Reason == reasonRestored && d.session != nil
	if failure.Reason == reasonUnknownProducer || endedByRestore {
		d.producer.sessions.forget(d.session)
		canReopen := d.session != nil && d.sessionsLost < maxSessionsLost
		if d.outcome.maybeApplied || !canReopen {
			return false, unknown(failure)
		}
		// The request was never applied, so it can be retried under a new session.
		d.releaseSequence()
		d.session = nil
		d.sessionsLost++
		return true, nil
	}
	if failure.Reason == reasonSequenceForgotten {
		// The servers know the session, but no longer have the response to this request.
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

// releaseSequence records that the request will not be retried in its session. Later requests
// then let the servers discard its response.
func (d *delivery) releaseSequence() {
	if d.session != nil {
		d.session.end(d.request.Sequence)
	}
}
