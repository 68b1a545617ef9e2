package worker

import (
	"context"
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/client"
)

// HandleFailure registers the failure handler that tasks with the arguments A name in
// client.OnFinalFailure. The handler receives the arguments of the dead letter, and t.Failure has
// its ID, reason and error. If the dead letter has another kind, the failure task fails
// permanently.
func HandleFailure[A client.Args](w *Worker, kind string, handler func(ctx context.Context, t *Task[A]) error) {
	var a A
	typed := Typed(handler)
	w.HandleFailureFunc(kind, func(ctx context.Context, t *RawTask) error {
		if t.Failure.Kind != a.Kind() {
			return Permanent(fmt.Errorf("the handler %q is for failures of the kind %q, not %q", kind, a.Kind(), t.Failure.Kind))
		}
		return typed(ctx, t)
	})
}

// HandleFailureFunc registers a failure handler that tasks of any kind can name. t.Payload is the
// payload of the dead letter, and t.Failure is never nil. Like HandleFunc, it panics if the kind
// already has a handler, and must not be called after Run.
//
// The servers send failure tasks only to workers that list their kinds, so Run fails if the worker
// also has a handler for AnyKind.
func (w *Worker) HandleFailureFunc(kind string, handler HandlerFunc) {
	w.HandleFunc(kind, func(ctx context.Context, t *RawTask) error {
		if t.Failure == nil {
			return Permanent(fmt.Errorf("the kind %q is a failure handler, and this task reports no failure", kind))
		}
		return handler(ctx, t)
	})
	w.coder.failureKinds[kind] = true
}

// checkFailureHandlers returns an error if the worker has a failure handler that would never be
// called.
func (w *Worker) checkFailureHandlers() error {
	if _, all := w.handlers[AnyKind]; all && len(w.coder.failureKinds) > 0 {
		return errors.New("worker: a worker with a handler for all kinds receives no failure tasks: use a second worker for them")
	}
	return nil
}
