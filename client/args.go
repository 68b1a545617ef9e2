package client

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/jsonvalue"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A program describes a task with Args and Options (task_options.go). This file converts them to
// the API's NewTask message, for enqueueing as well as for schedules, workflows and child tasks.

// DefaultQueue is the queue for tasks that do not specify one.
const DefaultQueue = "default"

// Args are a task's arguments: a struct that marshals to JSON. Its kind selects the worker's
// handler. A struct in them that has data but no exported field is refused with [ErrInvalid],
// because it would arrive empty. To keep such a field out of the payload, tag it `json:"-"`.
//
// In an any, a number arrives as a float64, except for an integer that a float64 would change. That
// is an int64 or else a uint64 if it fits, and otherwise a json.Number. The same applies to
// results, signals and the values of steps.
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

// Kind implements Args.
func (r raw) Kind() string { return r.kind }

// marshal returns the payload of args: the bytes that were given to Raw, or else JSON.
func marshal(args Args) ([]byte, error) {
	if r, ok := args.(raw); ok {
		return r.payload, nil
	}
	payload, err := jsonvalue.Marshal(args)
	if err == nil {
		err = jsonvalue.CheckExported(args, payload)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: arguments of kind %q: %w", ErrInvalid, args.Kind(), err)
	}
	return payload, nil
}

// build converts arguments and options to the API's task. It returns an ErrInvalid error if the
// arguments cannot be encoded.
func build(args Args, options []Option) (*rowlockv1.NewTask, error) {
	t := &rowlockv1.NewTask{}
	if err := buildInto(t, args, options); err != nil {
		return nil, err
	}
	return t, nil
}

// buildInto is like build, but fills in the empty task t.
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

// dropReplacedRunTime removes a default delay from t if the options set a time, and a default time
// if they set a delay. The two are separate fields, so one would not overwrite the other.
//
// An Option is a function and cannot be inspected. The options are therefore applied to a copy of
// t, to see which fields they set.
func dropReplacedRunTime(t *rowlockv1.NewTask, options []Option) {
	hasDefault := t.DelaySeconds != 0 || t.RunAt != nil
	if len(options) == 0 || !hasDefault {
		return
	}

	const unset = -1 // not 0, which Delay(0) sets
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
