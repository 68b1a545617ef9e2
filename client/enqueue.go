package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// DefaultQueue is the queue for tasks that do not specify one.
const DefaultQueue = "default"

// Args are a task's arguments: a struct that marshals to JSON. Its kind selects the worker's
// handler.
type Args interface {
	Kind() string
}

// WithOptions is implemented by Args that have default options. Options passed to a call
// override them. A call that sets the run time, with [Delay], [RunAt] or [Debounce], overrides
// a default Delay and a default RunAt.
type WithOptions interface {
	EnqueueOptions() []Option
}

// Raw returns Args whose payload is sent unchanged. It copies payload, so the caller can reuse
// the buffer.
func Raw(kind string, payload []byte) Args { return raw{kind, bytes.Clone(payload)} }

// raw is the Args that Raw returns.
type raw struct {
	kind    string
	payload []byte
}

func (r raw) Kind() string { return r.kind }

// marshal returns the payload of args.
func marshal(args Args) ([]byte, error) {
	if r, ok := args.(raw); ok {
		return r.payload, nil
	}
	payload, err := json.Marshal(args)
	if err != nil {
		return nil, fmt.Errorf("%w: arguments of kind %q: %w", ErrInvalid, args.Kind(), err)
	}
	return payload, nil
}

// NewTask is a task to enqueue, for EnqueueMany.
type NewTask struct {
	Args    Args
	Options []Option
}

// Enqueue enqueues a task. When it returns without an error, the task is durable.
//
// Concurrent calls are batched into shared requests. If ctx is done before the task is sent,
// the error matches the context's error, and also ErrUnavailable if no server was reachable. If
// ctx is done while the request is in flight, the error also matches ErrUnknownOutcome.
func (c *Client) Enqueue(ctx context.Context, args Args, options ...Option) (Receipt, error) {
	// Middleware and request IDs work on lists of tasks. Other calls need not allocate one.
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
	at, err := c.producer.one(task)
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
		tasks = cloneTasks(tasks)
	}
	return c.enqueue(ctx, tasks)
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

	err = c.pool.callNamed(ctx, digest, func() (anyAccepted bool, err error) {
		receipts, err = c.enqueueEncoded(ctx, list)
		anyAccepted = slices.ContainsFunc(receipts, func(r Receipt) bool { return r.Err == nil })
		return anyAccepted, err
	})
	return receipts, err
}

// enqueueEncoded sends tasks and waits for their receipts.
func (c *Client) enqueueEncoded(ctx context.Context, tasks []encoded) (_ []Receipt, err error) {
	places := make([]place, 0, len(tasks))
	placed := func(at place) { places = append(places, at) }
	if givenID(ctx) != "" {
		err = c.producer.addNamed(ctx, tasks, placed)
	} else {
		err = c.producer.add(tasks, placed)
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

// one adds a single task to the open batch.
func (p *producer) one(t encoded) (place, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return place{}, ErrClosed
	}
	p.start()
	return p.addOne(t, true), nil
}

// await waits for a task's receipt. If ctx is done first, it withdraws the task if that is
// still possible.
func (p *producer) await(ctx context.Context, at place) Receipt {
	select {
	case <-at.batch.done: // cheaper than waiting on two channels
		return at.receipt()
	default:
	}

	select {
	case <-at.batch.done:
		return at.receipt()
	case <-ctx.Done():
	}

	outage, withdrawn := p.abandon(at)
	if withdrawn {
		if outage != nil {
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

// build converts arguments and options to the API's task.
func build(args Args, options []Option) (*rowlockv1.NewTask, error) {
	t := &rowlockv1.NewTask{}
	if err := buildInto(t, args, options); err != nil {
		return nil, err
	}
	if n := proto.Size(t); n > maxTaskBytes {
		return nil, tooLarge(n)
	}
	return t, nil
}

// buildInto is like build, but fills in the empty task t and does not check its size.
func buildInto(t *rowlockv1.NewTask, args Args, options []Option) error {
	return buildIn(DefaultQueue, t, args, options)
}

// buildIn is buildInto with another default queue.
func buildIn(queue string, t *rowlockv1.NewTask, args Args, options []Option) error {
	payload, err := marshal(args)
	if err != nil {
		return err
	}
	t.Queue = queue
	t.Kind = args.Kind()
	t.Payload = payload

	// The defaults come first, so that the call's options override them.
	if defaults, ok := args.(WithOptions); ok {
		for _, option := range defaults.EnqueueOptions() {
			option(t)
		}
		dropReplacedRunTime(t, options)
	}
	for _, option := range options {
		option(t)
	}
	return nil
}

// dropReplacedRunTime removes a default delay from t if the options set a time, and a default
// time if they set a delay. An option is only a function, so it is tried on a copy.
func dropReplacedRunTime(t *rowlockv1.NewTask, options []Option) {
	hasDefault := t.DelaySeconds != 0 || t.RunAt != nil
	if len(options) == 0 || !hasDefault {
		return
	}

	const unset = -1 // Delay(0) also sets a delay
	given := proto.CloneOf(t)
	given.DelaySeconds = unset
	given.RunAt = nil
	for _, option := range options {
		option(given)
	}

	if given.RunAt != nil {
		t.DelaySeconds = 0
	}
	if given.DelaySeconds != unset {
		t.RunAt = nil
	}
}
