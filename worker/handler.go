package worker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/jsonvalue"
	"github.com/rowlock/rowlock/worker/internal/disclose"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// HandlerFunc runs one attempt of a task. See the package documentation for the meaning of its error.
type HandlerFunc func(ctx context.Context, t *RawTask) error

// Middleware wraps handlers. To receive their panics as errors, see Recover.
type Middleware func(next HandlerFunc) HandlerFunc

// AnyKind is the kind to pass to HandleFunc to register a fallback for all kinds without their own
// handler.
const AnyKind = ""

// Handle registers the handler for the kind of A, a struct type whose Kind method has a value
// receiver. It panics if the kind already has a handler, and must not be called after Run.
func Handle[A client.Args](w *Worker, handler func(ctx context.Context, t *Task[A]) error) {
	var a A
	w.HandleFunc(a.Kind(), Typed(handler))
}

// Typed converts a handler with typed arguments to a HandlerFunc. A payload that cannot be decoded
// is a permanent failure. An empty payload leaves the arguments zero.
func Typed[A client.Args](handler func(ctx context.Context, t *Task[A]) error) HandlerFunc {
	return func(ctx context.Context, raw *RawTask) error {
		t := &Task[A]{RawTask: raw}
		if len(raw.Payload) > 0 {
			if err := jsonvalue.Unmarshal(withoutPythonTypes(raw.Payload), &t.Args); err != nil {
				return Permanent(disclose.Prefix(fmt.Sprintf("arguments of kind %q", raw.Kind), err))
			}
		}
		return handler(ctx, t)
	}
}

// withoutPythonTypes removes the key in which the Python SDK records the types of its arguments,
// because a map or a strict UnmarshalJSON method would take it for an argument.
func withoutPythonTypes(payload []byte) []byte {
	const key = "$types"
	if !bytes.Contains(payload, []byte(key)) {
		return payload
	}

	var fields map[string]json.RawMessage
	var types map[string][]json.RawMessage
	if json.Unmarshal(payload, &fields) != nil || json.Unmarshal(fields[key], &types) != nil || len(types) == 0 {
		return payload
	}
	delete(fields, key)
	rest, _ := json.Marshal(fields) // they have just been decoded
	return rest
}

// HandleFunc registers the handler for a kind or for AnyKind. It panics if the kind already has a
// handler, and must not be called after Run.
func (w *Worker) HandleFunc(kind string, handler HandlerFunc) {
	if _, ok := w.handlers[kind]; ok {
		panic(fmt.Sprintf("worker: kind %q already has a handler", kind))
	}
	w.handlers[kind] = handler
}

// check returns an error if there are no handlers, or if a kind is not valid UTF-8 and so cannot be
// sent.
func (h handlers) check() error {
	if len(h) == 0 {
		return errors.New("worker: no handlers")
	}
	for kind := range h {
		if !utf8.ValidString(kind) {
			return fmt.Errorf("worker: the kind %q isn't valid UTF-8", kind)
		}
	}
	return nil
}

// Use wraps all handlers in middleware. The first is the outermost. Use must not be called after Run.
func (w *Worker) Use(middleware ...Middleware) { w.middleware = append(w.middleware, middleware...) }

// handlers maps kinds to their handlers.
type handlers map[string]HandlerFunc

// kinds returns the kinds that the servers may send. It returns nil, meaning all kinds, if there is
// a fallback handler.
func (h handlers) kinds() []string {
	if _, ok := h[AnyKind]; ok {
		return nil
	}
	return slices.Sorted(maps.Keys(h))
}

func (h handlers) of(kind string) HandlerFunc {
	if f, ok := h[kind]; ok {
		return f
	}
	if f, ok := h[AnyKind]; ok {
		return f
	}
	return func(context.Context, *RawTask) error {
		return fmt.Errorf("worker: no handler for kind %q", kind)
	}
}

func (h handlers) wrap(middleware []Middleware) handlers {
	wrapped := make(handlers, len(h))
	for kind, f := range h {
		for _, m := range slices.Backward(middleware) {
			f = m(f)
		}
		wrapped[kind] = f
	}
	return wrapped
}

// Try runs a handler as a Worker does, and returns the outcome. progress, if not nil, receives the
// calls to Task.Progress. Package workertest is built on it.
func Try(ctx context.Context, handler HandlerFunc, t *RawTask, progress func(percent int, message string)) Outcome {
	if progress != nil {
		t.sink = progressFunc(progress)
	}
	if j := journal.From(ctx); j != nil && j.Task().GetId() == t.ID {
		t.journal = j
	}
	return try(ctx, handler, t)
}

// progressFunc adapts a function to the sink interface.
type progressFunc func(percent int, message string)

func (f progressFunc) reportProgress(percent int, message string) { f(percent, message) }
