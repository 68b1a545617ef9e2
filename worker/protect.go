package worker

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"
	"strings"
	"unicode/utf8"
)

// Whatever a program's code does in a handler ends as the failure of that attempt: the handler itself, its middleware, and the methods of
// the error that it returns, which are called here and nowhere else. What goes on from here is the worker's own.

// try runs a handler and says what its return means. Outcome.Err is the handler's own, see settled.
func try(ctx context.Context, handler HandlerFunc, t *RawTask) Outcome {
	err := protect(ctx, handler, t)
	if err == nil {
		t.journal.Finish(nil)
	} else {
		t.journal.Finish(stemsFrom(err))
	}
	if verdict := t.journal.Verdict(); verdict != nil {
		err = verdict
	}
	if err == nil {
		return Outcome{Kind: Completed, Result: t.result}
	}
	return judge(ctx, t, err)
}

// settled is an outcome in which nothing of the program is left.
func (o Outcome) settled() Outcome {
	if o.Err != nil {
		o.Err = statusError(textOf(o.Err))
	}
	return o
}

// errExited is the failure of a handler that ended its goroutine.
var errExited = errors.New("worker: the handler called runtime.Goexit")

// protect makes errors of panics.
func protect(ctx context.Context, handler HandlerFunc, t *RawTask) (err error) {
	returned := false
	defer func() {
		if !returned { // also of panic(nil), which can't be told from runtime.Goexit: then nobody sees the error
			err = &PanicError{Value: recover(), Stack: debug.Stack()}
		}
	}()
	err = handler(ctx, t)
	returned = true
	return err
}

// judge is what an error means. One whose methods panic is a failure like any other.
func judge(ctx context.Context, t *RawTask, err error) (o Outcome) {
	defer func() {
		if v := recover(); v != nil {
			o = Outcome{Kind: Failed, Err: &oddError{err, v}}
		}
	}()
	if endless(err) {
		return Outcome{Kind: Failed, Err: &oddError{err, "the errors that it wraps have no end"}}
	}
	return OutcomeOf(ctx, t, err)
}

// oddError is the failure of a handler that returned an error which can't be read.
type oddError struct {
	err   error
	cause any
}

func (e *oddError) Error() string {
	if v := reflect.ValueOf(e.err); v.Kind() == reflect.Pointer && v.IsNil() {
		return fmt.Sprintf("the handler returned a nil %T as its error, which isn't a nil error: return nil itself where nothing failed", e.err)
	}
	return fmt.Sprintf("the handler returned an error of type %T that can't be read: %s", e.err, show(e.cause))
}

// maxWrapped is how many errors one may wrap.
const maxWrapped = 10_000

// endless reports whether an error wraps others without end, itself for example: errors.As would never return.
func endless(err error) bool {
	open := []error{err}
	for n := 0; len(open) > 0; n++ {
		if n == maxWrapped {
			return true
		}
		last := open[len(open)-1]
		open = open[:len(open)-1]
		switch e := last.(type) { //nolint:errorlint // each error is looked at by itself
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

// textOf is an error's text, as the servers keep it.
func textOf(err error) (text string) {
	defer func() {
		if v := recover(); v != nil {
			text = clip((&oddError{err, v}).Error(), maxErrorBytes)
		}
	}()
	return clip(err.Error(), maxErrorBytes)
}

// PanicError is the error of a handler that panicked.
type PanicError struct {
	Value any
	Stack []byte
}

// stackHead is how much of a stack is kept with the task.
const stackHead = 3 << 10

// Error returns the panic value and the top of the stack.
func (e *PanicError) Error() string {
	return fmt.Sprintf("panic: %s\n\n%s", show(e.Value), cut(string(e.Stack), stackHead))
}

// show writes a value of any kind. One that holds itself, or very much, would end the process: it is named by its type.
func show(v any) (text string) {
	defer func() {
		if recover() != nil {
			text = fmt.Sprintf("a %T", v)
		}
	}()
	at, left := reflect.ValueOf(v), maxWrapped
	if at.Kind() == reflect.Pointer {
		at = at.Elem()
	}
	if err, ok := v.(error); ok && endless(err) || !small(at, &left) {
		return fmt.Sprintf("a %T", v)
	}
	return clip(fmt.Sprint(v), maxErrorBytes)
}

// small reports whether a value has no more parts than are left.
func small(v reflect.Value, left *int) bool {
	if *left--; *left < 0 {
		return false
	}
	switch v.Kind() {
	case reflect.Interface:
		return small(v.Elem(), left)
	case reflect.Array, reflect.Slice:
		for i := range v.Len() {
			if !small(v.Index(i), left) {
				return false
			}
		}
	case reflect.Map:
		for i := v.MapRange(); i.Next(); {
			if !small(i.Key(), left) || !small(i.Value(), left) {
				return false
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if !small(v.Field(i), left) {
				return false
			}
		}
	}
	return true
}

// clip cuts a text to n bytes, between characters, and keeps it valid: the wire takes nothing else. It keeps nothing of a longer one alive.
func clip(s string, n int) string {
	if len(s) > n {
		s = strings.Clone(cut(s, n))
	}
	return cut(strings.ToValidUTF8(s, "\uFFFD"), n)
}

func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}
