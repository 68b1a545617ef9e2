// Package errorrecord describes an error as JSON, and rebuilds from that an error for which
// errors.Is and errors.As give the original's results. A record never selects code to run: it is
// only compared with the types and values that the program asks for.
package errorrecord

import (
	"cmp"
	"encoding/json"
	"reflect"
	"strings"

	"google.golang.org/grpc/status"
)

// Limits that keep the description of a cyclic or huge error small.
const (
	maxErrors       = 64
	maxMessageBytes = 4 << 10
	maxFieldBytes   = 8 << 10
)

// Record describes one error and those that it wraps.
type Record struct {
	Type    string `json:"type,omitempty"`
	Message string `json:"message"`
	// Fields are the exported fields of a struct, except that Errors has those of type error. Value
	// is an error that is not a struct.
	Fields map[string]json.RawMessage `json:"fields,omitempty"`
	Errors map[string]*Record         `json:"error_fields,omitempty"`
	Value  json.RawMessage            `json:"value,omitempty"`
	Causes []*Record                  `json:"causes,omitempty"`
	// Matches lists the registered sentinels that the error's Is method accepts.
	Matches []string `json:"matches,omitempty"`
	// The results of the methods of net.Error and of a gRPC error, if the error has them.
	Timeout   *bool  `json:"timeout,omitempty"`
	Temporary bool   `json:"temporary,omitempty"`
	GRPCCode  uint32 `json:"grpc_code,omitempty"`
	GRPCText  string `json:"grpc_message,omitempty"`
}

// Transient is implemented by errors that ask for something once, such as a snooze. Their type is
// not recorded.
type Transient interface{ Transient() }

// Of describes an error. transient reports whether it wraps a Transient error.
func Of(err error) (r *Record, transient bool) {
	d := describer{left: maxErrors}
	return d.describe(err), d.transient
}

type describer struct {
	left      int
	transient bool
}

//nolint:errorlint // each error of the chain is described separately
func (d *describer) describe(err error) (r *Record) {
	d.left--
	r = &Record{Type: typeName(reflect.TypeOf(err)), Message: "an error that can't be read"}
	defer func() { _ = recover() }() // the methods are the program's code
	r.Message = Message(err.Error())
	if _, ok := err.(Transient); ok {
		r.Type = ""
		d.transient = true
	}
	var causes []error
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	}
	for _, cause := range causes {
		if cause != nil && d.left > 0 {
			r.Causes = append(r.Causes, d.describe(cause))
		}
	}
	d.describeData(r, reflect.Indirect(reflect.ValueOf(err)), causes)
	r.describeMethods(err)
	return r
}

var errorType = reflect.TypeFor[error]()

func (d *describer) describeData(r *Record, v reflect.Value, causes []error) {
	if v.Kind() != reflect.Struct {
		r.Value = encodeValue(v)
		return
	}
	r.Fields = map[string]json.RawMessage{}
	r.Errors = map[string]*Record{}
	for field, value := range v.Fields() {
		switch {
		case !field.IsExported() && (!field.Anonymous || value.Kind() != reflect.Struct), value.IsZero():
		case !field.IsExported(): // its exported fields are promoted
			r.Fields[field.Name] = encodeScalars(value)
		case field.Type != errorType:
			if data := encodeValue(value); data != nil {
				r.Fields[field.Name] = data
			}
		case len(causes) == 1 && value.Comparable() && value.Interface() == any(causes[0]):
			r.Errors[field.Name] = nil // stands for the cause
		case d.left > 0:
			r.Errors[field.Name] = d.describe(value.Interface().(error))
		}
	}
}

// encodeValue returns nil if nothing of the value can be recorded.
func encodeValue(v reflect.Value) json.RawMessage {
	if data, err := json.Marshal(plain(v)); err == nil && len(data) <= maxFieldBytes {
		return data
	}
	return encodeScalars(reflect.Indirect(v))
}

// plain returns a value for json.Marshal. An addressable one is passed by pointer, because its
// MarshalJSON may have a pointer receiver.
func plain(v reflect.Value) any {
	if v.CanAddr() {
		return v.Addr().Interface()
	}
	return v.Interface()
}

// encodeScalars encodes only the numbers, strings and booleans of a struct. For an HTTP response,
// that is its status but not the request's headers.
func encodeScalars(v reflect.Value) json.RawMessage {
	if v.Kind() != reflect.Struct {
		return nil
	}
	scalars := map[string]any{}
	for field, value := range v.Fields() {
		if value.CanInterface() && (value.Kind() <= reflect.Float64 || (value.Kind() == reflect.String && value.Len() <= maxMessageBytes)) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			scalars[cmp.Or(name, field.Name)] = value.Interface()
		}
	}
	delete(scalars, "-")
	data, _ := json.Marshal(scalars) // nil for NaN
	return data
}

func (r *Record) describeMethods(err error) {
	if e, ok := err.(interface{ Timeout() bool }); ok {
		r.Timeout = new(e.Timeout())
	}
	if e, ok := err.(interface{ Temporary() bool }); ok {
		r.Temporary = e.Temporary()
	}
	if e, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		r.GRPCCode = uint32(e.GRPCStatus().Code())
		r.GRPCText = Message(e.GRPCStatus().Message())
	}
	if e, ok := err.(interface{ Is(error) bool }); ok {
		r.Matches = matches(e.Is)
	}
}

// Shrink removes the least important data that is left: fields, then the ends of long messages,
// then causes. It reports whether there was any. Call it with rounds from 0 up.
func (r *Record) Shrink(round int) bool {
	const rounds = 12
	limit := maxFieldBytes >> (round + 1)
	for name, data := range r.Fields {
		if len(data) > max(limit, 32) || round == rounds {
			delete(r.Fields, name)
		}
	}
	if len(r.Value) > max(limit, 32) {
		r.Value = nil
	}
	r.Message = cut(r.Message, max(2*limit, 128))
	r.GRPCText = cut(r.GRPCText, max(2*limit, 128))
	if limit < 32 {
		r.Causes = r.Causes[:min(len(r.Causes), 1<<max(rounds-round, 0)-1)]
	}
	for _, inner := range r.Causes {
		inner.Shrink(round)
	}
	for name, inner := range r.Errors {
		if round == rounds {
			delete(r.Errors, name)
		} else if inner != nil {
			inner.Shrink(round)
		}
	}
	return round <= rounds
}

// Message returns text as a journal stores it.
func Message(text string) string {
	return cmp.Or(cut(strings.ToValidUTF8(text, "\uFFFD"), maxMessageBytes), "error without a message")
}

func cut(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "")
}

// typeName identifies a type across processes.
func typeName(t reflect.Type) string {
	if t.Kind() == reflect.Pointer && t.Name() == "" {
		return "*" + typeName(t.Elem())
	}
	if t.Name() == "" {
		return t.String()
	}
	return t.PkgPath() + "." + t.Name()
}
