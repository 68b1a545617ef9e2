package steps

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/rowlock/rowlock/worker/internal/errorrecord"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// MaxValueBytes is the size limit of an encoded value.
const MaxValueBytes = journal.MaxValueBytes

var (
	// ErrSuspended means that the task has to wait. The handler should return it.
	ErrSuspended = journal.ErrSuspended
	// ErrSignalTimeout means that a signal did not arrive in time. If the handler returns it, the task fails permanently.
	ErrSignalTimeout = journal.ErrSignalTimeout
	// ErrCancelled is the result of a timer or signal that First cancelled. If the handler returns it, the task fails permanently.
	ErrCancelled = journal.ErrLoser
	// ErrStepTimeout means that the function of a step exceeded its Timeout.
	ErrStepTimeout = journal.ErrStepTimeout
	// ErrTaskCancelled is a graceful cancellation. One step or wait returns it, at every replay, and later calls work normally so that the
	// handler can compensate. The handler should then return it. See client.Client.CancelGracefully.
	ErrTaskCancelled = journal.ErrTaskCancelled
)

type (
	// StepFailedError is the final failure of a step with MaxAttempts. It has the step's Name and the error's Message, and wraps the
	// error. If the handler returns it, the task fails permanently. It also replays a failure that was recorded below feature level 6.
	StepFailedError = journal.StepFailedError
	// ChildFailedError means that a child was dead-lettered, cancelled or deleted. It has the child's Name, task ID and error Message. If
	// the handler returns it, the task fails permanently.
	ChildFailedError = journal.ChildFailedError
)

// Step returns the recorded value of the named step. If there is none, it runs fn and returns once its value is durable. fn runs at least
// once, and never again after that. The value is always decoded from its encoding, so the first run and a replay return the same. fn must
// not call functions of this package, except IdempotencyKey.
func Step[T any](ctx context.Context, name string, fn func(context.Context) (T, error), options ...StepOption) (T, error) {
	data, err := journal.Step(ctx, name, optionsOf(options), func(ctx context.Context) ([]byte, error) {
		value, err := fn(ctx)
		if err != nil {
			return nil, err
		}
		return encode(ctx, name, value)
	})
	return decode[T](ctx, name, data, err)
}

// Do is Step for a function without a value.
func Do(ctx context.Context, name string, fn func(context.Context) error, options ...StepOption) error {
	_, err := journal.Step(ctx, name, optionsOf(options), func(ctx context.Context) ([]byte, error) { return nil, fn(ctx) })
	return err
}

// RegisterSentinels is needed only for sentinels that an error matches through its own Is method instead of wrapping them. It makes
// errors.Is give the same result for a replay of that error. The sentinels of packages context, io/fs and client are registered.
func RegisterSentinels(sentinels ...error) { errorrecord.Register(sentinels...) }

// Shield runs fn, which may use steps and waits, and delivers no graceful cancellation to the task meanwhile. Use it for a cleanup, whose
// first step would otherwise return ErrTaskCancelled. The cancellation's deadline still applies.
func Shield(ctx context.Context, fn func() error) error { return journal.Shield(ctx, fn) }

// IdempotencyKey returns a key that is the same in every attempt and rerun of the task: "TASK_ID/NAME", or "TASK_ID.ITERATION/NAME" after a
// checkpoint has forgotten the name. Pass it to other systems, because a step runs again if its worker dies before the result is recorded.
// It returns "" outside a handler.
func IdempotencyKey(ctx context.Context, name string) string {
	j := journal.From(ctx)
	if j == nil {
		return ""
	}
	return j.IdempotencyKey(name)
}

// Parallel runs branches concurrently, each with its own context, and returns when all have returned. A branch that waits does not stop
// the others. If any branch fails, Parallel returns the joined errors, and a waiting branch does not continue unless a retry
// undoes the failure. Otherwise, it returns ErrSuspended if any branch waits, and the task resumes when the first of them can continue.
func Parallel(ctx context.Context, branches ...func(context.Context) error) error {
	return journal.Parallel(ctx, branches)
}

// Cursor is a checkpoint: a value that a long loop overwrites as it advances. It is safe for concurrent use.
type Cursor[T any] struct {
	name       string
	checkpoint *journal.Checkpoint

	mu    sync.Mutex // guards value, and is held during a save
	value T
}

// Checkpoint returns the named cursor, with its last saved value or else initial.
func Checkpoint[T any](ctx context.Context, name string, initial T) (*Cursor[T], error) {
	checkpoint, data, saved, err := journal.OpenCheckpoint(ctx, name)
	if err == nil && !saved {
		data, err = encode(ctx, name, initial)
	}
	value, err := decode[T](ctx, name, data, err)
	if err != nil {
		return nil, err
	}
	return &Cursor[T]{name: name, checkpoint: checkpoint, value: value}, nil
}

// Value returns the current value.
func (c *Cursor[T]) Value() T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}

// SaveOption configures Cursor.Save.
type SaveOption func(*saveOptions)

type saveOptions struct{ forget []string }

// Forget removes, in the same write, the entries whose names start with prefix, so that the names can be used again. It keeps the cursor
// itself, and messages and signals that the handler has not received. The steps with the prefix get new idempotency keys. An endless loop
// needs it to stay within the journal's limits.
func Forget(prefix string) SaveOption {
	return func(o *saveOptions) { o.forget = append(o.forget, prefix) }
}

// Save overwrites the value, and returns once it is durable. Call it after the work that the value covers. If ctx is done, as at a
// shutdown, Save still tries to write, and then returns the context's error.
func (c *Cursor[T]) Save(ctx context.Context, value T, options ...SaveOption) error {
	var o saveOptions
	for _, option := range options {
		option(&o)
	}
	data, err := encode(ctx, c.name, value)
	if value, err = decode[T](ctx, c.name, data, err); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.checkpoint.Save(ctx, data, o.forget); err != nil {
		return err
	}
	c.value = value
	return nil
}

func encode[T any](ctx context.Context, name string, value T) ([]byte, error) {
	if raw, ok := any(&value).(*[]byte); ok {
		return bytes.Clone(*raw), nil
	}
	data, err := json.Marshal(&value)
	if err != nil {
		return nil, journal.Fail(ctx, fmt.Errorf("the value of %q can't be encoded as JSON: %w", name, err))
	}
	return data, nil
}

// decode returns the value of data, or passes on the error with which data was obtained.
func decode[T any](ctx context.Context, name string, data []byte, err error) (value T, _ error) {
	if err != nil || len(data) == 0 {
		return value, err
	}
	if raw, ok := any(&value).(*[]byte); ok {
		*raw = bytes.Clone(data)
		return value, nil
	}
	if err := json.Unmarshal(data, &value); err != nil {
		var zero T
		return zero, journal.Fail(ctx, fmt.Errorf("the value of %q does not decode into %T: %w", name, zero, err))
	}
	return value, nil
}
