package worker

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/worker/internal/disclose"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// This file isolates the worker from the program's code. A panic in a handler, in its middleware or
// in the methods of the error that it returns fails only that attempt. The error's methods are
// called only under that protection; the rest of the worker sees a plain copy of its text.

// try runs a handler and returns its outcome. Outcome.Err is still the handler's own error; see
// detached.
func try(ctx context.Context, handler HandlerFunc, t *RawTask) Outcome {
	err := protect(ctx, handler, t)
	if err == nil {
		t.journal.Finish(nil)
		return OutcomeOf(ctx, t, nil)
	}
	err = readable(err)
	t.journal.Finish(err)
	return classify(ctx, t, err)
}

// readable replaces an error that errors.Is cannot traverse.
func readable(err error) (safe error) {
	defer func() {
		if v := recover(); v != nil {
			safe = &unreadableError{err, v}
		}
	}()
	if endless(err) {
		return &unreadableError{err, "the errors that it wraps have no end"}
	}
	return err
}

// detached returns the outcome with Err replaced by the text to store and log, so that using it
// cannot run the program's code.
func (o Outcome) detached(j *journal.Journal) Outcome {
	switch {
	case o.Kind == Failed, o.Kind == FailedForGood:
		message := textOf(o.Err)
		stored := j.Conceal("the attempt failed", o.Err, message)
		full := clip(disclose.Detail(o.Err, message), maxErrorBytes)
		o.Err = statusError(stored)
		if stored != full {
			o.Err = &concealedError{stored: stored, detail: j.EncryptError(full)}
		}
	case o.Err != nil:
		o.Err = statusError(textOf(o.Err))
	}
	return o
}

// concealedError is the error of an attempt whose full text is stored only in encrypted form.
type concealedError struct {
	stored string // what may be disclosed
	detail []byte // may be nil
}

func (e *concealedError) Error() string { return e.stored }

// detailOf returns the encrypted text of a detached error, or nil.
func detailOf(err error) []byte {
	if concealed, ok := errors.AsType[*concealedError](err); ok {
		return concealed.detail
	}
	return nil
}

// errExited is the error of a handler that called runtime.Goexit.
var errExited = errors.New("worker: the handler called runtime.Goexit")

// Recover is a Middleware that converts a panic to a *PanicError. Pass it to Use last, so that
// other middleware receives a handler's panic as an error. Without it, the panic unwinds the
// middleware, and then fails the attempt in the same way.
func Recover(next HandlerFunc) HandlerFunc {
	return func(ctx context.Context, t *RawTask) error { return protect(ctx, next, t) }
}

// protect calls the handler and converts a panic to a *PanicError.
func protect(ctx context.Context, handler HandlerFunc, t *RawTask) (err error) {
	returned := false
	defer func() {
		if !returned { // also catches panic(nil); after runtime.Goexit, the error is never returned
			err = &PanicError{Value: recover(), Stack: t.journal.PanicStack()}
		}
	}()
	err = handler(ctx, t)
	returned = true
	return err
}

// classify converts a handler's error to an outcome. An error whose methods panic is an ordinary
// failure.
func classify(ctx context.Context, t *RawTask, err error) (o Outcome) {
	defer func() {
		if v := recover(); v != nil {
			o = Outcome{Kind: Failed, Err: &unreadableError{err, v}}
		}
	}()
	return OutcomeOf(ctx, t, err)
}

// unreadableError replaces a handler's error that cannot be inspected safely.
type unreadableError struct {
	err   error
	cause any
}

func (e *unreadableError) Error() string {
	if v := reflect.ValueOf(e.err); v.Kind() == reflect.Pointer && v.IsNil() {
		return fmt.Sprintf("the handler returned a nil %T as its error, which isn't a nil error: return nil itself where nothing failed", e.err)
	}
	return fmt.Sprintf("the handler returned an error of type %T that can't be read: %s", e.err, formatValue(e.cause))
}

// maxWrapped is the maximum number of errors that one error may wrap.
const maxWrapped = 10_000

// endless reports whether an error wraps too many others, for example in a cycle. errors.AsType
// would never return for a cycle.
func endless(err error) bool {
	open := []error{err}
	for n := 0; len(open) > 0; n++ {
		if n == maxWrapped {
			return true
		}
		last := open[len(open)-1]
		open = open[:len(open)-1]
		switch e := last.(type) { //nolint:errorlint // the loop visits each wrapped error itself
		case interface{ Unwrap() error }:
			if inner := e.Unwrap(); inner != nil {
				open = append(open, inner)
			}
		case interface{ Unwrap() []error }:
			open = append(open, e.Unwrap()...)
		}
	}
	return false
}

// textOf returns an error's text, truncated to the length that the servers store.
func textOf(err error) (text string) {
	defer func() {
		if v := recover(); v != nil {
			text = clip((&unreadableError{err, v}).Error(), maxErrorBytes)
		}
	}()
	return clip(err.Error(), maxErrorBytes)
}

// PanicError is the error of a handler that panicked.
type PanicError struct {
	Value any
	Stack []byte
}

// stackHead is the number of bytes of a stack trace that are stored with the task.
const stackHead = 3 << 10

// Error returns the panic value and the top of the stack.
func (e *PanicError) Error() string {
	return fmt.Sprintf("panic: %s\n\n%s", formatValue(e.Value), excerpt.Head(e.Stack, stackHead))
}

// formatValue formats an arbitrary value. If the value is cyclic or very large, formatting it could
// crash the process, so only its type is shown.
func formatValue(v any) (text string) {
	defer func() {
		if recover() != nil {
			text = fmt.Sprintf("a %T", v)
		}
	}()
	at := reflect.ValueOf(v)
	left := maxWrapped
	if at.Kind() == reflect.Pointer {
		at = at.Elem()
	}
	if err, ok := v.(error); (ok && endless(err)) || !isSmall(at, &left) {
		return fmt.Sprintf("a %T", v)
	}
	return clip(fmt.Sprint(v), maxErrorBytes)
}

// isSmall reports whether v has at most *left elements, and subtracts their number from *left.
func isSmall(v reflect.Value, left *int) bool {
	*left--
	if *left < 0 {
		return false
	}
	switch v.Kind() {
	case reflect.Interface:
		return isSmall(v.Elem(), left)
	case reflect.Array, reflect.Slice:
		for i := range v.Len() {
			if !isSmall(v.Index(i), left) {
				return false
			}
		}
	case reflect.Map:
		for i := v.MapRange(); i.Next(); {
			if !isSmall(i.Key(), left) || !isSmall(i.Value(), left) {
				return false
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if !isSmall(v.Field(i), left) {
				return false
			}
		}
	}
	return true
}
