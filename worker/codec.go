package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/worker/internal/disclose"
)

// coder applies the client's codec outside all handlers and middleware, so that they see only
// decoded payloads and results.
type coder struct {
	client.Codec
	refusePlain bool
	// failureKinds are the kinds of the failure handlers. Only they may receive a payload that was
	// encoded for another kind.
	failureKinds map[string]bool
}

// ErrPlain is the error for an unencrypted task on a worker that requires encryption; see
// Config.RefusePlain.
var ErrPlain = errors.New("this worker takes encrypted tasks only")

// EncodesResult reports whether the client's codec encodes the task's result, for example to
// encrypt it. The message of an error is never encoded.
func (t *RawTask) EncodesResult() bool {
	if t.encode == nil {
		return false
	}
	probe := []byte("{}") // the default codec changes nothing
	encoded, err := t.encode(probe)
	return err != nil || !bytes.Equal(encoded, probe)
}

// wrap is a Middleware.
func (c coder) wrap(next HandlerFunc) HandlerFunc {
	return func(ctx context.Context, t *RawTask) error {
		if err := c.decode(ctx, t); err != nil {
			return c.outcome(ctx, t, err)
		}
		t.encode = func(result []byte) ([]byte, error) {
			return c.Encode(ctx, client.ResultSubject(t.ID), result)
		}
		return next(ctx, t)
	}
}

// decode decodes the task's payload and its parents' results in place.
func (c coder) decode(ctx context.Context, t *RawTask) (err error) {
	kind := t.Kind
	declared := c.failureKinds[t.Kind]
	if t.Failure != nil && declared {
		kind = t.Failure.Kind
	}
	if t.Payload, err = c.plain(ctx, client.PayloadSubject(kind), t.Payload); err != nil {
		if t.Failure != nil && !declared {
			return fmt.Errorf("the payload of a failure task needs a failure handler (HandleFailure, or --failure-kinds): %w", err)
		}
		return disclose.Prefix("the payload can't be decoded", err)
	}
	for i := range t.Parents {
		p := &t.Parents[i]
		if p.Result, err = c.plain(ctx, client.ResultSubject(p.ID), p.Result); err != nil {
			return fmt.Errorf("the result of task %s, on which it depends, can't be decoded: %w", p.ID, err)
		}
	}
	return nil
}

func (c coder) plain(ctx context.Context, subject string, data []byte) ([]byte, error) {
	if len(data) == 0 {
		return data, nil
	}
	plain, err := c.Decode(ctx, subject, data)
	if err == nil && c.refusePlain && bytes.Equal(plain, data) {
		return nil, ErrPlain
	}
	return plain, err
}

// A task that this worker cannot decode is snoozed for as long as its age, within these bounds. A
// new key that reaches some workers late therefore delays tasks only briefly, and tasks whose key
// is lost cause little load.
const (
	firstKeyWait = 10 * time.Second
	maxKeyWait   = 5 * time.Minute
)

// progressDelay is how long the servers may take to record a task's progress, which they do once a
// second while it runs. Holding an undecodable task for this long also prevents a worker without
// the keys from going through a long queue faster than the workers that have them.
const progressDelay = 2 * time.Second

// outcome classifies the error of decoding a task's payload or journal. If another worker, or this
// one later, may be able to decode it, the task is snoozed.
func (c coder) outcome(ctx context.Context, t *RawTask, err error) error {
	if missing, ok := errors.AsType[*keyring.MissingKeyError](err); ok {
		t.Progress(0, "waits for a worker with payload key "+missing.ID)
		return c.wait(ctx, t, err)
	}
	switch {
	case errors.Is(err, largevalue.ErrNoCodec):
		t.Progress(0, "waits for a worker with the codec for values that are stored elsewhere")
		return c.wait(ctx, t, err)
	case errors.Is(err, keyring.ErrFormat):
		t.Progress(0, "waits for a worker of a later version")
		return c.wait(ctx, t, err)
	case errors.Is(err, keyring.ErrAltered), errors.Is(err, ErrPlain):
		return Permanent(disclose.Whole(err))
	}
	return err
}

// wait holds an undecodable task until its progress message is recorded, and then returns an error
// that snoozes it.
func (c coder) wait(ctx context.Context, t *RawTask, why error) error {
	t.Unreached("a worker cannot decode the task")
	hold := progressDelay
	if t.Timeout > 0 { // a timeout would count as a failed attempt
		hold = min(hold, t.Timeout/2)
	}
	select {
	case <-time.After(hold):
	case <-ctx.Done():
	}
	return &snoozeError{delay: min(max(time.Since(t.EnqueuedAt), firstKeyWait), maxKeyWait), why: why}
}
