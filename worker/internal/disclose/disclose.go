// Package disclose decides what a worker with payload keys stores and logs of an error.
//
// An error's message is not encrypted, and any error can quote a payload. The message is therefore
// reduced to the error's type, unless the error wraps one that names a text to disclose. The full text
// is stored encrypted, as the error's detail. All SDKs follow this rule.
package disclose

import (
	"cmp"
	"errors"
	"fmt"
	"go/token"
	"reflect"
	"strings"
)

// discloser is an error that names the text to disclose for it.
type discloser interface {
	error
	Disclosed() string
}

// Text returns what may be disclosed of an error.
func Text(err error) (text string) {
	defer func() {
		if recover() != nil { // the error's methods are the program's code
			text = strings.TrimPrefix(fmt.Sprintf("%T", err), "*")
		}
	}()
	if d, ok := errors.AsType[discloser](err); ok {
		return d.Disclosed()
	}
	return Type(err)
}

// Type returns the first exported type in an error's chain, or else the last type.
func Type(err error) string {
	last := err
	for errors.Unwrap(last) != nil {
		last = errors.Unwrap(last)
	}
	return cmp.Or(ExportedType(err), typeOf(last).String())
}

// ExportedType returns the first exported type in an error's chain, such as "fs.PathError", or "".
func ExportedType(err error) string {
	for ; err != nil; err = errors.Unwrap(err) {
		if t := typeOf(err); token.IsExported(t.Name()) {
			return t.String()
		}
	}
	return ""
}

func typeOf(err error) reflect.Type {
	t := reflect.TypeOf(err)
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// Chosen returns the text of an error that was written to be shown. If it quotes an error that
// names its own text to disclose, such as the failure of a step, that text replaces the quote.
func Chosen(err error) string {
	if d, ok := errors.AsType[discloser](err); ok && d.Error() != "" {
		return strings.ReplaceAll(err.Error(), d.Error(), d.Disclosed())
	}
	return err.Error()
}

// As returns an error that wraps err and has its message, and of which text is disclosed.
func As(err error, text string) error { return &disclosed{err, text} }

// Whole returns an error whose message may be disclosed, because it cannot quote a payload.
func Whole(err error) error { return As(err, err.Error()) }

// Prefix returns the error "prefix: err", whose prefix may be disclosed.
func Prefix(prefix string, err error) error {
	return As(fmt.Errorf("%s: %w", prefix, err), prefix+": "+Text(err))
}

type disclosed struct {
	error
	text string
}

func (e *disclosed) Unwrap() error     { return e.error }
func (e *disclosed) Disclosed() string { return e.text }

// WithPrivate returns an error whose message may be disclosed, and whose detail also has the private
// text. Unlike the message, that text reaches no middleware or trace.
func WithPrivate(err error, text string) error { return &annotated{Whole(err), text} }

// Detail returns the text to encrypt for an error with the given message.
func Detail(err error, message string) (text string) {
	defer func() {
		if recover() != nil { // the error's methods are the program's code
			text = message
		}
	}()
	if a, ok := errors.AsType[*annotated](err); ok && a.private != "" {
		return message + ": " + a.private
	}
	return message
}

type annotated struct {
	error
	private string
}

func (e *annotated) Unwrap() error { return e.error }
