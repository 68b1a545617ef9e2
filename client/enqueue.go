package client

import (
	"context"
	"fmt"
	"slices"
)

// This file is the part of enqueueing that runs on the caller's goroutine. After any middleware, a
// call takes three steps:
//
//  1. It builds and encodes its tasks (args.go, encode.go). An error at this step affects no other
//     caller.
//  2. It passes them to the client's producer (producer.go), which collects the tasks of concurrent
//     calls into batches of one request each. For each task, the producer returns a place: the
//     batch, and the task's index in it.
//  3. It waits until one of the producer's goroutines has delivered the batch (delivery.go), and
//     reads the Receipt at each place.
//
// A call with a request ID (see WithRequestID) shares no batch with other calls. The servers
// deduplicate whole requests, so repeating the call must produce the same requests. Nor do calls
// share a batch if their contexts give them different credentials (caller.go).

// NewTask is a task to enqueue, for EnqueueMany.
type NewTask struct {
	// Args are the task's kind and payload.
	Args Args
	// Options apply to this task only, and override the defaults of Args.
	Options []Option
}

// Enqueue enqueues a task. When it returns without an error, the task is durable.
//
// Concurrent calls are batched into shared requests. If ctx is done before the task is sent,
// the error matches the context's error, and also ErrUnavailable if no server was reachable. If
// ctx is done while the request is in flight, the error also matches ErrUnknownOutcome.
func (c *Client) Enqueue(ctx context.Context, args Args, options ...Option) (Receipt, error) {
	// Middleware and request IDs work on lists of tasks, so such calls take the path of
	// EnqueueMany. The rest of this function is a fast path that allocates no list.
	if len(c.config.Middleware) > 0 || givenID(ctx) != "" {
		return c.enqueueOne(ctx, NewTask{Args: args, Options: options})
	}
	if err := ctx.Err(); err != nil {
		return Receipt{Err: err}, err
	}

	task, err := c.encodeOne(ctx, args, options)
	if err != nil {
		return Receipt{Err: err}, err
	}
	by, err := enqueuerOf(ctx, &c.config)
	if err != nil {
		return Receipt{Err: err}, err
	}
	at, err := c.producer.addSingle(by, task)
	if err != nil {
		return Receipt{Err: err}, err
	}
	receipt := c.producer.await(ctx, at)
	return receipt, receipt.Err
}

// EnqueueMany enqueues any number of tasks, using as many requests as necessary. It is not
// atomic: it returns one Receipt per task, in order, and a PartialError if any of them has an
// error. If a task cannot be sent, for example because its arguments cannot be encoded, no task
// is sent. If the call is repeated with its request ID, it enqueues the tasks that a full or
// draining queue has refused.
func (c *Client) EnqueueMany(ctx context.Context, tasks []NewTask) ([]Receipt, error) {
	if len(c.config.Middleware) > 0 {
		tasks = cloneTasks(tasks) // middleware may modify them
	}
	return c.enqueue(ctx, tasks) // the middleware, which calls enqueueMany
}

// enqueueMany implements EnqueueMany, inside the middleware.
func (c *Client) enqueueMany(ctx context.Context, tasks []NewTask) (receipts []Receipt, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	list, digest, err := c.encodeAll(ctx, tasks)
	if err != nil {
		return nil, err
	}
	if givenID(ctx) == "" || len(list) == 0 {
		return c.enqueueEncoded(ctx, list)
	}

	// If a different call has used this request ID, the servers would replay that call's response.
	// callNamed detects this by comparing the digests of their tasks. A call uses up the ID only if
	// at least one of its tasks is accepted.
	err = c.pool.callNamed(ctx, digest, func() (anyAccepted bool, err error) {
		receipts, err = c.enqueueEncoded(ctx, list)
		anyAccepted = slices.ContainsFunc(receipts, func(r Receipt) bool { return r.Err == nil })
		return anyAccepted, err
	})
	return receipts, err
}

// enqueueEncoded sends tasks and waits for their receipts, which it returns in the same order. The
// error is a PartialError if any receipt has an error.
func (c *Client) enqueueEncoded(ctx context.Context, tasks []encoded) (_ []Receipt, err error) {
	by, err := enqueuerOf(ctx, &c.config)
	if err != nil {
		return nil, err
	}
	places := make([]place, 0, len(tasks))
	placed := func(at place) { places = append(places, at) }
	if givenID(ctx) != "" {
		err = c.producer.addNamed(ctx, by, tasks, placed)
	} else {
		err = c.producer.add(by, tasks, placed)
	}
	if err != nil {
		return nil, err
	}

	receipts := make([]Receipt, len(tasks))
	partial := PartialError{Total: len(tasks)}
	for i, at := range places {
		receipts[i] = c.producer.await(ctx, at)
		if err := receipts[i].Err; err != nil {
			partial.add(err)
		}
	}
	return receipts, partial.orNil()
}

// addSingle adds the only task of a call to a batch, and returns its place. It returns ErrClosed
// if the client is closed.
func (p *producer) addSingle(by *caller, t encoded) (place, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return place{}, ErrClosed
	}
	p.start()
	return p.addToOpenBatch(by, t, true /* startsCall */), nil
}

// await waits for a task's receipt. If ctx is done first, it tries to withdraw the task from its
// batch, so that the caller knows that the task was not enqueued. If it is too late for that, the
// receipt's error matches ErrUnknownOutcome.
func (p *producer) await(ctx context.Context, at place) Receipt {
	// A call with many tasks usually finds the batch done. Checking one channel is cheaper than
	// selecting on two.
	select {
	case <-at.batch.done:
		return at.receipt()
	default:
	}

	select {
	case <-at.batch.done:
		return at.receipt()
	case <-ctx.Done():
	}

	outage, withdrawn := p.withdraw(at)
	if withdrawn {
		if outage != nil {
			// Requests are failing, which explains why the task was still waiting.
			return Receipt{Err: fmt.Errorf("%w (last error: %w)", ctx.Err(), outage)}
		}
		return Receipt{Err: ctx.Err()}
	}

	// The task may have been sent, so its outcome is unknown unless the response has just arrived.
	select {
	case <-at.batch.done:
		return at.receipt()
	default:
		return Receipt{Err: unknown(ctx.Err())}
	}
}

// receipt returns the task's receipt. Its batch must be done.
func (at place) receipt() Receipt { return at.batch.receipts[at.index] }
