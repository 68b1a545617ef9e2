package errorrecord

import (
	"encoding/json"
	"reflect"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Rebuild returns an error that stands for the recorded one. For a standard sentinel such as
// io.EOF, which programs compare with ==, it returns the sentinel itself.
func (r *Record) Rebuild() error {
	for _, sentinel := range registered() {
		if len(r.Causes)+len(r.Fields) == 0 && r.Message == sentinel.Error() && r.Type == typeName(reflect.TypeOf(sentinel)) {
			return sentinel
		}
	}
	e := &rebuilt{Record: r}
	for _, cause := range r.Causes {
		if cause != nil {
			e.causes = append(e.causes, cause.Rebuild())
		}
	}
	if len(e.causes) > 1 {
		return &joined{e}
	}
	return e
}

type rebuilt struct {
	*Record
	causes []error
}

func (e *rebuilt) Error() string { return e.Message }

func (e *rebuilt) Unwrap() error {
	if len(e.causes) == 0 {
		return nil
	}
	return e.causes[0]
}

type joined struct{ *rebuilt }

func (e *joined) Unwrap() []error { return e.causes }

// Is compares a sentinel by its type, message and fields, because its address differs between
// processes.
func (e *rebuilt) Is(target error) (is bool) {
	defer func() { _ = recover() }() // the target's methods are the program's code
	t := reflect.TypeOf(target)
	if len(e.Matches) > 0 && slices.Contains(e.Matches, identity(target)) {
		return true
	}
	if typeName(t) != e.Type {
		return false
	}
	if other, _ := Of(target); other.Message == e.Message && sameJSON(other.Fields, e.Fields) && sameJSON(other.Value, e.Value) {
		return true
	}
	own, ok := e.build(t).Interface().(interface{ Is(error) bool })
	return ok && own.Is(target)
}

func sameJSON[T map[string]json.RawMessage | json.RawMessage](a, b T) bool {
	return len(a)+len(b) == 0 || reflect.DeepEqual(a, b)
}

// As builds a value of the recorded type, if target points to one.
func (e *rebuilt) As(target any) bool {
	to := reflect.ValueOf(target).Elem()
	if to.Kind() != reflect.Interface {
		if typeName(to.Type()) != e.Type {
			return false
		}
		to.Set(e.build(to.Type()))
		return true
	}
	var v reflect.Value
	switch {
	case e.Timeout != nil && reflect.TypeFor[netError]().Implements(to.Type()):
		v = reflect.ValueOf(netError{e})
	case e.GRPCCode != 0 && reflect.TypeFor[grpcError]().Implements(to.Type()):
		v = reflect.ValueOf(grpcError{e})
	default:
		return false
	}
	to.Set(v)
	return true
}

// build returns a value of type t with the recorded data. A field whose type has changed since
// stays zero.
func (e *rebuilt) build(t reflect.Type) reflect.Value {
	if t.Kind() == reflect.Pointer {
		return e.build(t.Elem()).Addr().Convert(t)
	}
	v := reflect.New(t).Elem()
	if t.Kind() != reflect.Struct {
		_ = json.Unmarshal(e.Value, v.Addr().Interface())
		return v
	}
	for field, value := range v.Fields() {
		// Unexported fields are made settable too: without its cause, an error's own methods would
		// panic.
		value = reflect.NewAt(field.Type, value.Addr().UnsafePointer())
		inner, recorded := e.Errors[field.Name]
		switch data := e.Fields[field.Name]; {
		case field.Type != errorType && data != nil:
			_ = json.Unmarshal(data, value.Interface())
		case field.Type != errorType:
		case inner != nil:
			value.Elem().Set(reflect.ValueOf(inner.Rebuild()))
		case len(e.causes) > 0 && (recorded || !field.IsExported()):
			value.Elem().Set(reflect.ValueOf(e.causes[0]))
		}
	}
	return v
}

type netError struct{ *rebuilt }

func (e netError) Timeout() bool   { return *e.Record.Timeout }
func (e netError) Temporary() bool { return e.Record.Temporary }

type grpcError struct{ *rebuilt }

func (e grpcError) GRPCStatus() *status.Status { return status.New(codes.Code(e.GRPCCode), e.GRPCText) }
